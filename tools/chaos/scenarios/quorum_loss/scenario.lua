-- A cluster of four loses c and d under write load, and an operator runs `recover` on a survivor despite another fault.
-- uneven_logs.lua describes the seeds with five members.
-- SPDX-License-Identifier: MIT
local canary = require "tools.chaos.canary"
local datadir = require "etcd.storage.datadir"
local generator = require "tools.chaos.scenarios.quorum_loss.generator"
local invariants = require "tools.chaos.scenarios.quorum_loss.invariants"
local uneven_logs = require "tools.chaos.scenarios.quorum_loss.uneven_logs"
local world = require "spec.integration.world"

---@class QuorumLossTrial: CanaryTrial
---@field lost string  the ID of the cluster that lost quorum
---@field written integer  how many writes it acknowledged

---@type ChaosScenario
local scenario = { setup = generator.setup }

-- Returns the number of acknowledged writes.
local function lose_quorum(trial)
	local count, target = 0, math.random(20, 60)
	local writer = trial:background(function()
		while true do
			if trial.world:put("a", "key" .. count + 1, "v") then count = count + 1 end
		end
	end)
	world.wait(function() return count >= target end, 30, "the writes are acknowledged")
	trial.fleet:power_off "c d"
	world.wait(function() return not trial.world:health "a" and not trial.world:health "b" end, 30, "quorum is lost")
	writer:cancel()
	return count
end

local function best_first(fleet)
	local a, b = datadir.extent(generator.place(fleet, "a")), datadir.extent(generator.place(fleet, "b"))
	for _, key in ipairs { "term", "index", "committed" } do
		if a[key] < b[key] then return "b", "a" end
		if a[key] > b[key] then break end
	end
	return "a", "b"
end

---@param trial QuorumLossTrial
function scenario.start(trial)
	local w = trial.world
	for name in ("a b"):gmatch "%S" do
		trial.fleet:node(name, { volume = "disk" })
		if trial.setup.own_disks then trial.fleet:limit_disk(name, nil) end
	end
	function w.policy.marker(node)
		return ("file { path = %q }"):format(trial.fleet.share:path(node.name) .. "/marker.json")
	end
	w.etcd.probe_timeout = "2"
	local uneven = trial.setup.fault.uneven
	local names = { "a", "b", "c", "d", uneven and "e" }
	w:list(names)
	trial.fleet:start(table.concat(names, " "))
	trial.lost = w:converge(table.concat(names, " "))
	w:must_put("a", canary.KEY, "alive")
	trial.written = (uneven and uneven_logs.lose_quorum or lose_quorum)(trial)
	canary.watch(trial)
end

function scenario.generate(trial, step)
	step(table.unpack(trial.setup.fault))
end

function scenario.play(trial, _, fault)
	local name, other = best_first(trial.fleet)
	if fault(trial.fleet, name, other) then name, other = other, name end
	if trial.setup.fault.uneven then trial.world:list { "a", "b", "c" } end
	generator.rejoin(trial.fleet, name, other)
	invariants.check(trial)
end

return scenario
