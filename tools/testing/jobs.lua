-- Runs one job of tools/test in a process of its own, and reads its result.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local json = require "core.json"
local proc = require "core.proc"
local task = require "core.task"

local jobs = {}

---@class TestJob
---@field name string
---@field argv string[]  busted with spec/support/handler.lua, or a command whose last line is a tally
---@field env table<string, string>?
---@field tier TestTier?  decides what it sees of the cache
---@field group string?  jobs of different groups never run at the same time
---@field waits boolean?  it mostly waits for servers, so that several can share a core
---@field at_once integer?  replaces the limit on waiting jobs for its group
---@field rerun boolean?  a failed test gets a second attempt
---@field host_network boolean?  it downloads something, so it cannot have a network namespace

---@class TestFailure
---@field name string  the test's full name
---@field message string  on one line
---@field final boolean?  a second attempt could not excuse it

---@class TestResult
---@field passed integer
---@field skipped integer
---@field failures TestFailure[]
---@field seconds number
---@field cpu number  seconds, including child processes; without namespaces, orphans are not counted
---@field log string

local TIME_LIMIT = 3600 -- seconds
-- unshare ignores the SIGTERM that a job gets when this process ends.
local NAMESPACES = { "setpriv", "--pdeathsig=KILL", "unshare", "--net", "--pid", "--fork", "--kill-child",
	"--mount-proc", "sh", "-c", 'ip link set lo up && exec "$@"', "-" }

local function append(list, more)
	return table.move(more, 1, #more, #list + 1, list)
end

---(waits) Returns whether a job can have its own network and PID namespaces, which takes root.
---@return boolean
function jobs.can_isolate()
	local result = proc.run(append(append({ timeout = 20 }, NAMESPACES), { "true" }))
	return result ~= nil and result.status == 0
end

local function cpu_seconds(times)
	local sum = 0
	for minutes, seconds in times:gmatch "(%d+)m([%d.,]+)s" do
		sum = sum + 60 * minutes + seconds:gsub(",", ".")
	end
	return sum
end

local function fail(result, message)
	table.insert(result.failures, { name = "the job", message = message, final = true })
end

-- For a command that is not busted. Its failures are in its log.
local function tally_from_log(log)
	local passed, failed, skipped = ("\n" .. log):match ".*\n(%d+) passed, (%d+) failed, (%d+) skipped\n"
	if not passed then return nil end
	local failures = {}
	for message in ("\n" .. log):gmatch "\nfailed: ([^\n]*)" do
		failures[#failures + 1] = { name = "the job", message = message, final = true }
	end
	local result = { passed = tonumber(passed), skipped = tonumber(skipped), failures = failures }
	if failed ~= "0" and not failures[1] then fail(result, failed .. " failed") end
	return result
end

local function read_result(base, exit)
	local log, usage = fs.read(base .. ".log") or "", fs.read(base .. ".usage") or ""
	local ending = exit.status and "exited with status " .. exit.status or "was killed by signal " .. exit.signal
	local result = json.decode(fs.read(base .. ".json") or "") or tally_from_log(log)
	if not result then
		result = { passed = 0, skipped = 0, failures = {} }
		fail(result, ending .. " before it reported a result")
	elseif exit.status ~= 0 and not result.failures[1] then
		fail(result, ending)
	elseif result.passed + result.skipped == 0 and not result.failures[1] then
		fail(result, "ran no test")
	end
	if usage:find "^[1-9]" then fail(result, "left processes running") end
	for path in usage:gmatch "\ncreated ([^\n]*)" do
		fail(result, ("created %s, which is etcd-bootstrap's own on a host; use a scratch directory"):format(path))
	end
	result.log, result.cpu = log, cpu_seconds(usage:match "^[^/]*")
	return result
end

---(waits) Runs a job. A crash, a timeout, a leftover process or a file at one of etcd-bootstrap's default paths is a
---failure. The job ends if this process does.
---@param job TestJob
---@param o {base: string, isolate: boolean}  base: an unused path, to which the job's files add an extension
---@return TestResult
function jobs.run(job, o)
	-- Linux shares the CPU among sessions, and each supervised etcd has its own, so jobs in one session would starve.
	local argv = { kept = true, env = { TALLY = o.base .. ".json" }, stdout = o.base .. ".log" }
	for name, value in pairs(job.env or {}) do argv.env[name] = value end
	append(argv, { "sh", "-c", 'exec "$@" 2>&1', "-", "tools/testing/sandbox", o.base .. ".sandbox" })
	if o.isolate and not job.host_network then append(argv, NAMESPACES) end
	append(append(argv, { "tools/testing/job", o.base .. ".usage", tostring(TIME_LIMIT) }), job.argv)
	local began = task.now()
	local result = read_result(o.base, assert(proc.spawn(argv)):wait())
	result.seconds = task.now() - began
	return result
end

return jobs
