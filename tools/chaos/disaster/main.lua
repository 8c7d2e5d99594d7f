-- `make chaos SCENARIO=disaster`: random sequences of faults and operator commands on real etcd, checked against the
-- invariants in invariants.lua.
--
--	SEED, RUNS  the first seed and the number of seeds (the time, 10)
--	STEPS       steps per seed (8)
--	JOBS        seeds at a time (1)
--	SHRINK      the most replays spent on shortening a failure (12 for a seed, 0 for a SEQUENCE); 0 turns it off
--	SEQUENCE    replays a printed sequence instead of seeds
--	BINARY      the etcd-bootstrap under test (the one in BUILD)
--	ETCD        the etcd binary (3.4 to 3.7, by seed)
--
-- SPDX-License-Identifier: MIT
local cluster = require "spec.integration.cluster"
local fs = require "core.fs"
local json = require "core.json"
local proc = require "core.proc"
local sequence = require "tools.chaos.disaster.sequence"
local shrink = require "tools.chaos.disaster.shrink"
local task = require "core.task"
local world = require "spec.integration.world"

local MEMORY_PER_JOB = 2 << 30 -- bytes
local LOGS = (os.getenv "BUILD" or "build") .. "/chaos"

local function setting(name, default)
	return math.tointeger(tonumber(os.getenv(name))) or default
end

local jobs = setting("JOBS", 1)

-- On tmpfs, etcd's fsync calls cost nothing and do not depend on other load.
local function scratch_directory()
	return os.getenv "TMPDIR" or (fs.available "/dev/shm" or 0) > jobs * MEMORY_PER_JOB and "/dev/shm" or nil
end

local function etcd_binary(setup)
	return os.getenv "ETCD" or cluster.binary(setup.version)
		or error(("etcd %s is not installed; run tools/go/build, or set ETCD"):format(setup.version), 0)
end

---@return DisasterResult
local function play(setup, env, log)
	env.ETCD, env.TMPDIR, env.ETCD_BOOTSTRAP = etcd_binary(setup), scratch_directory(), os.getenv "BINARY"
	local child = assert(proc.spawn { world.binary, "lua", "tools/chaos/disaster/play.lua", env = env,
		stdout = log .. ".json", stderr = log })
	child:wait()
	local result = json.decode(world.read(log .. ".json") or "")
	fs.remove(log .. ".json")
	return result or { sequence = env.SEQUENCE or "", violation = { kind = "error", message = world.read(log) } }
end

local function shorten(result, log, budget)
	local failed = sequence.parse(result.sequence)
	failed.steps = shrink.steps(failed.steps, function(steps)
		local replayed = play(failed.setup, { SEQUENCE = sequence.format { setup = failed.setup, steps = steps } }, log)
		local same = replayed.violation and replayed.violation.kind == result.violation.kind
		return same and sequence.parse(replayed.sequence).steps or nil
	end, budget)
	fs.remove(log)
	return sequence.format(failed)
end

local function run(name, setup, env, budget)
	local log, began = ("%s/disaster-%s.log"):format(LOGS, name:match "%w+$"), task.now()
	fs.remove(log)
	local result = play(setup, env, log)
	local violation = result.violation
	print(("%s: %s, %.1f s; %s"):format(name, violation and "FAILED" or "passed", task.now() - began, result.sequence))
	if not violation then return true end
	print(("  invariant %s: %s\n  log: %s"):format(violation.kind, violation.message, log))
	if budget > 0 and violation.kind ~= "error" then
		print(("%s, shortened: make chaos SCENARIO=disaster SEQUENCE=%q"):format(name,
			shorten(result, log .. ".replay", budget)))
	end
	return false
end

local function run_seeds(first, runs)
	local seed, passed, workers = first - 1, 0, {}
	local function work()
		while seed < first + runs - 1 do
			seed = seed + 1
			local env = { SEED = tostring(seed), STEPS = tostring(setting("STEPS", 8)) }
			if run("seed " .. seed, sequence.setup(seed), env, setting("SHRINK", 12)) then passed = passed + 1 end
		end
		return true
	end
	for i = 1, jobs do workers[i] = task.spawn(work) end
	for _, worker in ipairs(workers) do assert(worker:join()) end
	print(("disaster: %d of %d seeds passed"):format(passed, runs))
	return passed == runs
end

io.stdout:setvbuf "line"
if os.getenv "CHAOS_PRIVATE" then world.succeed("ip", "link", "set", "lo", "up") end
assert(fs.mkdir(LOGS))
local given = os.getenv "SEQUENCE"
if given then os.exit(run("sequence", sequence.parse(given).setup, { SEQUENCE = given }, setting("SHRINK", 0))) end
os.exit(run_seeds(setting("SEED", os.time()), setting("RUNS", 10)))
