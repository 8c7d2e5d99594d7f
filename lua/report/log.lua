-- log.lua - logs the problems that neither a plan nor a job logs by itself.
-- SPDX-License-Identifier: MIT
local core_log = require "core.log"
local causes = require "report.causes"
local grace = require "report.grace"
local host = require "report.host"
local problems = require "report.problems"
local tables = require "util.tables"
local task = require "core.task"

local log = {}

local OF_MEMBERS = tables.set "member-down member-unlisted"

local seen = {} ---@type table<string, true>
local hold_back = grace.new()

---Logs each such problem when it appears.
---@param list Problem[]
---@param partial boolean?  the list may lack problems that still exist
function log.problems(list, partial)
	local current = partial and seen or {}
	for _, problem in ipairs(list) do
		if causes.CODES[problem.cause] or OF_MEMBERS[problem.cause] or problem.handshake then
			local key = problem.key or problem.detail
			if not seen[key] then core_log.warn(problems.line(problem)) end
			current[key] = true
		end
	end
	seen = current
end

---Logs what is behind a wait or an error of a process that has no supervisor's report.
---@param policy Policy
---@param f Facts?
---@param errors table  of messages; the first is the main one
---@param options {retrying: boolean}?  if it is, an expected problem is logged only once it has lasted
function log.causes(policy, f, errors, options)
	local list = tables.filter(problems.of {
		facts = f,
		host = { foreign = host.foreign_address(policy, f, errors[1]), denied = host.explain(policy, errors) },
	}, function(problem) return causes.CODES[problem.cause] end)
	log.problems(options and options.retrying and hold_back(list, f, task.now()) or list)
end

return log
