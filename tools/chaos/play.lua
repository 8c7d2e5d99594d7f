-- Plays one seed or sequence of a scenario in this process: play.lua NAME '{"seed": 1}'. runner.lua starts it.
-- Prints the course of events on stderr, and a ChaosResult as JSON on stdout.
-- SPDX-License-Identifier: MIT
local cluster = require "spec.integration.cluster"
local fleet = require "tools.chaos.fleet"
local json = require "core.json"
local oracle = require "tools.chaos.oracle.oracle"
local scenarios = require "tools.chaos.scenarios"
local settings = require "tools.chaos.settings"
local trials = require "tools.chaos.trial"
local world = require "spec.integration.world"

---@class ChaosResult
---@field sequence string  the setup, and the steps that were played
---@field violation Violation?
---@field notes string[]
---@field counts table<string, table<string, integer>>

local function etcd_binary(version)
	return settings.ETCD or not version and "etcd" or cluster.binary(version)
		or error(("etcd %s is not installed; run tools/go/build, or set ETCD"):format(version), 0)
end

-- Every step of every scenario passes through here.
local function play_step(scenario, trial, text, data)
	trial:log("-- %s", text)
	table.insert(trial.played, text)
	if scenario.play(trial, text, data) == "skipped" then
		trial:log("-- skipped: %s", table.remove(trial.played))
		return
	end
	trial:log("-- settled; faults in force: %s", trial.fleet:describe_faults())
	trial:check()
	trial.oracle:check()
end

local function play(scenario, trial, given)
	local function step(text, data) play_step(scenario, trial, text, data) end
	trial:log("%s on etcd %s in %s", world.binary, world.etcd_version(), trial.world.root)
	scenario.start(trial)
	for _, text in ipairs(given or {}) do step(text) end
	if not given then scenario.generate(trial, step) end
	if scenario.finish then scenario.finish(trial) end
	trial:check()
end

-- An earlier violation stands, except under BREAK, where it would count as a success.
local function report_lua_error(trial)
	local message = trial.world:lua_error()
	if not message then return end
	if trial.violation then trial:note("%s", message) end
	if not trial.violation or settings.BREAK then trial.violation = { kind = "lua-error", message = message } end
end

---@param scenario ChaosScenario
---@param input {seed: integer?, sequence: string?, files: string?}
---@return ChaosResult
local function main(scenario, input)
	local seed, description, given = math.tointeger(input.seed), scenarios.split(input.sequence or "")
	math.randomseed(seed or 0)
	local setup = seed and scenario.setup(seed) or scenario.parse(description)
	world.etcd = etcd_binary(setup.version)
	local trial = trials.new(fleet.new(setup.command or "supervise"), setup, seed, scenario.methods)
	trial.steps = settings.STEPS or scenario.steps
	trial.oracle = oracle.start(trial)
	trial:attempt(play, scenario, trial, not seed and given or nil)
	trial:close()
	trial:report(trial.oracle:violation())
	report_lua_error(trial)
	trial:log("-- %s", trial.violation and trial.violation.message or "passed")
	io.stderr:write(trial.world:tails(), "\n")
	local orphans = trial.fleet:close(trial.violation and input.files)
	if orphans[1] then trial:report { kind = "error", message = "processes were left: " .. table.concat(orphans, " ") } end
	description = scenario.describe and scenario.describe(setup) or "under " .. trial.fleet.command
	return { sequence = scenarios.join(description, trial.played), violation = trial.violation, notes = trial.notes,
		counts = trial.counts }
end

print(json.encode(main(scenarios.load(arg[1]), assert(json.decode(arg[2])))))
os.exit(true)
