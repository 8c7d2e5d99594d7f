-- claims.lua - writes the claim into the log's place (see datadir.lua).
-- SPDX-License-Identifier: MIT
local etcd = require "core.etcd"
local fs = require "core.fs"
local datadir = require "etcd.storage.datadir"
local log = require "core.log"
local mounts = require "etcd.storage.mounts"
local state_file = require "util.state_file"
local ownership = require "etcd.storage.ownership"

local claims = {}

local LOG_LEAST = 64000000 -- bytes that etcd sets aside for its log at its first start (SegmentSizeBytes, 3.4 to 3.7)
local DATABASE_LEAST = 1 << 20 -- bytes; more than an etcd needs for its database until it has joined

-- The first release looks only at the claim's former location, and does not start if it cannot read that. So a restore
-- claim comes with a directory there; the second release would delete a file.
local function remove_guard(place)
	local stat = fs.stat(place.earlier)
	return stat and stat.type == "directory" and fs.rmdir(place.earlier)
end

local function remove(path)
	local ok, why, code = state_file.replaceable(path)
	if not ok then return nil, why, code end
	return fs.remove(path)
end

-- etcd deletes a link in the place of its new WAL directory, but not the target, where a claim would outlive the WAL.
-- So the link is deleted before the claim is written. If only etcd may do that, the start goes ahead.
---@param place table
local function unlink_wal_directory(place)
	local target = (fs.stat(place.wal) or {}).type == "link" and fs.realpath(place.wal)
	if not target then return end
	local segments, has_wal = datadir.segments(place)
	if not segments or has_wal then return end
	log.warn(("etcd needs a directory in place of the link %s, so the WAL will not be in %s. To keep the WAL there, "
		.. "set ETCD_WAL_DIR to a subdirectory of it before a member's first start"):format(place.wal, target))
	fs.remove(place.claim)
	local removed, message = fs.remove(place.wal)
	if removed then return end
	log.warn(("%s. Once etcd has started, delete %s/claim.json, which could otherwise let this member start on an "
		.. "empty disk"):format(message, target))
end

-- Write a claim into the log's directory, durable before it returns -> true | nil, message, code
local function promise(place, claim)
	local backup = claim.backup
	local document = {
		kind = backup and "restore" or claim.kind,
		backup = backup and { name = backup.name, sha256 = backup.sha256, revision = backup.revision, taken = backup.taken },
		cluster_id = etcd.hex(claim.cluster_id),
		member_id = etcd.hex(claim.member_id),
		token = claim.token,
		list = claim.list,
	}
	local ok, why, code = state_file.replaceable(place.claim)
	if ok then unlink_wal_directory(place) end
	local wal = place.claim:match "^(.*)/"
	local wal_parent = place.wal_dir and wal:match "^(.+)/" or place.path -- etcd builds its WAL directory there
	for _, directory in ipairs { place.path, wal_parent, wal, backup and place.earlier or nil } do
		if ok then ok, why, code = ownership.mkdir(directory, place.path) end
	end
	if ok then ok, why, code = state_file.write(place.claim, document) end
	if ok and not backup then remove_guard(place) end
	return ok, why, code
end

local function same_directory(one, other)
	local here, there = fs.stat(one, { follow = true }), fs.stat(other, { follow = true })
	return here ~= nil and there ~= nil and here.inode == there.inode and here.device == there.device
end

-- Whether a volume is mounted at this very path, by whatever links it is named.
function claims.is_mount_point(path)
	local dir, name = path:match "^(.*/)" or "./", path:match "[^/]*$"
	for at in pairs(mounts.at(fs.read("/proc/self/mountinfo", 16 << 20) or "")) do
		if at:match "[^/]*$" == name and same_directory(at:match "^(.*/)", dir) then return true end
	end
	return false
end

-- Why etcd cannot create its log here -> message | nil
function claims.unusable(place)
	if not place.path then return nil end
	if (place.snap .. "/"):find(place.wal .. "/", 1, true) == 1 or place.wal:match("[^/]*$"):find "^%.%.?$" then
		return ("%s cannot be the WAL directory, because etcd would delete everything in it at its first "
			.. "start; set ETCD_WAL_DIR to a dedicated directory"):format(place.wal)
	end
	if not claims.is_mount_point(place.wal) then return nil end
	return ("%s is a mount point, which etcd cannot use as its WAL directory; use a subdirectory such as %s/wal")
		:format(place.wal, place.wal)
end

-- Whether a file could be made here, beside others of so many bytes.  It is tried in the file's directory, or where the
-- missing directories would be made.
local function may_write(path, room)
	local dir = path:match "^(.*)/"
	while dir and dir ~= "" and not fs.stat(dir, { follow = true }) do
		path, dir = dir, dir:match "^(.*)/"
	end
	fs.sweep(path)
	return fs.rehearse(path, "", { room = room })
end

-- Whether a claim could be written and etcd could make its log and its database, which may be on two disks.
---@return true|nil, string?, Code?
function claims.rehearse(place)
	if not place.path then return true end
	local ok, why, code = may_write(place.claim, LOG_LEAST)
	if not ok or not place.wal_dir then return ok, why, code end
	return may_write(place.database, DATABASE_LEAST)
end

-- Writes the claim for the founding that the permit allows -> true | nil, message, code
function claims.claim(permit, place)
	return claims.write(place, permit:take "claim")
end

-- The same, for a permit that was taken already.
function claims.write(place, allowed)
	return promise(place, {
		kind = "founding",
		backup = allowed.backup,
		cluster_id = allowed.cluster_id,
		member_id = allowed.member_id,
		token = allowed.token,
		list = allowed.members,
	})
end

-- Writes the claim for the member that was just added for this machine -> true | nil, message, code
function claims.joined(place, cluster_id, member_id)
	return promise(place, { kind = "join", cluster_id = cluster_id, member_id = member_id })
end

---Writes back the claim from which etcd created a WAL that has no entry. It counts once that WAL is moved aside.
---@type fun(place: table, claim: Claim): true?, string?, Code?
claims.renew = promise

-- Moves a claim that an earlier version wrote to where it belongs, or forgets it where it proves nothing any more.  So
-- is one beside a log, which a crash has left there: etcd may have used the log since, and the claim would outlive it.
-- -> true | nil, message, code
function claims.move_claim(place)
	if not place.path then return true end
	if fs.stat(place.claim) and (datadir.segments(place) or {})[1] then return remove(place.claim) end
	if not fs.stat(place.earlier) then return true end
	local dir = datadir.read(place)
	if dir.state == "unknown" then return nil, dir.why, "io" end
	if dir.claim and dir.claim.backup or remove_guard(place) then return true end
	if dir.claim and not fs.stat(place.claim) then
		local ok, why, code = promise(place, dir.claim)
		if not ok then return nil, why, code end
	end
	return remove(place.earlier)
end

return claims
