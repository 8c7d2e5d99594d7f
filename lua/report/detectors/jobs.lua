-- Detects the supervisor's jobs that have failed or are waiting. Pure.
-- SPDX-License-Identifier: MIT
local advice = require "report.advice"
local attribution = require "report.attribution"
local causes = require "report.causes"
local pause = require "report.detectors.pause"
local tables = require "util.tables"

local jobs = {}

-- Jobs that fail for one fault are one problem: that of the job which they name in `part_of`, or else of the first.
local function represents_its_fault(job, failed)
	if not job.part_of then return true end
	return job == (tables.find(failed, "name", job.part_of) or tables.find(failed, "part_of", job.part_of))
end

-- The fork job has not failed if it has found a second cluster. The probes may show that one too.
local function add_fork(job, add)
	add("split-brain/stored", job.error, attribution.steps_of(job)).because = "split-brain"
end

local function add_failed(s, job, add)
	if job.name == "fork" and job.critical then return add_fork(job, add) end
	local variant, because = ("job-failed/%s"):format(job.part_of), attribution.of(s, job.cause, job.error)
	local problem = add(causes.get(variant) and variant or "job-failed",
		job.critical and job.error or ("job %s: failed: %s"):format(job.name, job.error),
		pause.holds_back(s, job) and advice.RESUME or attribution.steps_of(job))
	problem.subject, problem.because = job.name, because ~= "paused" and because or nil -- a pause is no failure
	if job.critical then problem.severity = "critical" end
end

local function add_waiting(s, job, add)
	local because = attribution.of(s, job.waits_for, job.detail)
	if because == "paused" then return end -- also once the pause has ended, since the job's next step follows
	local problem
	if job.advice then
		problem = add(job.name == "membership" and "job-waiting/membership" or "job-waiting", job.detail,
			attribution.steps_of(job))
	else
		problem = add("job-waiting/routine", ("job %s: waiting: %s"):format(job.name, job.detail))
	end
	problem.subject, problem.because = job.name, because
end

---@type Detector
function jobs.detect(s, add)
	local failed = tables.filter(s.jobs, function(job) return job.condition == "failed" and not job.suspended end)
	for _, job in ipairs(failed) do
		if represents_its_fault(job, failed) then add_failed(s, job, add) end
	end
	for _, job in ipairs(s.jobs) do
		if job.condition == "waiting" and job.detail and not job.queued then add_waiting(s, job, add) end
	end
end

return jobs
