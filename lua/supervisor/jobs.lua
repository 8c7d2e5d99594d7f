-- jobs.lua - the list of the supervisor's jobs, and how they are run. job.lua has their interface.
-- SPDX-License-Identifier: MIT
local hook = require "supervisor.hook"
local step_list = require "util.step_list"
local worker = require "supervisor.worker"

-- The files in jobs/, in the order of their reports.
local NAMES = {
	"membership", "resize", "termination", "hung", "upgrade", "rollout", "defrag", "renewal", "backup", "archive",
	"restore_test", "restore", "marker", "registration", "verify", "repair", "quota", "fork", "order",
}

---@class Services  All that jobs share. Only the state machine assigns these fields.
---@field policy Policy  replaced by a reload
---@field state_dir StateDir
---@field etcd EtcdProcess
---@field operations Operations  the cluster-wide lock
---@field coordinator Coordinator
---@field rolling Rolling  planned restarts
---@field fallback Fallback
---@field history History
---@field progress Event  a job sets it if the next pass should not wait for keep.interval
---@field run Run  the etcd client, for the state that the supervisor is in

---@class JobReport
---@field name string?  added by Jobs:reports
---@field condition "ok"|"running"|"waiting"|"failed"
---@field critical boolean?  the failure leads the status page
---@field part_of "backup"|"fork"|"cluster"|nil  the fault behind it: the store, a second cluster, or an outage
---@field detail string?  what is running, or why it is waiting
---@field waits_for string?  the cause of the wait, as a code of report/causes.lua
---@field queued boolean?  it only waits for its turn
---@field suspended boolean?  added by Jobs:reports
---@field since number?  Unix time when it began running
---@field error string?  the last failure, unless there has been a success since
---@field cause string?  of that failure, likewise. While that cause is listed, the job is no problem of its own
---@field advice string?  what the operator should do
---@field steps string[]?  the same as a list; a job needs to set it only for advice of several steps
---@field summary string?  a line that the status page always shows
---@field metrics Metric[]?
---@field status table?  what /status shows of it

---@class Jobs  A job is also the field of its name, for the jobs that follow it. No state uses those.
---@field backup BackupJob
---@field termination TerminationJob
---@field hook Hook
---@field private services Services
---@field private list {name: string, job: Job, worker: Worker}[]
local jobs = {}
jobs.__index = jobs

---@param services Services
---@return Jobs
function jobs.new(services)
	local self = { list = {}, services = services, hook = hook.new(services) }
	function services.operations.on_result(...) self.hook:send(...) end
	for i, name in ipairs(NAMES) do
		self[name] = require("supervisor.jobs." .. name).new(services, self)
		self.list[i] = { name = name, job = self[name], worker = worker.new(name) }
	end
	return setmetatable(self, jobs)
end

---Returns the names of the jobs that a policy enables, and that cannot run without it.
---@param policy Policy
---@param f Facts
---@return table<string, true>
function jobs.needing(policy, f)
	local names = {}
	for _, name in ipairs(NAMES) do
		local needs_policy = require("supervisor.jobs." .. name).needs_policy
		names[name] = needs_policy and needs_policy(policy, f) and true or nil
	end
	return names
end

---Returns whether a job needs a policy that the node does not have, because it runs on its last good launch.
---@private
function jobs:suspended(name)
	local record = self.services.policy.last_good
	return record and record.jobs[name]
end

---Starts the step of each job that has finished its last one.
---@param f Facts
function jobs:step(f)
	if self.services.policy.on then self.hook:review(self:reports(f), f) end
	for _, entry in ipairs(self.list) do
		if entry.job.step and not self:suspended(entry.name) then entry.worker:start(entry.job.step, entry.job, f) end
	end
end

---Cancels the steps in progress. No pass may follow, so the `on` hook learns of new failures now.
function jobs:cancel()
	local f = self.services.policy.on and self.services.history.facts
	if f then self.hook:review(self:reports(f)) end
	for _, entry in ipairs(self.list) do entry.worker:cancel() end
end

---Calls an optional method of every job that has it. Returns the first result that is neither nil nor false.
---@param method string  of Job
---@return any
function jobs:call(method, ...)
	local first
	for _, entry in ipairs(self.list) do
		local result = entry.job[method] and entry.job[method](entry.job, ...)
		first = first or result or nil
	end
	return first
end

---Returns the command that starts etcd, after each job has had its say.
---@param command EtcdCommand
---@param turn Turn
---@return EtcdCommand
function jobs:launch(command, turn)
	for _, entry in ipairs(self.list) do command = entry.job.launch and entry.job:launch(command, turn) or command end
	return command
end

---@param f Facts?  nil before the first pass
---@return JobReport[]
function jobs:reports(f)
	local reports = {}
	for i, entry in ipairs(self.list) do
		local ok, result = pcall(entry.job.report, entry.job, f)
		local report, raised = ok and result or {}, not ok and tostring(result) or entry.worker.error
		if raised then
			report.condition, report.error, report.cause = "failed", raised, nil
			report.advice = "unless your own Lua code raised this error, report it as a bug"
		elseif self:suspended(entry.name) then
			report.condition, report.error = "failed", "it is suspended while the policy is invalid"
			report.advice, report.detail, report.suspended = "correct the policy", nil, true
		end
		report.name, reports[i] = entry.name, step_list.attach(report, step_list.from(report))
	end
	return reports
end

return jobs
