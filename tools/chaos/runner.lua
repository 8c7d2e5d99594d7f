-- Runs the seeds of a scenario that consists of replayable steps, each in a process of its own, and shortens failures.
--
--	SEED, RUNS  the first seed and the number of seeds (the time, 10)
--	STEPS       steps per seed (by scenario)
--	JOBS        seeds at a time (1)
--	SHRINK      the most replays spent on shortening a failure (by scenario; 0 for a SEQUENCE); 0 turns it off
--	SEQUENCE    replays a printed sequence instead of seeds
--	BINARY      the etcd-bootstrap under test (the one in BUILD)
--	ETCD        the etcd binary (3.4 to 3.7, by seed)
--
-- SPDX-License-Identifier: MIT
local cluster = require "spec.integration.cluster"
local fs = require "core.fs"
local json = require "core.json"
local proc = require "core.proc"
local shrink = require "tools.chaos.disaster.shrink"
local task = require "core.task"
local world = require "spec.integration.world"

local runner = {}

---@class ChaosScenario
---@field name string  tools/chaos/NAME/play.lua plays one seed or sequence, and ends with runner.report
---@field sequence {setup: function, parse: function, format: function}  as in disaster/sequence.lua
---@field steps integer  the default of STEPS
---@field shrink integer  the default of SHRINK

---@class ChaosResult
---@field sequence string  the steps that were played
---@field violation Violation?  of the kind "error" if the test itself failed

local MEMORY_NEEDED = 4 << 30 -- bytes
local LOGS = (os.getenv "BUILD" or "build") .. "/chaos"

local function setting(name, default)
	return math.tointeger(tonumber(os.getenv(name))) or default
end

-- On tmpfs, etcd's fsync calls cost nothing and do not depend on other load.
local function scratch_directory()
	return os.getenv "TMPDIR" or (fs.available "/dev/shm" or 0) > MEMORY_NEEDED and "/dev/shm" or nil
end

local function etcd_binary(setup)
	return os.getenv "ETCD" or cluster.binary(setup.version)
		or error(("etcd %s is not installed; run tools/go/build, or set ETCD"):format(setup.version), 0)
end

---@return ChaosResult
local function play(scenario, setup, env, log)
	env.ETCD, env.TMPDIR, env.ETCD_BOOTSTRAP = etcd_binary(setup), scratch_directory(), os.getenv "BINARY"
	local child = assert(proc.spawn { world.binary, "lua", ("tools/chaos/%s/play.lua"):format(scenario.name), env = env,
		stdout = log .. ".json", stderr = log })
	child:wait()
	local result = json.decode(world.read(log .. ".json") or "")
	fs.remove(log .. ".json")
	return result or { sequence = env.SEQUENCE or "", violation = { kind = "error", message = world.read(log) } }
end

local function shorten(scenario, result, log, budget)
	local sequence = scenario.sequence
	local failed = sequence.parse(result.sequence)
	failed.steps = shrink.steps(failed.steps, function(steps)
		local env = { SEQUENCE = sequence.format { setup = failed.setup, steps = steps } }
		local replayed = play(scenario, failed.setup, env, log)
		local same = replayed.violation and replayed.violation.kind == result.violation.kind
		return same and sequence.parse(replayed.sequence).steps or nil
	end, budget)
	fs.remove(log)
	return sequence.format(failed)
end

local function run(scenario, name, setup, env, budget)
	local log, began = ("%s/%s-%s.log"):format(LOGS, scenario.name, name:match "%w+$"), task.now()
	fs.remove(log)
	local result = play(scenario, setup, env, log)
	local violation = result.violation
	print(("%s: %s, %.1f s; %s"):format(name, violation and "FAILED" or "passed", task.now() - began, result.sequence))
	if not violation then return true end
	print(("  invariant %s: %s\n  log: %s"):format(violation.kind, violation.message, log))
	if budget > 0 and violation.kind ~= "error" then
		print(("%s, shortened: make chaos SCENARIO=%s SEQUENCE=%q"):format(name, scenario.name,
			shorten(scenario, result, log .. ".replay", budget)))
	end
	return false
end

local function run_seeds(scenario, first, runs)
	local passed = 0
	for seed = first, first + runs - 1 do
		local env = { SEED = tostring(seed), STEPS = tostring(setting("STEPS", scenario.steps)) }
		if run(scenario, "seed " .. seed, scenario.sequence.setup(seed), env, setting("SHRINK", scenario.shrink)) then
			passed = passed + 1
		end
	end
	if runs > 1 then print(("%s: %d of %d seeds passed"):format(scenario.name, passed, runs)) end
	return passed == runs
end

---(waits) Runs what the environment asks for, and returns whether all of it passed.
---@param scenario ChaosScenario
---@return boolean
function runner.main(scenario)
	io.stdout:setvbuf "line"
	assert(fs.mkdir(LOGS))
	local given = os.getenv "SEQUENCE"
	if not given then return run_seeds(scenario, setting("SEED", os.time()), setting("RUNS", 10)) end
	return run(scenario, "sequence", scenario.sequence.parse(given).setup, { SEQUENCE = given }, setting("SHRINK", 0))
end

local function as_violation(raised)
	return type(raised) == "table" and raised or { kind = "error", message = debug.traceback(raised, 2) }
end

---(waits) Calls `body`, which raises a Violation if it finds one, and closes the trial. Prints a ChaosResult as JSON on
---stdout, and the logs on stderr.
---@param trial {log: function, close: function}
---@param body function
---@param played fun(): string  the sequence so far
function runner.report(trial, body, played)
	local ok, violation = xpcall(body, as_violation)
	trial:log("-- %s", ok and "passed" or violation.message)
	io.stderr:write(trial:close(), "\n")
	print(json.encode { sequence = played(), violation = violation })
end

return runner
