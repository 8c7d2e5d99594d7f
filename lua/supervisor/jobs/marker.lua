-- marker.lua - on the coordinator, records in the bootstrap marker that the cluster has had quorum.
-- SPDX-License-Identifier: MIT
local fork_state = require "standing.fork_state"
local job = require "supervisor.job"
local log = require "core.log"
local markers = require "standing.marker"
local name_takeover = require "standing.name_takeover"
local origin = require "standing.origin"
local task = require "core.task"

---@class MarkerJob : Job
---@field private confirmed string?  the cluster that the marker is known to name, and its rights then
---@field private watch_until number?  the other side of a fork may still take the marker; on the monotonic clock
---@field private error string?
local marker = job.class()

local WATCH = 600 -- seconds

function marker:step(f)
	local store, id, previous = self.services.policy.marker, f.keeps and f.cluster and f.cluster.id, self.error
	local state = self.services.state_dir.store
	local rights = store and id and id .. fork_state.fingerprint(state, id)
	if rights and self.confirmed and self.confirmed ~= rights then self.watch_until = task.now() + WATCH end
	local contested = f.fork or task.now() < (self.watch_until or 0)
	if not store or not rights or self.confirmed == rights and not contested or origin.is_drill(state, id) then
		self.error = nil
		return
	end
	local ok, message = markers.confirm(store, id, f, (name_takeover.inherited(self.services.run, f)))
	self.confirmed, self.error = ok and rights or nil, not ok and message or nil
	if self.error and self.error ~= previous then
		log.warn(("%s. etcd keeps running, but the guard against a second bootstrap (policy key `marker`) "
			.. "was not updated"):format(message))
	end
end

function marker:reload()
	self.confirmed = nil
end

function marker:report()
	if not self.error then return { condition = "ok" } end
	return { condition = "failed", error = self.error, advice = "check this node's access to the policy's `marker`" }
end

return marker
