-- An operator's mistakes on a healthy cluster with every feature on. A mistake must lose no acknowledged write and no
-- quorum, must be visible at once, and undoing it must be enough. sequence.lua describes the steps.
-- SPDX-License-Identifier: MIT
local generator = require "tools.chaos.scenarios.mistakes.generator"
local invariants = require "tools.chaos.scenarios.mistakes.invariants"
local sequence = require "tools.chaos.scenarios.mistakes.sequence"

---@type ChaosScenario
local scenario = { setup = sequence.setup, describe = sequence.describe, parse = sequence.parse, steps = 3,
	methods = invariants, start = invariants.bootstrap, tmpfs = true,
	needs_namespaces = "so that a wrong path or port cannot reach this host's" }

function scenario.generate(trial, step)
	for _, text in ipairs(generator.steps(trial.seed, trial.steps)) do step(text) end
end

---@param trial MistakesTrial
function scenario.play(trial, text)
	trial:play(sequence.step(text))
end

return scenario
