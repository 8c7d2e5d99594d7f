-- When keep.restart_hung restarts the local etcd. Consulted only while that responds on neither port.
-- Whatever this file returns, the engine never kills an etcd that the other members may need for quorum.
-- SPDX-License-Identifier: MIT
local plan = require "sdk.plan"

---@class HungState
---@field unresponsive_for number  seconds; starts again after an activity, and while `needed` is true
---@field activity "start-up"|"defragmentation"|"snapshot transfer"|nil  a reason for etcd not to respond
---@field needed boolean?  the other members may have quorum only with this one. The supervisor always sets it; if
---a spec does not, the member is needed unless the facts show a quorum.

local restart_hung = {}

---Returns a "restart" or "wait" plan, or nil if a restart is not in question.
---@param f Facts
---@param timeout number  keep.restart_hung in seconds
---@param state HungState
---@return MaintenancePlan|Plan|nil
function restart_hung.decide(f, timeout, state)
	if state.activity == "start-up" then return nil end
	if state.activity then
		return plan.wait(("local etcd is unresponsive, but its %s is in progress and must finish first"):format(
			state.activity))
	end
	if state.needed or state.needed == nil and not (f.cluster and f.cluster.strong) then
		return plan.wait("local etcd is unresponsive, but the other members may still depend on it for quorum; run "
			.. "etcd-bootstrap diagnose")
	end
	if state.unresponsive_for < timeout then return nil end
	if f.paused then return plan.wait(plan.paused(f), { cause = "paused" }) end
	return { action = "restart", reason = ("local etcd is hung: no response for %.0f s"):format(state.unresponsive_for) }
end

return restart_hung
