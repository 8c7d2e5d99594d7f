-- resize.lua - carries out the plans of keep.resize under the operation lock. policies/rules/resize.lua decides them.
-- SPDX-License-Identifier: MIT
local task = require "core.task"
local disruption = require "operations.disruption"
local job = require "supervisor.job"
local reconcile = require "reconcile.reconcile"
local runs = require "reconcile.runs"
local steps = require "reconcile.apply.history"
local supervised = require "reconcile.supervised"
local surplus = require "reconcile.surplus"

---@class ResizeJob : Job
---@field private tracker Tracker
local resize = job.class(function(services)
	return { tracker = services.operations:track("resize", "resize the cluster") }
end)
function resize.needs_policy(policy) return policy.keep.resize end

---Intercepts a pass that would retire this node's member or add it as an extra one, and updates the report otherwise.
---Filling a vacancy takes no lock, so that other maintenance never delays a repair.
function resize:intercept(turn)
	local f = turn.facts
	local extra = turn.action == "add" and f.resize and f.cluster and #f.cluster.members >= (f.desired or math.huge)
	if turn.permit and f.cluster and (extra or turn.action == "retire") then
		return function() return self:apply(turn) end
	end
	local leaving = supervised.resize_state(f) == "leaving"
	if f.inventory and not leaving and supervised.healthy(f) then self.tracker:forget() end
	self.tracker:wait(f.supervised and leaving and not surplus.is_removed(f)
		and "this instance is due to be terminated, but its member cannot be removed safely yet. Keep the instance "
		.. "running, and check the other members with `etcd-bootstrap status`" or nil)
end

---Takes the lock and decides again, since another resize may just have finished. Then makes the change.
---@private
---@param turn Turn
---@return true?  whether the next pass should start at once
function resize:apply(turn)
	local operation <close> = self.tracker:begin(turn.facts, turn.plan.reason)
	if not operation then return nil end
	local run, retiring = self.services.run, turn.action == "retire"
	local own = retiring and turn.facts.me.running
	local obstacle = own and disruption.step_down(run, turn.facts, own.member_id, "before leaving the cluster")
	if obstacle then return self.tracker:wait(obstacle) end
	if retiring then self.services.coordinator:resign() end
	run.deadline = task.now() + runs.PASS_TIMEOUT
	local again = reconcile.take(run)
	if not again or not again.permit or again.action ~= turn.action or not operation.lock:held() then return nil end
	if not reconcile.step(run, again) then
		operation:finish(false, steps.obstacle(run)
			or retiring and "this node's member was not removed on this attempt; retrying"
			or "this node was not added as a member on this attempt; retrying")
		return nil
	end
	operation:finish(true, retiring and "the local member was removed from the cluster"
		or "this node was added as an extra member; the member that it replaces will be removed later")
	return not retiring or nil -- a retired member's etcd is about to exit
end

function resize:report()
	return self.tracker:report "check the members with `etcd-bootstrap status`; the change is retried"
end

return resize
