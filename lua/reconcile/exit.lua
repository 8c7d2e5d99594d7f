-- exit.lua - exit statuses, and the mapping from errors and reconcile results to them.
-- SPDX-License-Identifier: MIT
local log = require "core.log"
local source = require "script.source"
local lazy = require "util.lazy"
local report = lazy "report.plan"
local steps = lazy "reconcile.apply.history"

local exit = { OK = 0, FAILED = 1, USAGE = 2, TIMEOUT = 3, REFUSED = 4, SPLIT_BRAIN = 5 }

---Logs an error and returns its exit status.
---@param why? string
---@param code? string
---@return integer
function exit.failed(why, code)
	log.error(tostring(why))
	return code == "usage" and exit.USAGE or exit.FAILED
end

---Returns a function that logs an error after this prefix, and returns the given status.
---@param prefix string
---@return fun(status: any, message: string?): any
function exit.aborter(prefix)
	return function(status, message)
		log.error(prefix .. message)
		return status
	end
end

---Logs a usage error, or each error of a policy file on a line of its own.
---@param message? string
---@return integer
function exit.usage(message)
	for _, text in ipairs(source.faults(tostring(message))) do log.error(text) end
	return exit.USAGE
end

---Returns the exit status of a blocked reconcile pass, or nil if it can proceed.
---@param turn Turn
---@return integer?
function exit.status_of(turn)
	local plan = turn.plan
	if turn.refusal then return exit.REFUSED end
	if plan.action == "fail" then return plan.exit or exit.REFUSED end
	if plan.action == "wait" then return plan.exit or exit.TIMEOUT end
end

---Logs why a run did not complete and returns its exit status. A change that etcd rejected is included, because the
---last plan alone does not explain the wait.
---@param run Run
---@param turn Turn
---@return integer
function exit.give_up(run, turn)
	if turn.final then return exit.status_of(turn) or exit.FAILED end
	local obstacle, held = steps.obstacle(run, turn)
	local why = held and { obstacle } or { turn.plan.reason, obstacle }
	if turn.refusal then table.insert(why, report.refusal(turn.refusal)) end
	log.error(("gave up after %g s: %s"):format(math.floor(run.timeout * 10 + 0.5) / 10, table.concat(why, "; ")))
	return held and exit.FAILED or exit.status_of(turn) or exit.TIMEOUT
end

return exit
