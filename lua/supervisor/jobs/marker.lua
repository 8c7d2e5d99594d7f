-- marker.lua - on the coordinator, records in the bootstrap marker that the cluster has had quorum.
-- SPDX-License-Identifier: MIT
local fork_state = require "standing.fork_state"
local job = require "supervisor.job"
local name_takeover = require "standing.name_takeover"
local standing = require "standing.standing"

---@class MarkerJob : Job
---@field private confirmed string?  the cluster that the marker is known to name, and its rights then
---@field private error string?
---@field private code Code?
local marker = job.class()
function marker.needs_policy(policy) return policy.marker end

function marker:step(f)
	if not self.services.policy.marker or not f.keeps or not f.cluster then
		self.error = nil
		return
	end
	local rights, contested = fork_state.rights(self.services.state_dir.store, f)
	if self.confirmed == rights and not contested then return end
	self.error, self.code = name_takeover.confirm_marker(self.services.run, f)
	self.confirmed = not self.error and rights or nil
end

function marker:reload()
	self.confirmed = nil
end

function marker:report()
	if not self.error then return { condition = "ok" } end
	if self.code == "conflict" or standing.current().refusal then
		return { condition = "failed", error = self.error, part_of = "fork" }
	end
	return { condition = "failed", error = self.error, advice = "check this node's access to the policy's `marker`" }
end

return marker
