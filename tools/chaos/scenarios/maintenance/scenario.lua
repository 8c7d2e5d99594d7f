-- One maintenance operation on a supervised cluster, with faults at some moment of it, checked against invariants.lua.
-- SPDX-License-Identifier: MIT
local generator = require "tools.chaos.scenarios.maintenance.generator"
local invariants = require "tools.chaos.scenarios.maintenance.invariants"
local task = require "core.task"

local MOMENTS = { before = "before it", first = "at its first member", last = "at its last follower" }

---@type ChaosScenario
local scenario = { setup = generator.setup, methods = require "tools.chaos.scenarios.maintenance.trial" }

---@param setup MaintenanceSetup
function scenario.describe(setup)
	return ("%d nodes of etcd %s"):format(setup.size, setup.version)
end

---@param trial MaintenanceTrial
function scenario.start(trial)
	trial:bootstrap()
	trial:background(invariants.monitor, trial)
end

---@param trial MaintenanceTrial
function scenario.generate(trial, step)
	step(("%s, with faults %s"):format(trial.setup.operation.name, MOMENTS[trial.setup.moment]))
end

local function inject(trial, subject)
	for _, entry in ipairs(trial.setup.faults) do
		local others = trial.fleet:select(function(node) return node ~= subject and not node.faulty end)
		local node = entry.target == "subject" and subject or others[entry.variant % #others + 1]
		trial:note("%s", entry.fault.inject(trial, node, entry.variant))
		node.faulty = true
		invariants.note_fault(trial)
	end
end

---@param trial MaintenanceTrial
function scenario.play(trial)
	local plan, operation = trial.setup, trial.setup.operation
	local subject = operation.prepare and operation.prepare(trial) or trial:leader()
	if plan.moment == "before" then
		inject(trial, subject)
		task.sleep(invariants.NOTICE)
	end
	trial:log "starting the operation"
	trial.finished = operation.start(trial, subject)
	if plan.moment ~= "before" then
		local count = operation.disruptions or plan.moment == "last" and plan.size - 1 or 1
		trial:expect("the operation reaches the moment of the faults", function() return #trial.disrupted >= count end, 0.02)
		task.sleep(plan.delay)
		inject(trial, trial.disrupted[count] or subject)
	end
	if operation.during_faults then operation.during_faults(trial) end
	task.sleep(operation.hold or invariants.NOTICE)
	invariants.check_during_faults(trial)
end

---@param trial MaintenanceTrial
function scenario.finish(trial)
	trial:heal()
	trial:expect("the operation finishes after the faults", trial.finished)
	invariants.check_after_faults(trial)
end

return scenario
