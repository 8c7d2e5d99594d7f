-- Everyday faults on a supervised cluster with an operator's certificates and with backups. Each fault lasts until the
-- oracle has judged /status, `status` and `diagnose` on every node. steps.lua describes the steps.
-- SPDX-License-Identifier: MIT
local fleet = require "tools.chaos.fleet"
local generator = require "tools.chaos.scenarios.problems.generator"
local judge = require "tools.chaos.oracle.judge"
local methods = require "tools.chaos.scenarios.problems.trial"
local steps = require "tools.chaos.scenarios.problems.steps"
local task = require "core.task"

local EXPOSURE = 4 -- seconds in which a fault can lead to further problems and repeated warnings

---@type ChaosScenario
local scenario = { setup = generator.setup, parse = generator.parse, steps = 2, methods = methods,
	start = methods.bootstrap, tmpfs = true, needs_namespaces = "to block ports and to fill disks" }

function scenario.describe(setup)
	return setup.version
end

function scenario.generate(trial, step)
	for _, text in ipairs(generator.steps(trial.seed, trial.steps)) do step(text) end
end

local function check_last_backup(trial)
	for _, node in ipairs(trial.members) do
		if (fleet.page(node, "/") or ""):find "Last backup: none" then
			trial.oracle:record { kind = judge.FALSE, key = "no backup",
				text = ('the page of %s shows "Last backup: none", but the store has backups'):format(node.name) }
		end
	end
end

---@param trial ProblemsTrial
function scenario.play(trial, text)
	local action, nodes, arguments = text:match "^%S+", {}, {}
	for word in text:gmatch " (%S+)" do
		if #word == 1 then table.insert(nodes, trial.fleet:node(word)) else table.insert(arguments, word) end
	end
	local undo = assert(steps[action], "unknown step: " .. text)(trial, nodes, table.unpack(arguments))
	if undo == "skipped" then return "skipped" end
	trial:count("steps", action)
	if not undo then return end
	table.insert(trial.undo, undo)
	task.sleep(EXPOSURE)
	check_last_backup(trial)
end

return scenario
