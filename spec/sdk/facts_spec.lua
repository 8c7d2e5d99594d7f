-- The public queries on facts, as a user's rule calls them.
-- SPDX-License-Identifier: MIT
local facts = require "sdk.facts"
local testing = require "testing"

local function replacing(state)
	local f = testing.facts { me = "d", machines = { a = "live", b = "live", c = state, d = "live", e = "booting" },
		members = { "a", "b", "c" } }
	for _, member in ipairs(f.cluster.members) do
		if member.name == "c" then return f, member end
	end
	error "c is not a member"
end

describe("sdk.facts", function()
	it("gives the present as the time of death of a member that still responds", function()
		local f, c = replacing "live"
		facts.instance(f, c.instance).state = "dead"
		assert.same({ "terminated", f.now }, { facts.dead(f, c) })
	end)

	it("reports how and since when an instance is dead", function()
		for state, how in pairs { dead = "terminated", gone = "absent" } do
			local f, c = replacing(state)
			assert.same({ how, f.now - 3600 }, { facts.dead(f, c) })
			assert.is_false(facts.responds(f, c))
		end
		local f, c = replacing "live"
		assert.is_nil(facts.dead(f, c))
		assert.same({ true, true, false }, { facts.responds(f, c), facts.responds(f, c, "quorum"), facts.responds(f, c, "learner") })
	end)

	it("lists the instances that could be an absent member", function()
		local f, c = replacing "gone"
		assert.same({ facts.instance(f, "e") }, facts.unmatched(f, c))
	end)

	it("proves nothing without an inventory or a cluster", function()
		local f, c = replacing "gone"
		f.inventory, f.cluster = nil, nil
		assert.same({}, { facts.dead(f, c), facts.instance(f, "a"), facts.own_member(f), facts.abandoned(f) })
		assert.same({ false, false, false, false },
			{ facts.settled(f), facts.exhaustive(f, "c"), facts.address_changed(f, c), facts.removal_requested(f, c) })
	end)

	it("finds the last attempt at an action on a member", function()
		local f = { history = { { action = "add", ok = false }, { action = "add", ok = true }, { action = "remove", member = "1" } } }
		assert.equal(f.history[2], facts.last_attempt(f, "add"))
		assert.equal(f.history[3], facts.last_attempt(f, "remove", "1"))
		assert.is_nil(facts.last_attempt(f, "remove", "2"))
		assert.is_nil(facts.last_attempt(f, "promote", "1"))
	end)
end)
