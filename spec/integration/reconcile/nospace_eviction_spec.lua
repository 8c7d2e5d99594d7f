-- nospace_eviction_spec.lua - a member is terminated while etcd rejects writes, so no lease or record is possible.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local kept = require "spec.integration.kept"
local maintained = require "spec.integration.maintained"
local world = require "spec.integration.world"

local function terminate(w, name)
	local rest = kept.others("a b c", name)
	w:kill(name)
	w:list { rest[1], rest[2], { name, state = "dead" }, desired = 3 }
	return rest
end

local function evicts_and_recovers(pick, approve)
	return function(w)
		w.policy.approve = approve
		maintained.start(w, "defrag = true")
		local coordinator = kept.keeper(w, "a b c")
		w:must_put("a", "k", "v")
		for _, name in ipairs(maintained.NAMES) do w:beside(name, "pause"):exit() end -- no defragmentation yet
		maintained.fill(w)
		maintained.compact(w)
		local rest = terminate(w, pick(coordinator))
		for _, name in ipairs(rest) do w:beside(name, "resume"):exit() end
		kept.says(w, rest, "membership changed: removed member")
		kept.says(w, rest, "cleared alarm NOSPACE")
		local names = table.concat(rest, " ")
		w:converge(names)
		w:must_put(rest[1], "after", "v")
		w:must_get(rest[2], "k", "v")
		local logs = w.machines[rest[1]].run:log() .. w.machines[rest[2]].run:log()
		assert.equal(1, select(2, logs:gsub("membership changed: removed member", "")))
		kept.stop_all(w, names)
	end
end

describe("under NOSPACE", function()
	world.it("the coordinator evicts a terminated member, and writes resume",
		evicts_and_recovers(function(coordinator) return kept.others("a b c", coordinator)[1] end))

	world.it("the new leader's node evicts a terminated coordinator once that is approved, and writes resume",
		evicts_and_recovers(function(coordinator) return coordinator end, "function() return task.sleep(1) end"))
end)
