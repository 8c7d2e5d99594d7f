-- Tells a cluster whose leases were revoked from one that was bootstrapped again. Neither has the lease of
-- backup/life.lua, but only the first has the archive's last entry, with its unique request ID, in its Raft log.
--
-- Invariant: a cluster gets an earlier life back only if its log continues the archive of that life.
-- SPDX-License-Identifier: MIT
local archive = require "history.points.archive"
local backup_order = require "history.timelines.backup_order"
local catalog = require "history.catalog"
local chunk = require "backup.archive.chunk"
local crypto = require "core.crypto"
local etcd = require "core.etcd"
local gateway = require "etcd.gateway"
local life = require "backup.life"
local log = require "core.log"
local protobuf = require "etcd.protobuf"
local reader = require "backup.archive.reader"
local task = require "util.task"
local wal_tail = require "etcd.storage.wal_tail"

local continuity = {}

local READ_SIZE = 1 << 20 -- bytes
local POLLS, POLL_INTERVAL = 100, 0.05 -- for the local member to receive an entry; seconds
local MEMBER_ID = 2 -- field of AlarmRequest

local function contains(entries, bytes)
	return backup_order.last_of(entries, function(entry) return entry.data and entry.data:find(bytes, 1, true) end) ~= nil
end

-- Returns whether the running cluster's log has the last entry of a chunk. The WAL could be left over from an earlier
-- life, so it must also receive a new entry: a query for alarms, whose member ID etcd logs and ignores.
---@return boolean?, string?
local function is_in_log(via, wal, header)
	local nonce = string.unpack("i8", crypto.random(8)) & math.maxinteger
	local ok, message = gateway.call(via, "/maintenance/alarm", { action = "GET", memberID = tostring(nonce) })
	if not ok then return nil, message end
	local tail <close> = wal_tail.open(wal, header.last)
	local bytes, live = protobuf.field(MEMBER_ID, nonce), false
	for _ = 1, POLLS do
		repeat
			local entries = tail:read(READ_SIZE)
			if not entries then return false end
			live = live or contains(entries, bytes) or contains(tail.held, bytes)
			local last = live and tail.previous
			if last then return last.term == header.term and chunk.digest(last.data) == header.digest end
			task.sleep(tail.more and 0 or POLL_INTERVAL)
		until not tail.more
	end
	return false
end

-- Returns the life of the archive that the cluster continues, or false.
---@return string|false|nil, string?
local function archived_life(store, via, cluster_id, wal)
	local history, message = catalog.read(store)
	if not history or history.unreadable then return nil, message or history and history.unreadable end
	local series = backup_order.last_of(archive.series(history, etcd.hex(cluster_id)),
		function(candidate) return candidate.tip and candidate.bases[1] end)
	local known = series and series.bases[1].meta.life
	if not known or known == life.UNMARKED then return false end
	local header, problem, code = reader.verify(store, series.tip)
	if code == "parse" then return false end
	if not header then return nil, problem end
	local found, failure = is_in_log(via, wal, header)
	return found and known, failure
end

---(waits) Returns the cluster's life, and grants its lease again if that was revoked. Returns life.UNMARKED if the
---cluster has no lease and cannot be shown to continue the archive.
---@param store BackupStore
---@param via Via
---@param cluster_id Id
---@param wal string?  the local member's WAL directory; without it, only the lease is read
---@return string? life, string? message
function continuity.life(store, via, cluster_id, wal)
	local current, message = life.read(via, cluster_id)
	if current ~= life.UNMARKED or not wal then return current, message end
	local known, problem = archived_life(store, via, cluster_id, wal)
	if not known then return known == false and current or nil, problem end
	log.info "the lease that identifies this cluster in its backups was revoked; granting it again"
	return life.grant(via, cluster_id, known)
end

return continuity
