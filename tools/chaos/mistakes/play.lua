-- Plays one seed (SEED, STEPS) or one sequence (SEQUENCE) in this process, and prints a ChaosResult.
-- SPDX-License-Identifier: MIT
local generator = require "tools.chaos.mistakes.generator"
local runner = require "tools.chaos.runner"
local sequence = require "tools.chaos.mistakes.sequence"
local trials = require "tools.chaos.mistakes.trial"

local seed, text = tonumber(os.getenv "SEED"), os.getenv "SEQUENCE"
local given = text and sequence.parse(text)
	or { setup = sequence.setup(seed), steps = generator.steps(seed, tonumber(os.getenv "STEPS")) }
local trial, played = trials.new(given.setup), { setup = given.setup, steps = {} }

runner.report(trial, function()
	trial:bootstrap()
	for i, step in ipairs(given.steps) do
		played.steps[i] = step
		trial:log("-- %s", step)
		trial:play(sequence.step(step))
	end
end, function() return sequence.format(played) end)
