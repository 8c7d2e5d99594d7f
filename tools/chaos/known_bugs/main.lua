-- `make known-bugs`: runs the rows of bugs.lua one at a time. SCENARIO and SEED select rows. Exits with status 1 if a
-- bug is no longer found, and with 2 if no row is selected.
-- SPDX-License-Identifier: MIT
local bugs = require "tools.chaos.known_bugs.bugs"
local fs = require "core.fs"
local lists = require "tools.chaos.lists"
local proc = require "core.proc"
local settings = require "tools.chaos.settings"
local tables = require "util.tables"
local task = require "util.task"
local verdict = require "tools.chaos.known_bugs.verdict"

local LOGS = settings.BUILD .. "/chaos"

local function is_selected(bug)
	return lists.all({ "SCENARIO", "SEED" }, function(name)
		return not settings[name] or settings[name] == bug.settings[name]
	end)
end

local function describe(bug)
	local words = {}
	for i, name in ipairs(tables.sorted(bug.settings)) do words[i] = ("%s=%q"):format(name, bug.settings[name]) end
	return ("%s on %s"):format(table.concat(words, " "), bug.release or "this build")
end

-- None of the caller's settings may change what a row plays.
local function environment(bug)
	local env = {}
	for name in pairs(settings) do env[name] = false end
	env.BUILD, env.RUNS, env.SHRINK = settings.BUILD, "1", "0"
	for name, value in pairs(bug.settings) do env[name] = tostring(value) end
	return env
end

-- Returns why the bug was not found, or nil.
local function search(bug, log)
	local env = environment(bug)
	if bug.release then
		local built = assert(proc.spawn { "tools/chaos/known_bugs/build-release", bug.release, stdout = "pipe" }):wait()
		if built.status ~= 0 then return "the release could not be built" end
		env.BINARY = assert(built.stdout):match "[^\n]+"
	end
	fs.remove(log)
	local result = assert(proc.spawn { "setpriv", "--pdeathsig=TERM", "tools/chaos/run", env = env, stdout = log }):wait()
	local miss = verdict.miss(bug, result.status, fs.read(log) or "")
	return miss and ("%s; see %s"):format(miss, log)
end

local total, found = #lists.filter(bugs, is_selected), 0
if total == 0 then settings.reject "no row of tools/chaos/known_bugs/bugs.lua has this SCENARIO and SEED" end
io.stdout:setvbuf "line"
assert(fs.mkdir(LOGS))
for row, bug in ipairs(bugs) do
	if is_selected(bug) then
		print(("%s: %s"):format(describe(bug), bug.finds))
		local began = task.now()
		local miss = search(bug, ("%s/known-bug-%d.txt"):format(LOGS, row))
		print(miss and "  NOT FOUND: " .. miss or ("  found in %.0f s"):format(task.now() - began))
		found = found + (miss and 0 or 1)
	end
end
print(("%d of %d known bugs found"):format(found, total))
os.exit(found == total)
