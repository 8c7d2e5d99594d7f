-- restore.lua - takes the first backup of a restored or recovered cluster, and reports what it was restored from.
-- SPDX-License-Identifier: MIT
local task = require "core.task"
local backups = require "history.backups"
local first_backup = require "restore.auto.first_backup"
local job = require "supervisor.job"
local origin = require "standing.origin"

---@class RestoreJob : Job
---@field private due number?  when to check again, on the monotonic clock
---@field private error string?
local restore = job.class()

function restore:step(f)
	if not f.cluster or task.now() < (self.due or 0) then return end
	local done, message = first_backup.attempt(self.services.run, f)
	self.due, self.error = done and math.huge or done == false and task.now() + first_backup.RETRY or nil, message
end

function restore:stop()
	self.due, self.error = nil, nil
end
restore.reload = restore.stop

function restore:report(f)
	local record = f and origin.of(self.services.state_dir.store, f.data_dir.cluster_id)
	local at = record and (record.member or record.derived) and record.began
	local backup = record and at and backups.parse((record.source or "") .. ".db")
	return {
		condition = self.error and "failed" or "ok", error = self.error, part_of = self.error and "backup",
		advice = self.error and "the restored cluster has no backup yet; fix that, then run `etcd-bootstrap backup`",
		metrics = {
			{ "restored_revision", "gauge", "etcd revision of the backup that this node restored.", backup and backup.revision },
			{ "restored_backup_age_seconds", "gauge", "Age of the restored backup at the time of the restore.",
				backup and math.max(0, at - backup.at) },
			{ "restored_timestamp_seconds", "gauge", "Unix time when this node restored its data from a backup.",
				backup and at },
		},
	}
end

return restore
