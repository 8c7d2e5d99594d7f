-- defrag.lua - keep.defrag: defragments the local member when it is due, and clears NOSPACE.
-- SPDX-License-Identifier: MIT
local lazy = require "util.lazy"
local backend = require "etcd.backend"
local gateway = require "etcd.gateway"
local job = require "supervisor.job"
local procedure = lazy "operations.defrag"

---@class DefragJob : Job
---@field private tracker Tracker
---@field private disarm Tracker
---@field private state DefragState
local defrag = job.class(function(services)
	local operations = services.operations
	return {
		state = {}, tracker = operations:track("defrag", "defragment etcd"),
		disarm = operations:track "disarm",
	}
end)
function defrag.needs_policy(policy) return policy.keep.defrag end

---@private
function defrag:defragment(f, plan)
	local operation <close> = self.tracker:begin(f, plan.reason, { member = plan.member, timeout = procedure.TIMEOUT })
	if not operation then return end
	local attempt, message = procedure.apply(self.services.run, f, plan, self.state, operation.lock)
	if not attempt then return self.tracker:wait(message) end
	self.state.last = attempt
	operation:finish(not attempt.error, message)
end

function defrag:step(f)
	local services = self.services
	if f.cluster and not f.cluster.alarms[1] then self.disarm:forget() end
	local plan = services.policy.keep.defrag and services.etcd.ready and procedure.decide(services.run, f, self.state)
	if not plan then return self.tracker:wait(nil) end
	if plan.action == "defrag" then return self:defragment(f, plan) end
	if plan.action == "disarm" then
		self.tracker:wait(nil)
		local cleared, message = backend.clear_nospace(gateway.via(services.run, f.cluster))
		if cleared ~= false then self.disarm:record(cleared, message or ("cleared alarm NOSPACE: " .. plan.reason)) end
		return
	end
	local refused = plan.action == "refuse"
	if refused and plan.reason ~= self.tracker.waiting then services.history:event("defrag refused: " .. plan.reason) end
	self.tracker:wait(plan.reason, refused and "warn" or "info", plan.cause)
end

function defrag:report()
	local disarm = self.disarm:report "fix that error, then run `etcd-bootstrap defrag`, which clears the alarm"
	return disarm.advice and disarm or self.tracker:report "check etcd's log, then run `etcd-bootstrap defrag`"
end

return defrag
