-- Plays one seed (SEED, STEPS) or one sequence (SEQUENCE) in this process, which gives it its own address range.
-- Prints a ChaosResult as JSON on stdout, and the course of events on stderr.
-- SPDX-License-Identifier: MIT
local generator = require "tools.chaos.disaster.generator"
local operator = require "tools.chaos.disaster.operator"
local runner = require "tools.chaos.runner"
local sequence = require "tools.chaos.disaster.sequence"
local steps = require "tools.chaos.disaster.steps"
local trials = require "tools.chaos.disaster.trial"

local function play_step(trial, text, played)
	local name, names, arguments = sequence.split(text)
	local step, nodes = assert(steps[name], "unknown step: " .. text), {}
	for _, node_name in ipairs(names) do
		local node = trial.fleet.nodes[node_name]
		if node and not node.retired and step.requires(node, trial) then table.insert(nodes, node) end
	end
	if step.requires and not nodes[1] then return trial:log("-- skipped: %s", text) end
	trial:log("-- %s", text)
	table.insert(played, text)
	step.run(trial, nodes, table.unpack(arguments))
	trial:settle()
end

local function play(trial, next_step, played)
	trial:bootstrap()
	for text in next_step do play_step(trial, text, played) end
	trial:log "-- the faults stop"
	operator.repair(trial)
end

local seed, given = tonumber(os.getenv "SEED"), os.getenv "SEQUENCE" and sequence.parse(os.getenv "SEQUENCE")
local played = { setup = given and given.setup or sequence.setup(seed), steps = {} }
local trial = trials.new(played.setup)
local next_step = given and function() return table.remove(given.steps, 1) end
	or generator.steps(trial, seed, tonumber(os.getenv "STEPS"))
runner.report(trial, function() play(trial, next_step, played.steps) end, function() return sequence.format(played) end)
