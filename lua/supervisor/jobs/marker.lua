-- marker.lua - on the coordinator, records in the bootstrap marker that the cluster has had quorum, and writes
-- the marker again if it disappears.
-- SPDX-License-Identifier: MIT
local log = require "core.log"
local task = require "core.task"
local fork_state = require "standing.fork_state"
local job = require "supervisor.job"
local lazy = require "util.lazy"
local name_takeover = require "standing.name_takeover"
local standing = require "standing.standing"
local stored_marker = lazy "standing.marker"

local READ_EVERY = 6 -- times keep.interval

---@class MarkerJob : Job
---@field private confirmed string?  the cluster that the marker is known to name, and its rights then
---@field private read_at number?  when it was last read, on the monotonic clock
---@field private error string?
---@field private code Code?
local marker = job.class()
function marker.needs_policy(policy) return policy.marker end

---(waits) Returns whether the marker still confirms the cluster. Reads it only if that is due.
---@private
function marker:is_intact(cluster_id)
	local policy = self.services.policy
	if task.now() < self.read_at + READ_EVERY * policy.keep.interval then return true end
	local seen = stored_marker.look(policy.marker)
	self.read_at = task.now()
	if not seen.marker and not seen.marker_unknown then
		log.warn "the bootstrap marker has been deleted; writing it again. Exempt it from any rule that expires objects"
	end
	return seen.marker and seen.marker.confirmed and seen.marker.cluster_id == cluster_id
end

function marker:step(f)
	if not self.services.policy.marker or not f.keeps or not f.cluster or standing.current().read_only then
		self.error = nil
		return
	end
	local rights, contested = fork_state.rights(self.services.state_dir.store, f)
	if self.confirmed == rights and not contested and self:is_intact(f.cluster.id) then return end
	self.error, self.code = name_takeover.confirm_marker(self.services.run, f)
	self.confirmed, self.read_at = not self.error and rights or nil, task.now()
end

function marker:reload()
	self.confirmed = nil
end

function marker:report()
	if not self.error then return { condition = "ok" } end
	if self.code == "conflict" or standing.current().refusal then
		return { condition = "failed", error = self.error, part_of = "fork" }
	end
	local advice = self.code == "missing" and "start the member that has never started, or remove it"
		or "check this node's access to the policy's `marker`"
	return { condition = "failed", error = self.error, advice = advice }
end

return marker
