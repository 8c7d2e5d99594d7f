-- Runs seeds of one disaster scenario: `make chaos SCENARIO=NAME` loads tools/chaos/scenarios/NAME.lua.
-- Consecutive seeds cycle through the scenario's faults, and each fault alternates between `run` and `supervise`.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local site = require "tools.chaos.site"
local task = require "core.task"
local world = require "spec.integration.world"

---@class ChaosScenario
---@field faults {[1]: string, [2]: any}[]  name, and what `play` takes
---@field command string?  if it needs one of the two
---@field play fun(site: ChaosSite, fault: any)  raises an error if an invariant is violated

local function setting(name, default)
	return math.tointeger(tonumber(os.getenv(name))) or default
end

local function run_seed(name, scenario, seed)
	math.randomseed(seed)
	local index, round = (seed - 1) % #scenario.faults, (seed - 1) // #scenario.faults
	local fault = scenario.faults[index + 1]
	local command = scenario.command or (index + round) % 2 == 0 and "run" or "supervise"
	local nodes, began = site.new(command), task.now()
	local ok, message = xpcall(scenario.play, debug.traceback, nodes, fault[2])
	local logs = nodes.world:tails()
	local orphans = nodes:close()
	if ok and orphans[1] then ok, message = false, "processes were left: " .. table.concat(orphans, " ") end
	print(("seed %d: %s, %.1f s; %s, under %s"):format(seed, ok and "passed" or "FAILED", task.now() - began, fault[1],
		command))
	if ok then return true end
	local dir = (os.getenv "BUILD" or "build") .. "/chaos"
	local path = ("%s/%s-%d.log"):format(dir, name, seed)
	assert(fs.mkdir(dir))
	world.write(path, logs)
	print(("%s\nlogs: %s"):format(message, path))
	return false
end

io.stdout:setvbuf "line"
local name, first, runs, passed = os.getenv "SCENARIO", setting("SEED", os.time()), setting("RUNS", 10), 0
local scenario = require("tools.chaos.scenarios." .. name)
for seed = first, first + runs - 1 do
	if run_seed(name, scenario, seed) then passed = passed + 1 end
end
if runs > 1 then print(("%s on etcd %s: %d of %d seeds passed"):format(name, world.etcd_version(), passed, runs)) end
os.exit(passed == runs)
