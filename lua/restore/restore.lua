-- Builds this node's data directory from a snapshot: stage, then build. Nodes that use the same snapshot, members
-- and token form one new cluster. The caller decides whether a restore is safe, and installs the data.
-- SPDX-License-Identifier: MIT
local commands = require "restore.restore_commands"
local etcdutl = require "restore.etcdutl"
local fs = require "core.fs"
local log = require "core.log"
local minor = require "etcd.version".minor
local source = require "restore.source"
local stored_alarms = require "restore.stored_alarms"

local restore = {}

---A verified copy of a snapshot in the data directory. Closing it deletes the copy.
---@class StagedSnapshot
---@field file string
---@field source SnapshotSource
---@field sha256 string  of the stored file
---@field disarmed boolean  alarms were removed from the copy
---@field corrupt boolean  one of them was a CORRUPT alarm
---@field point ReplayedPoint?  if the WAL archive was replayed on it; `sha256` then identifies that point
---@field chosen boolean?  an operator chose this data rather than the newest

local Staged = { __close = function(self) fs.remove(self.file) end }

---(waits) Checks that etcd and etcdutl can read a snapshot. From 3.6 on, etcd does not start on data of a newer minor
---version.
---@param version string?  of the etcd that wrote it
---@param installed string?  of this node's etcd
---@return string? etcdutl, string?, Code?
function restore.check_versions(version, installed)
	local have, need = minor(installed), minor(version)
	if have and need and have >= 6 and have < need then
		return nil, ("the backup is from etcd %s, which this node's etcd %s cannot read; install etcd 3.%d. If "
			.. "another etcd than the one on PATH will run, set the policy key `etcd.version`")
			:format(version, installed, need), "usage"
	end
	return etcdutl.find(version)
end

---(waits) Downloads and verifies a snapshot, and leaves it as it is. Existing data is not touched.
---@param from SnapshotSource
---@param data_dir string
---@return StagedSnapshot?, string?, Code? code  "parse" if the snapshot is damaged
function restore.download(from, data_dir)
	local staged = setmetatable({ source = from, file = data_dir .. "/restoring.db" }, Staged)
	local original, leftover = not from.metadata and fs.stat(from.name, { follow = true }), fs.stat(staged.file)
	if original and leftover and original.inode == leftover.inode and original.device == leftover.device then
		return nil, ("the snapshot %s would be overwritten, because etcd-bootstrap uses that path for a temporary file; move "
			.. "the snapshot elsewhere")
			:format(staged.file), "usage"
	end
	local ok, message, code = fs.mkdir(data_dir, { mode = "0700", inherit = true })
	if ok then ok, message, code = fs.remove(staged.file) end
	if not ok then return nil, message, code end
	local _ <close> = setmetatable({}, { __close = function()
		if not staged.sha256 then fs.remove(staged.file) end
	end })
	staged.sha256, message, code = source.read(from, staged.file)
	return staged.sha256 and staged, message, code
end

---Removes the alarms from a staged snapshot, and returns it. After a failure the file is deleted.
---@param staged StagedSnapshot|{file: string}  a snapshot, or a copy of a database
---@return StagedSnapshot?, string?, Code?
function restore.disarm(staged)
	staged.corrupt = stored_alarms.corrupt(staged.file) ~= nil
	local disarmed, message, code = stored_alarms.disarm(staged.file)
	if disarmed == nil then fs.remove(staged.file) else staged.disarmed = disarmed end
	return disarmed ~= nil and staged or nil, message, code
end

---(waits) Downloads a snapshot, and removes its alarms.
---@param from SnapshotSource
---@param data_dir string
---@return StagedSnapshot?, string?, Code? code  "parse" if the snapshot is damaged
function restore.stage(from, data_dir)
	local staged, message, code = restore.download(from, data_dir)
	if not staged then return nil, message, code end
	return restore.disarm(staged)
end

---@class RestoreTarget
---@field data_dir string
---@field wal_dir string?
---@field members Founder[]  of the new cluster
---@field name string  this node's member name
---@field token string
---@field bump integer?  added to the snapshot's revision; the default is 1000000000

---(waits) Runs etcdutl. The target's directories must not exist yet; installer.stage provides them.
---@param staged StagedSnapshot  from restore.stage or restore.disarm
---@param target RestoreTarget
---@return true?, string?, Code?
function restore.build(staged, target)
	local unchanged = staged.sha256 and not staged.disarmed and not staged.point
	local command = commands.etcdutl(staged.file, target, { checksum = unchanged })
	local ok, message, code = etcdutl.run(staged.file, { table.unpack(command, 2) })
	if not ok then return nil, "cannot build the data directory from the snapshot: " .. message, code end
	if staged.corrupt then
		log.warn("cleared the CORRUPT alarm stored in the data: when it was saved, the members' data differed. Check that "
			.. "the restored keys are right")
	elseif staged.disarmed then
		log.warn("cleared the NOSPACE alarm stored in the snapshot; to keep it from returning, raise --quota-backend-bytes, "
			.. "or compact and defragment")
	end
	return true
end

return restore
