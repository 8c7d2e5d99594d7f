-- Plays one seed (SEED, STEPS) or one sequence (SEQUENCE) in this process, which gives it its own address range.
-- Prints a DisasterResult as JSON on stdout, and the course of events on stderr.
-- SPDX-License-Identifier: MIT
local generator = require "tools.chaos.disaster.generator"
local json = require "core.json"
local operator = require "tools.chaos.disaster.operator"
local sequence = require "tools.chaos.disaster.sequence"
local steps = require "tools.chaos.disaster.steps"
local trials = require "tools.chaos.disaster.trial"

---@class DisasterResult
---@field sequence string  the steps that were played
---@field violation Violation?  of the kind "error" if the test itself failed

local function play_step(trial, text, played)
	local name, names, argument = sequence.split(text)
	local step, nodes = assert(steps[name], "unknown step: " .. text), {}
	for _, node_name in ipairs(names) do
		local node = trial.fleet.nodes[node_name]
		if node and step.requires(node, trial) then table.insert(nodes, node) end
	end
	if step.requires and not nodes[1] then return trial:log("-- skipped: %s", text) end
	trial:log("-- %s", text)
	table.insert(played, text)
	step.run(trial, nodes, argument)
	trial:settle()
end

local function play(trial, next_step, played)
	trial:bootstrap()
	for text in next_step do play_step(trial, text, played) end
	trial:log "-- the faults stop"
	operator.repair(trial)
end

local function as_violation(raised)
	return type(raised) == "table" and raised or { kind = "error", message = debug.traceback(raised, 2) }
end

local seed, given = tonumber(os.getenv "SEED"), os.getenv "SEQUENCE" and sequence.parse(os.getenv "SEQUENCE")
local played = { setup = given and given.setup or sequence.setup(seed), steps = {} }
local trial = trials.new(played.setup)
local next_step = given and function() return table.remove(given.steps, 1) end
	or generator.steps(trial, seed, tonumber(os.getenv "STEPS"))
local ok, violation = xpcall(play, as_violation, trial, next_step, played.steps)
trial:log("-- %s", ok and "passed" or violation.message)
io.stderr:write(trial:close(), "\n")
print(json.encode { sequence = sequence.format(played), violation = violation })
