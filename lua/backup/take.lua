-- Takes a backup: streams a member's snapshot through compression and encryption into the store, then prunes.
-- SPDX-License-Identifier: MIT
local backups = require "cluster.backups"
local compression = require "backup.compression"
local etcd = require "core.etcd"
local filter = require "backup.filter"
local format_size = require "cluster.report.members".size
local gateway = require "etcd.gateway"
local json = require "core.json"
local lineage = require "backup.lineage"
local lives = require "backup.lives"
local log = require "core.log"
local progress = require "backup.progress"
local retention = require "backup.retention"
local snapshot = require "etcd.snapshot"
local stream = require "backup.stream"
local task = require "util.task"

local backup = {}

local NAME_ATTEMPTS = 7 -- every node may pick the same name in the same second

local function member_status(via)
	local status, message, code = gateway.call(via, "/maintenance/status", {})
	if not status then return nil, message, code end
	if type(status.header) ~= "table" or not status.leader or status.leader == "0" then
		return nil, ("the etcd member at %s has no leader, so its data may be stale; run etcd-bootstrap diagnose")
			:format(via.endpoints[1]), "quorum"
	end
	return status
end

local function encode(settings, read, consume)
	local function encrypt(input)
		if not settings.encrypt then return consume(input) end
		return filter.run("backup.encrypt", settings.encrypt, input, consume)
	end
	if settings.compress then return compression.compress(read, encrypt) end
	return encrypt(read)
end

local function client_urls(cluster, id)
	for _, member in ipairs(cluster.members) do
		if member.id == id then return member.client_urls end
	end
end

-- Returns the size and SHA-256 of the stored file.
local function upload(settings, via, cluster, status, file)
	local source <close> = snapshot.open(via, via.endpoints[1], client_urls(cluster, status.header.member_id))
	local expected_size = tonumber(status.dbSize) or 0
	local read, _ <close> = progress.track("backing up", expected_size, function(least) return source:read(least) end)
	return encode(settings, read, function(encoded)
		local totals = source --[[@as StreamTotals]]
		if encoded ~= read then encoded, totals = stream.measured(stream.buffered(encoded)) end
		local ok, message, code = settings.to.put(file, encoded)
		if not ok then return nil, message, code end
		if totals.sha256 then return totals end
		settings.to.remove(file) -- a custom store has ignored the reader's error
		return nil, totals.failure or ("the custom store's put function returned before the end of the snapshot; fix put to "
			.. "read until its reader returns nil"), "io"
	end)
end

local function describe(settings, cluster, status)
	local members = json.list {}
	for i, member in ipairs(cluster.members) do
		members[i] = { id = etcd.hex(member.id), name = member.name, peer_urls = json.list(member.peer_urls) }
	end
	return {
		cluster_id = etcd.hex(cluster.id), revision = math.tointeger(tonumber(status.header.revision)) or 0,
		version = status.version or cluster.version, members = members, taken = math.floor(task.time()),
		compress = settings.compress, encrypted = settings.encrypt and true,
	}
end

-- A node that joined after the restore learns of it from the cluster's earlier backups.
local function inherit_origin(store, list, meta)
	if meta.restored_from or not list[1] or list[1].cluster_id == meta.cluster_id then return end
	local earlier = lineage.find(store, list, meta.cluster_id)
	meta.restored_from = earlier and earlier.restored_from
end

-- Adds the cluster's history to the metadata, and returns the backups that the new one makes obsolete.
local function plan_retention(settings, via, cluster, name, meta)
	local list, protected, message
	meta.life, message = lives.current(via, cluster.id)
	if meta.life then list, message = backups.list(settings.to) end
	if not list then return nil, message end
	inherit_origin(settings.to, list, meta)
	local new, history = { name = name, at = meta.taken, whole = true }, {}
	for _, other in ipairs(list) do
		if other.cluster_id == meta.cluster_id and backups.older(other, new) then history[#history + 1] = other end
	end
	protected, message = lives.last_backups(settings.to, backups.complete(history), meta)
	if not protected then return nil, message end
	meta.protected, history[#history + 1] = json.list(protected), new
	return retention.expired(history, settings.keep, protected)
end

local function take_from(settings, via, cluster, origin)
	local status, message, code = member_status(via)
	if not status then return nil, message, code end
	local meta = describe(settings, cluster, status)
	meta.restored_from = origin and origin.from
	local name = backups.name(meta)
	local stored, ok
	stored, message, code = upload(settings, via, cluster, status, name .. ".db")
	if not stored then return nil, message, code end
	meta.size, meta.sha256 = stored.size, stored.sha256
	local expired, obstacle = plan_retention(settings, via, cluster, name, meta)
	ok, message, code = settings.to.put(name .. ".json", stream.of(json.encode(meta) .. "\n"))
	if not ok then return nil, message, code end
	log.info(("saved backup %s to %s (%s)"):format(name, settings.to.what, format_size(meta.size)))
	if expired then
		retention.prune(settings.to, expired)
	else
		log.warn(("skipped deleting expired backups from %s (retried after each backup): %s"):format(
			settings.to.what, obstacle))
	end
	return name, meta
end

---(waits) Takes a backup, from a follower if possible.
---@param settings BackupSettings
---@param via Via
---@param cluster Cluster
---@param origin Origin?
---@return string? name, any metadata_or_message, Code? code
function backup.take(settings, via, cluster, origin)
	local name, result, code
	for i = #via.endpoints, 1, -1 do
		local member = { endpoints = { via.endpoints[i] }, api = via.api, tls = via.tls, login = via.login }
		for _ = 1, NAME_ATTEMPTS do
			name, result, code = take_from(settings, member, cluster, origin)
			if code ~= "conflict" then break end
			task.sleep(1)
		end
		if name then return name, result end
		if code == "spawn" then break end -- the filter would fail for every member
	end
	result = result or "no member is reachable to take a snapshot from; run etcd-bootstrap diagnose"
	return nil, ("backup to %s failed: %s"):format(settings.to.what, result), code or "quorum"
end

return backup
