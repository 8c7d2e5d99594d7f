-- Runs the model of an automatic restore. ORACLE_SEEDS sets the length of the search.
-- SPDX-License-Identifier: MIT
local gate = require "core.gate"
local restores = require "spec.oracle.restores"

local SEEDS = math.tointeger(tonumber(os.getenv "ORACLE_SEEDS")) or 400
local ANY_PLAN = { "claim", "reserve", "new", "restore", "start", "aside" }
local TRANSIENT = { "crash", "replace", "partition", "outage", "stale_listing", "late_upload", "survivor", "join_claim" }

describe("the restore oracle", function()
	if not gate.off then return pending "needs the test build: make testbin" end
	after_each(function() gate.off() end)

	it("always recovers from transient faults", function()
		local violation, restored = restores.run(SEEDS, { faults = TRANSIENT, careless = ANY_PLAN, recovers = true })
		assert.is_nil(violation)
		assert.equal(SEEDS, restored)
	end)

	it("finds no violation when old data returns, or the cluster or the store is lost too", function()
		local faults = { "old_volume", "second_loss", "store_lost", "later_join_claim", table.unpack(TRANSIENT) }
		local violation, restored = restores.run(SEEDS, { faults = faults, careless = ANY_PLAN })
		assert.is_nil(violation)
		assert.truthy(restored > SEEDS // 10)
	end)

	for _, case in ipairs {
		{ "restore", "crash", "new", "an empty etcd starts" },
		{ "restore", "crash", "start", "an empty etcd starts" },
		{ "restore", "survivor", "restore", "beside a member of the lost cluster" },
		{ "restore", "partition", "restore", "while a node is unreachable" },
		{ "restore", "old_volume", "restore", "while a node has the lost cluster's data" },
		{ "restore", "stale_listing", "claim", "an older backup replaces" },
		{ "restore", "second_loss", "claim restore", "is restored again" },
		{ "restore", "later_join_claim", "claim", "a node that joined a later cluster" },
		{ "previous-cluster", "store_lost", "new", "an empty etcd starts" },
	} do
		local rule, fault, plans, expected = table.unpack(case)
		it(("needs the rule %s against %s with a careless %s"):format(rule, fault, plans), function()
			local options = { faults = { fault }, careless = {} }
			for action in plans:gmatch "%S+" do table.insert(options.careless, action) end
			gate.off(rule)
			local violation = restores.run(SEEDS, options)
			assert.matches(expected, violation or "no violation", 1, true)
			gate.off()
			assert.is_nil((restores.run(math.max(50, tonumber(assert(violation):match "seed (%d+)") // 1), options)))
		end)
	end
end)
