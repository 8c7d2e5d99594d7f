-- How a defragmentation is carried out, whatever the rule proposes.
-- SPDX-License-Identifier: MIT
local fragmented = require "spec.support.fragmented"
local fresh = require "spec.support.fresh"
local once = require "util.once"

-- Applies a plan for `target` on node `me`. o.probes: the results of successive probes, of which the last repeats.
local function apply(me, target, o)
	local f, ids = fragmented(me)
	local plan, calls, probes = { action = "defrag", reason = "due", member = ids[target] }, {}, o.probes or { {} }
	local function request(name)
		return function()
			calls[#calls + 1] = name
			if o.fails == name then return nil, "EIO" end
			return true
		end
	end
	local fakes = {
		["core.log"] = { info = function() end }, ["etcd.gateway"] = { via = function() return {} end },
		["config.maintenance"] = { decide = function() return plan end },
		["etcd.backend"] = { DEFRAG_TIMEOUT = 1, defragment = request "defragment", metrics = function() return {} end },
		["etcd.members"] = { transfer = request "transfer" },
		["reconcile.observe.reprobe"] = function()
			calls[#calls + 1] = "probe"
			local seen = fragmented(me, probes[2] and table.remove(probes, 1) or probes[1])
			seen.paused = o.paused
			for _, probe in pairs(calls[2] == "transfer" and seen.probes or {}) do probe.leader = ids.c end
			return seen
		end,
	}
	fakes["reconcile.observe.links"] = { survey = function() end, measure = function() end }
	fakes["operations.disruption"] = fresh("operations.disruption", fakes)
	local defrag = fresh("operations.defrag", fakes)
	local lock = { may_start = function() return not o.late end, relax = function() end }
	local attempt, message = defrag.apply({ place = {}, state = {}, once = once.new() }, f, plan, {}, lock)
	return table.concat(calls, " "), attempt, message
end

describe("a defragmentation", function()
	it("transfers leadership first, and ends when the member has caught up", function()
		assert.equal("probe transfer probe defragment probe", (apply("a", "a", {})))
		local calls, _, message = apply("b", "b", { probes = { {}, { b = { applied = 9 } }, { b = { db_size = 1e8 } } } })
		assert.equal("probe defragment probe probe", calls)
		assert.matches("200 MB -> 100 MB", message, 1, true)
	end)

	it("reports a failure", function()
		assert.equal("EIO", select(2, apply("b", "b", { fails = "defragment" })).error)
	end)

	for what, case in pairs {
		["a voter failed meanwhile"] = { "b", "b", { probes = { { c = { verdict = "unknown" } } } } },
		["an alarm was raised meanwhile"] = { "b", "b", { probes = { { c = { alarms = { { alarm = "CORRUPT" } } } } } } },
		["the node was paused meanwhile"] = { "b", "b", { paused = true } },
		["the rule chose another node's member"] = { "b", "c", {} },
		["the lock expired"] = { "b", "b", { late = true } },
		["the leadership transfer failed"] = { "a", "a", { fails = "transfer" } },
	} do
		it("does not start if " .. what, function()
			local calls, attempt = apply(table.unpack(case))
			assert.not_matches("defragment", calls)
			assert.is_nil(attempt)
		end)
	end
end)
