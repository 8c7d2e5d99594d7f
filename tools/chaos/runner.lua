-- Runs the seeds that the settings ask for, each through play.lua in its own process and namespaces. Prints the
-- results, and shortens failed sequences. tools/chaos/run starts it.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local json = require "core.json"
local lists = require "tools.chaos.lists"
local proc = require "core.proc"
local scenarios = require "tools.chaos.scenarios"
local settings = require "tools.chaos.settings"
local shrink = require "tools.chaos.shrink"
local tables = require "util.tables"
local task = require "util.task"
local world = require "spec.integration.world"

local LOGS = settings.BUILD .. "/chaos"
local TMPFS_NEEDED = 4 << 30 -- bytes
local FIRST_SEED, RUNS = settings.SEED or os.time(), settings.RUNS or settings.BREAK and 20 or 10

-- Returns the arguments that run a command in new namespaces, which end with this process; nil if that is not allowed.
local function find_isolation()
	local argv = { "setpriv", "--pdeathsig=KILL", "unshare", "--net", "--pid", "--fork", "--kill-child", "--mount-proc" }
	if proc.uid() ~= 0 then table.insert(argv, "--map-root-user") end
	local probe = proc.run(lists.concat(argv, { "nft", "list", "ruleset" }))
	return probe and probe.status == 0 and argv or nil
end

local isolation = find_isolation()

---@type table<Child, string>  the scratch directory of each seed that is running
local running = {}

local function remove_scratch(directory)
	if not os.getenv "KEEP_WORLD" then proc.run { "rm", "-rf", directory } end
end

local function make_scratch(scenario)
	local in_memory = scenario.tmpfs and (fs.available "/dev/shm" or 0) > TMPFS_NEEDED
	local parent = os.getenv "TMPDIR" or in_memory and "/dev/shm" or "/tmp"
	return (world.succeed("mktemp", "-d", parent .. "/chaos.XXXXXX"):gsub("\n$", ""))
end

---@param name string
---@param input {seed: integer?, sequence: string?, files: string?}  `files` receives the nodes' files after a failure
---@param log string
---@return ChaosResult
local function play(name, input, log)
	local scratch = make_scratch(scenarios.load(name))
	local argv = lists.concat(lists.concat({ "tools/testing/sandbox", scratch .. "/sandbox" }, isolation or {}),
		{ settings.BUILD .. "/etcd-bootstrap", "lua", "tools/chaos/play.lua", name, json.encode(input) })
	argv.env = { TMPDIR = scratch, CHAOS_PRIVATE = isolation and "1" or false }
	argv.stdout, argv.stderr = scratch .. "/result.json", log
	fs.remove(log)
	local child = assert(proc.spawn(argv))
	running[child] = scratch
	child:wait()
	local result = json.decode(world.read(argv.stdout) or "")
	remove_scratch(scratch)
	running[child] = nil
	return result or { sequence = input.sequence or "", notes = {}, counts = {},
		violation = { kind = "error", message = "the harness crashed: " .. (world.read(log) or ""):sub(-2000) } }
end

local function shorten(name, result, log, budget)
	local setup, failed = scenarios.split(result.sequence)
	local shortest = shrink.steps(failed, function(steps)
		local replayed = play(name, { sequence = scenarios.join(setup, steps) }, log)
		local same = replayed.violation and replayed.violation.kind == result.violation.kind
		return same and select(2, scenarios.split(replayed.sequence)) or nil
	end, budget)
	fs.remove(log)
	return scenarios.join(setup, shortest)
end

local function replay_command(name, input)
	local words = { "make chaos SCENARIO=" .. name,
		input.seed and ("SEED=%d RUNS=1"):format(input.seed) or ("SEQUENCE=%q"):format(input.sequence) }
	for _, setting in ipairs { "STEPS", "SIZE", "ETCD", "BINARY", "BREAK", "LOSE" } do
		if settings[setting] then table.insert(words, ("%s=%s"):format(setting, settings[setting])) end
	end
	return table.concat(words, " ")
end

local function print_counts(counts)
	for _, group in ipairs(tables.sorted(counts)) do
		local parts = {}
		for i, key in ipairs(tables.sorted(counts[group])) do parts[i] = ("%s %d"):format(key, counts[group][key]) end
		print(("  %s: %s"):format(group, table.concat(parts, ", ")))
	end
end

-- Plays a seed or a sequence, prints the result, and returns it.
local function run(name, input, budget)
	local label = input.seed and "seed " .. input.seed or "sequence"
	local began, base = task.now(), ("%s/%s-%s"):format(LOGS, name, input.seed or "sequence-" .. proc.pid())
	if settings.ETCD then base = base .. "-" .. settings.ETCD:match "[^/]*$" end
	world.succeed("rm", "-rf", base)
	local result = play(name, { seed = input.seed, sequence = input.sequence, files = base }, base .. ".log")
	local violation = result.violation
	print(("%s: %s, %.1f s; %s"):format(label, violation and "FAILED" or "passed", task.now() - began, result.sequence))
	for _, note in ipairs(result.notes) do print("  " .. note) end
	print_counts(result.counts)
	if not violation then return result end
	print(("  %s: %s"):format(violation.kind == "error" and "error" or "invariant " .. violation.kind, violation.message))
	print(("  log: %s.log\n  files: %s\n  replay: %s"):format(base, base, replay_command(name, input)))
	if budget > 0 and violation.kind ~= "error" and scenarios.load(name).parse then
		local shortest = shorten(name, result, base .. ".replay", budget)
		print(("%s, shortened: %s"):format(label, replay_command(name, { sequence = shortest })))
	end
	return result
end

local function add_counts(totals, counts)
	for group, values in pairs(counts) do
		totals[group] = totals[group] or {}
		for key, value in pairs(values) do totals[group][key] = (totals[group][key] or 0) + value end
	end
end

-- Returns whether every seed passed, and a summary line.
local function run_seeds(name)
	local seeds, failed, totals = {}, {}, {}
	for i = 1, RUNS do seeds[i] = FIRST_SEED + i - 1 end
	assert(task.map(seeds, function(seed)
		local result = run(name, { seed = seed }, settings.SHRINK or scenarios.load(name).shrink or 0)
		add_counts(totals, result.counts)
		if result.violation then table.insert(failed, seed) end
		return true
	end, settings.JOBS or 1))
	table.sort(failed)
	local summary = ("%s: %d of %d seeds passed%s"):format(name, RUNS - #failed, RUNS,
		failed[1] and "; failed: " .. table.concat(failed, " ") or "")
	if RUNS > 1 then
		print(summary)
		print_counts(totals)
	end
	return not failed[1], summary
end

-- The seeds run in order, since the first loss ends the search.
local function find_loss(name)
	local losses = scenarios.load(name).losses or settings.reject("the scenario %s does not take BREAK", name)
	for seed = FIRST_SEED, FIRST_SEED + RUNS - 1 do
		local violation = run(name, { seed = seed }, 0).violation
		if violation and violation.kind == "lua-error" then return false end
		if violation and losses[violation.kind] then
			print(("without the rule %s, seed %d finds a loss"):format(settings.BREAK, seed))
			return true
		end
	end
	print(("without the rule %s, none of %d seeds finds a loss"):format(settings.BREAK, RUNS))
	return false
end

local function replay(name, sequence)
	local parse = scenarios.load(name).parse or settings.reject("the scenario %s does not take SEQUENCE; use SEED", name)
	local valid, message = pcall(parse, (scenarios.split(sequence)))
	if not valid then settings.reject("invalid SEQUENCE: %s", message) end
	return not run(name, { sequence = sequence }, settings.SHRINK or 0).violation
end

-- Returns why a scenario cannot run on this host, or nil.
local function obstacle(name)
	local reason = not isolation and scenarios.load(name).needs_namespaces
	return reason and ("the scenario %s needs private namespaces, %s"):format(name, reason) or nil
end

local function soak()
	for _, setting in ipairs { "SCENARIO", "KEEP", "SEQUENCE", "BREAK" } do
		if settings[setting] then settings.reject("--soak runs seeds of every scenario; unset %s", setting) end
	end
	local all_passed, summaries = true, {}
	for i, name in ipairs(scenarios.names()) do
		print(("== %s: SEED=%d RUNS=%d"):format(name, FIRST_SEED, RUNS))
		local passed, summary = false, obstacle(name)
		if not summary then passed, summary = run_seeds(name) end
		all_passed, summaries[i] = all_passed and passed, summary
	end
	print(("== soak %s: SEED=%d RUNS=%d"):format(all_passed and "passed" or "FAILED", FIRST_SEED, RUNS))
	print(table.concat(summaries, "\n"))
	return all_passed
end

local function selected_scenario()
	local name, names = settings.SCENARIO or "membership", scenarios.names()
	if name == "membership" and settings.KEEP then
		name = settings.KEEP == "1" and not (settings.SCENARIO or settings.BREAK) and "maintenance" or "supervised_membership"
	end
	if not lists.contains(names, name) then
		settings.reject("unknown scenario %q; choose from: %s", name, table.concat(names, " "))
	end
	return name
end

local function main()
	if arg[1] == "--soak" and not arg[2] then return soak() end
	if arg[1] then settings.reject "the only argument is --soak; settings such as SCENARIO come from the environment" end
	local name = selected_scenario()
	if obstacle(name) then settings.reject("%s", obstacle(name)) end
	if settings.SEQUENCE then return replay(name, settings.SEQUENCE) end
	if settings.BREAK then return find_loss(name) end
	return (run_seeds(name))
end

io.stdout:setvbuf "line"
assert(fs.mkdir(LOGS))
local passed, signal = task.race(main, function() return false, (task.signal()) end)
for child, scratch in pairs(running) do
	child:kill "KILL"
	child:wait()
	remove_scratch(scratch)
end
if type(signal) == "string" then error(signal, 0) end
os.exit(signal and 128 + signal or passed)
