-- Schedules the jobs of tools/test, reruns the failed tests that may be flaky, and reports the results.
-- SPDX-License-Identifier: MIT
local task = require "util.task"

local runner = {}

---@class TestRunOptions
---@field run fun(job: TestJob): TestResult
---@field print fun(text: string)
---@field computing integer  how many jobs that compute run at once
---@field waiting integer  how many jobs that wait run beside them

---@class TestTotals
---@field passed integer  includes the flaky tests
---@field failed integer
---@field skipped integer
---@field flaky integer
---@field cpu number

local function describe(job, result)
	return ("%-48s %4.0f s %6.1f s CPU  %3d passed, %d failed, %d skipped"):format(job.name, result.seconds, result.cpu,
		result.passed, #result.failures, result.skipped)
end

local function run_batch(jobs, results, o)
	local computing, waiting = {}, {}
	for _, job in ipairs(jobs) do table.insert(job.waits and waiting or computing, job) end
	local function run(job)
		results[job] = o.run(job)
		o.print(describe(job, results[job]))
		return true
	end
	assert(task.all(
		function() return task.map(waiting, run, jobs[1].at_once or o.waiting) end,
		function() return task.map(computing, run, o.computing) end))
end

local function run_all(jobs, o)
	local results, batch = {}, {}
	for i, job in ipairs(jobs) do
		batch[#batch + 1] = job
		if i == #jobs or jobs[i + 1].group ~= job.group then
			run_batch(batch, results, o)
			batch = {}
		end
	end
	return results
end

local function may_rerun(job, result)
	for _, failure in ipairs(result.failures) do
		if failure.final then return false end
	end
	return job.rerun and result.failures[1] ~= nil
end

-- Runs the failed tests of a job again, and returns whether all of them passed.
local function passes_again(job, result, o)
	local again = { name = job.name .. " (rerun)", argv = { table.unpack(job.argv) }, env = job.env,
		host_network = job.host_network }
	for _, failure in ipairs(result.failures) do
		table.insert(again.argv, "--filter=^" .. failure.name:gsub("%p", "%%%0") .. "$")
	end
	local second = o.run(again)
	o.print(describe(again, second))
	result.cpu = result.cpu + second.cpu
	if second.failures[1] then result.log = result.log .. "\n=== the rerun\n" .. second.log end
	return not second.failures[1] and second.passed >= #result.failures
end

---(waits) Runs the jobs in their order. Once all have ended, it reruns failed tests one job at a time. Then it prints
---the logs of the failed and the flaky tests, and one line for each test that failed, was flaky or was skipped.
---@param jobs TestJob[]
---@param o TestRunOptions
---@return TestTotals
function runner.run(jobs, o)
	local results = run_all(jobs, o)
	local totals, logs, lines = { passed = 0, failed = 0, skipped = 0, flaky = 0, cpu = 0 }, {}, {}
	for _, job in ipairs(jobs) do
		local result = results[job]
		local outcome = may_rerun(job, result) and passes_again(job, result, o) and "flaky" or "failed"
		for _, failure in ipairs(result.failures) do
			lines[#lines + 1] = ("%s: %s: %s: %s"):format(outcome, job.name, failure.name, failure.message)
		end
		for line in ("\n" .. result.log):gmatch "\n *skipped:? ([^\n]*)" do
			lines[#lines + 1] = ("skipped: %s: %s"):format(job.name, line)
		end
		if result.failures[1] then
			logs[#logs + 1] = ("=== %s (%s)"):format(job.name, outcome) .. ("\n" .. result.log):gsub("\n  ok [^\n]*", "")
		end
		totals[outcome] = totals[outcome] + #result.failures
		totals.passed, totals.skipped = totals.passed + result.passed, totals.skipped + result.skipped
		totals.cpu = totals.cpu + result.cpu
	end
	totals.passed = totals.passed + totals.flaky
	for _, log in ipairs(logs) do o.print(log) end
	for _, line in ipairs(lines) do o.print(line) end
	return totals
end

return runner
