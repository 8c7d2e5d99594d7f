-- What `leave --if-surplus` proposes for a node that has been surplus.
-- SPDX-License-Identifier: MIT
local surplus = require "reconcile.surplus"
local testing = require "testing"

local function facts_of(state, more)
	local given = { me = "c", members = { "a", "b", "c" }, machines = { a = "live", b = "live", c = state }, desired = 2,
		disk = "member", answers = { c = "quorum" } }
	if state == "leaving" then given.machines.c = { state = state, surplus = true } end
	for key, value in pairs(more or {}) do given[key] = value end
	return testing.facts(given)
end

local function without(f, owner, key)
	(owner and f[owner] or f)[key], f.desired = nil, nil
	return f
end

describe("a surplus node", function()
	for _, case in ipairs {
		{ "leaves", "leave", facts_of "leaving" },
		{ "stays once the provider wants it again", "standby", facts_of("unknown", { desired = 3 }) },
		{ "stays if it is only leaving", "standby", facts_of { state = "leaving" } },
		{ "stays once the desired size is 0", "standby", facts_of("leaving", { desired = 0 }) },
		{ "waits while discovery fails", "wait", without(facts_of "leaving", nil, "inventory") },
		{ "waits while the desired size cannot be read", "wait", without(facts_of "unknown", "inventory", "desired") },
		{ "waits for quorum", "wait", facts_of("leaving", { answers = { a = "refused", b = "refused", c = "no-quorum" } }) },
		{ "is done once it is no member, even if discovery fails", "standby",
			without(facts_of("leaving", { members = { "a", "b" }, disk = "empty", answers = {} }), nil, "inventory") },
		{ "does not hold up a bootstrap", "standby", facts_of("leaving", { members = {}, disk = "empty", answers = {} }) },
		{ "removes the member that it was added as", "remove",
			facts_of("leaving", { members = { "a", "b", { name = "c", learner = true, started = false } }, disk = "empty", answers = {} }) },
	} do
		it(case[1], function() assert.equal(case[2], surplus.decide(case[3]).action) end)
	end
end)

describe("a node whose credentials the provider rejects", function()
	local function lacking_names(...)
		local answers = { a = "quorum", b = "quorum", c = "quorum" }
		for _, name in ipairs { ... } do answers[name] = "unknown" end
		local f = facts_of("live", { answers = answers })
		for _, name in ipairs { ... } do f.probes[name].code = "dns" end
		return f
	end

	for _, case in ipairs {
		{ "keeps running while a DNS cache can hide other deleted pods", true, 30, lacking_names() },
		{ "stops after that if the others have quorum by themselves", false, 40, lacking_names() },
		{ "keeps running beside another deleted pod", true, 100, lacking_names "b" },
		{ "keeps running while the others do not respond", true, 100,
			facts_of("live", { answers = { a = "unknown", b = "refused", c = "no-quorum" } }) },
		{ "stops at once if no other member has a host name", false, 0, lacking_names("a", "b") },
	} do
		it(case[1], function() assert.equal(case[2], surplus.may_be_needed(case[4], case[3])) end)
	end
end)
