-- When keep.rollout, or `etcd-bootstrap restart`, restarts the local etcd. Edit it to add a maintenance window.
-- Whatever this file returns, the engine requires no pause and no failed change on another node. To stop a healthy
-- member, it also requires the operation lock and every voter healthy.
-- SPDX-License-Identifier: MIT
local plan = require "sdk.plan"

---@class RolloutState
---@field changes string[]  what the restart would change; may be empty if it is manual
---@field pending_for number  seconds since this node noticed them
---@field others string[]  the names of the other members that are waiting to restart
---@field grace number  seconds within which the other nodes notice a change that was made everywhere
---@field manual boolean?  `etcd-bootstrap restart` is waiting

local rollout = {}

---Returns a "restart" or "wait" plan, or nil if nothing is due.
---@param f Facts
---@param _ {timeout: number}  keep.rollout
---@param state RolloutState
---@return MaintenancePlan|Plan|nil
function rollout.decide(f, _, state)
	if state.manual then return { action = "restart", reason = "requested with `etcd-bootstrap restart`" } end
	if not state.changes[1] then return nil end
	local leads = f.cluster and f.me.running and f.cluster.leader == f.me.running.member_id
	if leads and state.others and state.others[1] then
		return plan.wait(("the leader restarts last, after %s"):format(table.concat(state.others, ", ")))
	end
	if leads and f.cluster.members[2] and (state.pending_for or 0) < (state.grace or 0) then
		return plan.wait "the leader restarts last; checking whether the followers have the same change"
	end
	return { action = "restart", reason = "changed: " .. table.concat(state.changes, ", ") }
end

return rollout
