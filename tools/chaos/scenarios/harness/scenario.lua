-- Tests the fleet itself, with one step for each kind of fault. Every seed is the same.
-- SPDX-License-Identifier: MIT
local invariants = require "tools.chaos.scenarios.harness.invariants"

---@type ChaosScenario
local scenario = { setup = function() return {} end }

function scenario.start(trial)
	trial.world:list { "a", "b", "c" }
	trial.fleet:start "a b c"
	trial.world:converge "a b c"
end

function scenario.generate(trial, step)
	step "pauses"
	step "share"
	if trial.fleet.network.private then step "partitions" end
	step "power"
end

function scenario.play(trial, text)
	invariants[text](trial.fleet)
	assert(trial.fleet:describe_faults() == "none", "a fault is still in force")
	trial.world:must_work "a"
end

return scenario
