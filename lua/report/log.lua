-- log.lua - logs the problems that neither a plan nor a job logs by itself.
-- SPDX-License-Identifier: MIT
local core_log = require "core.log"
local causes = require "report.causes"
local grace = require "report.grace"
local host = require "report.host"
local once = require "util.once"
local problems = require "report.problems"
local tables = require "util.tables"
local task = require "core.task"

local log = {}

local seen = {} ---@type table<string, number>  when each problem was last listed
local last_call = -math.huge
local hold_back = grace.new()

---Logs each such problem when it appears. A fault that comes and goes is a warning only the first time.
---@param list Problem[]
function log.problems(list)
	local now = task.now()
	for key, at in pairs(seen) do
		if at ~= last_call and now > at + once.RELAPSE then seen[key] = nil end
	end
	for _, problem in ipairs(list) do
		if causes.of(problem).logged then
			local key = problem.key or problem.detail
			if seen[key] ~= last_call then core_log[seen[key] and "info" or "warn"](problems.line(problem)) end
			seen[key] = now
		end
	end
	last_call = now
end

---Logs what is behind a wait or an error of a process that has no supervisor's report.
---@param policy Policy
---@param f Facts?
---@param errors table  of messages; the first is the main one
---@param options {retrying: boolean}?  if it is, an expected problem is logged only once it has lasted
function log.causes(policy, f, errors, options)
	local list = tables.filter(problems.of {
		facts = f, host = host.inspect { policy = policy, facts = f, errors = errors, failure = errors[1] },
	}, function(problem) return causes.of(problem).external or problem.cause == "internal-error" end)
	log.problems(options and options.retrying and hold_back(list, f, task.now()) or list)
end

return log
