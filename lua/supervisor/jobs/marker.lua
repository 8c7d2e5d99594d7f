-- marker.lua - on the coordinator, records in the bootstrap marker that the cluster has had quorum.
-- SPDX-License-Identifier: MIT
local fork_state = require "standing.fork_state"
local job = require "supervisor.job"
local name_takeover = require "standing.name_takeover"
local task = require "core.task"

---@class MarkerJob : Job
---@field private confirmed string?  the cluster that the marker is known to name, and its rights then
---@field private watch_until number?  the other side of a fork may still take the marker; on the monotonic clock
---@field private error string?
local marker = job.class()
function marker.needs_policy(policy) return policy.marker end

local WATCH = 600 -- seconds

function marker:step(f)
	local id = self.services.policy.marker and f.keeps and f.cluster and f.cluster.id
	local rights = id and id .. fork_state.fingerprint(self.services.state_dir.store, id)
	if rights and self.confirmed and self.confirmed ~= rights then self.watch_until = task.now() + WATCH end
	local contested = f.fork or task.now() < (self.watch_until or 0)
	local due = rights and (self.confirmed ~= rights or contested)
	self.error = due and name_takeover.confirm_marker(self.services.run, f) or nil
	if due then self.confirmed = not self.error and rights or nil end
end

function marker:reload()
	self.confirmed = nil
end

function marker:report()
	if not self.error then return { condition = "ok" } end
	return { condition = "failed", error = self.error, advice = "check this node's access to the policy's `marker`" }
end

return marker
