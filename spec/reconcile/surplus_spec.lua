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

describe("a node that its provider rejects", function()
	local function needed(hosts, gone, overdue, unanswered)
		local f = { me = { peer_urls = { ("http://%s:2380"):format(hosts[1]) } }, probes = {} }
		for _, host in ipairs(hosts) do f.probes[host] = { peer_url = ("http://%s:2380"):format(host) } end
		return surplus.may_be_needed(f, function(host)
			if unanswered and unanswered:find(host, 1, true) then return nil end
			return gone:find(host, 1, true) ~= nil
		end, overdue)
	end

	for _, case in ipairs {
		{ "keeps running while the API server may be restarting", true, { "c", "a", "b" }, "", false },
		{ "stops after that if it has its host name", false, { "c", "a", "b" }, "b", true },
		{ "keeps running without its host name", true, { "c", "a", "b" }, "b c", true },
		{ "keeps running while DNS does not respond", true, { "c", "a", "b" }, "", true, "a b c" },
		{ "stops after that if only the others' lookups fail", false, { "c", "a", "b" }, "", true, "a b" },
		{ "stops after that if it has an IP address", false, { "192.0.2.3", "a" }, "", true, "a" },
		{ "stops at once if no other member has a host name", false, { "c", "a", "b" }, "a b", false },
		{ "stops at once if it is the only member", false, { "c" }, "", false },
		{ "stops at once if the members have IP addresses", false, { "192.0.2.3", "192.0.2.1" }, "", false },
	} do
		it(case[1], function() assert.equal(case[2], needed(table.unpack(case, 3))) end)
	end
end)
