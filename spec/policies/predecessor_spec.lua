-- A successor with etcd.data_dir = false, at the address of another instance's member.
-- SPDX-License-Identifier: MIT
local gate = require "core.gate"
local steady = require "policies.steady"
local tables = require "util.tables"
local testing = require "testing.kit"

-- Node d has the address of member c, whose instance is in this state.
local function facts(state, inventory)
	local f = testing.facts { me = "d", disk = "hidden", members = { "a", "b", "c" }, desired = 3, inventory = inventory,
		machines = { a = "live", b = "live", c = state, d = "live" }, answers = { c = "unknown" } }
	for _, probe in pairs(f.probes) do
		if probe.members then tables.find(probe.members, "name", "c").peer_urls = f.me.peer_urls end
	end
	return f
end

describe("a successor with hidden data", function()
	local FORGOTTEN = { gone = "unknown", forgotten = { "c" } }

	it("names a moved volume again if its new member has not started", function()
		assert.matches("volume has moved", steady.decide(testing.facts { me = "c", disk = "hidden",
			members = { "a", "b", { name = "c", started = false } }, machines = { a = "live", b = "live", c = "live" } }).advice)
	end)

	it("names a way out if another waiting node could be the failed launch's voter", function()
		local f = testing.facts { me = "d", disk = "hidden", members = { "a", "b", { name = "c", started = false } },
			machines = { a = "live", b = "live", c = "gone", d = "live", e = "live" }, answers = { e = "refused" } }
		assert.matches("evict %-%-member %x+ %-%-override not%-proven%-dead", steady.decide(f).reason)
	end)

	it("advises an eviction that fits the instance list if the provider does not know the member's name", function()
		assert.matches("%-%-override not%-proven%-dead`", steady.decide(facts "gone").advice)
		assert.matches("%-%-override incomplete%-list`", steady.decide(facts("gone", { complete = false })).advice)
	end)

	it("advises moving data away only if a cluster with quorum lists its member as unstarted", function()
		for verdict, advised in pairs { quorum = true, ["no-quorum"] = false } do
			local f = testing.facts { me = "c", disk = "hidden", members = { "a", "b", { name = "c", started = false } },
				machines = { a = "live", b = "live", c = "live" }, answers = { a = verdict, b = verdict } }
			f.journal.member = tables.find(f.clusters[1].members, "started", false).id
			local step = steady.decide(f)
			assert.same({ "start", advised }, { step.action, step.advice ~= nil })
		end
	end)

	for name, case in pairs {
		["evicts a terminated instance's member"] = { "remove", "dead", {} },
		["evicts the member of an instance that the provider has forgotten"] = { "remove", "gone", {}, FORGOTTEN },
		["waits for the grace period"] = { "wait", "dead", { evict_after = 7200 }, advice = "no action needed" },
		["waits for an operator if evictions are off"] = { "wait", "dead", { evict = false }, advice = "evict %-%-member %x+`" },
		["waits for an operator also after the instance is forgotten"] = { "wait", "gone", { evict = false }, FORGOTTEN,
			advice = "%-%-override not%-proven%-dead" },
		["waits while the other instance exists"] = { "wait", "unknown", {}, advice = "terminate its instance" },
	} do
		it(name, function()
			local f = facts(case[2], case[4])
			local step = steady(case[3])(f)
			assert.equal(case[1], step.action)
			assert.matches("belongs to instance c: .* data volume has moved", step.reason)
			assert.matches(case.advice or "one start$", step.reason)
			assert.is_nil(step.own)
			assert(gate.check(f, step))
		end)
	end
end)
