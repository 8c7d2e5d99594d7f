-- log.lua - logs the problems that neither a plan nor a job logs by itself.
-- SPDX-License-Identifier: MIT
local core_log = require "core.log"
local causes = require "report.causes"
local host = require "report.host"
local problems = require "report.problems"

local log = {}

local logged = {} ---@type table<string, true>

---Logs each such problem when it appears. Closed ports are normal while the nodes start, so they are no warning.
---@param list Problem[]
function log.problems(list)
	local current = {}
	for _, problem in ipairs(list) do
		local line = causes.CODES[problem.cause] and problems.line(problem)
		if line and not logged[line] then core_log[problem.cause == "port-filtered" and "info" or "warn"](line) end
		if line then current[line] = true end
	end
	logged = current
end

---Logs what is behind a wait or an error of a process that has no supervisor's report.
---@param policy Policy
---@param f Facts?
---@param errors table  of messages; the first is the main one
function log.causes(policy, f, errors)
	log.problems(problems.of {
		facts = f,
		host = { foreign = host.foreign_address(policy, f, errors[1]), denied = host.explain(policy, errors) },
	})
end

return log
