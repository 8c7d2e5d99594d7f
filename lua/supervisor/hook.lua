-- Sends the results of operations, and the failures that jobs report, to the policy's `on` hook.
-- The hook runs in a task of its own, so that it holds up no job and outlasts a change of state.
-- SPDX-License-Identifier: MIT
local clean = require "report.plan".clean
local log = require "core.log"
local steps = require "reconcile.apply.history"
local supervised = require "reconcile.supervised"
local worker = require "supervisor.worker"

---@class Hook
---@field worker Worker
---@field private services Services
---@field private queue {kind: string, plan: table, node: string?}[]
---@field private failing table<string, integer>  by kind whose failure was sent: the good passes since it was last seen
local hook = {}
hook.__index = hook

-- The kind of event, by job or operation.
local KINDS = {
	repair = "repair", rollout = "rollout", upgrade = "upgrade", fork = "fork", backup = "backup", archive = "backup",
}
local GOOD_PASSES = 3 -- end a failure; one may merely have missed it
local MAX_QUEUED = 20

---@param services Services
---@return Hook
function hook.new(services)
	return setmetatable({ services = services, worker = worker.new "on", queue = {}, failing = {} }, hook)
end

---@private
function hook:deliver()
	while self.queue[1] do
		local event = table.remove(self.queue, 1)
		steps.event({ policy = self.services.policy } --[[@as table]], event.kind, event.plan, { node = event.node })
	end
end

---Queues an event. Does not wait.
---@param name string  of a job or an operation; most have no event
---@param action "done"|"failed"|"detected"
---@param reason string
function hook:send(name, action, reason)
	if not KINDS[name] or not self.services.policy.on then return end
	if action ~= "done" then self.failing[KINDS[name]] = 0 end
	if #self.queue == MAX_QUEUED then
		return log.warn(("dropping a %s event, because the policy's `on` hook is too slow"):format(KINDS[name]))
	end
	local history = self.services.history
	table.insert(self.queue, { kind = KINDS[name], node = history.facts and history.facts.me.name,
		plan = { action = action, reason = clean(reason), member = history.member } })
	self.worker:start(self.deliver, self)
end

---Sends the failures that are new in the jobs' reports.
---@param reports JobReport[]
---@param f Facts?  of a pass that has just ended
function hook:review(reports, f)
	local unsettled = {}
	for _, report in ipairs(reports) do
		local kind = KINDS[report.name]
		local failed = kind and report.condition == "failed" and (kind ~= "fork" or report.critical)
		if failed and not self.failing[kind] then
			self:send(kind, kind == "fork" and "detected" or "failed", tostring(report.error))
		end
		if failed then self.failing[kind] = 0 end
		if failed or kind and report.condition == "running" then unsettled[kind] = true end
	end
	for kind, good in pairs(f and supervised.healthy(f) and self.failing or {}) do
		if not unsettled[kind] then self.failing[kind] = good + 1 < GOOD_PASSES and good + 1 or nil end
	end
end

return hook
