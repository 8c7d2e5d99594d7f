-- Takes a backup: streams a member's snapshot through compression and encryption into the store, then prunes.
--
-- Invariant: no backup is completed, and none is deleted, while the cluster's data is in doubt.
-- SPDX-License-Identifier: MIT
local archive = require "history.points.archive"
local backup_order = require "history.timelines.backup_order"
local backups = require "history.backups"
local catalog = require "history.catalog"
local choice = require "history.timelines.choice"
local continuity = require "backup.archive.continuity"
local encoding = require "backup.encoding"
local etcd = require "core.etcd"
local etcd_version = require "etcd.version"
local format_size = require "report.members".size
local forks = require "history.timelines.forks"
local full_store = require "backup.full_store"
local gateway = require "etcd.gateway"
local json = require "core.json"
local life = require "backup.life"
local log = require "core.log"
local member_choice = require "backup.member_choice"
local metadata = require "history.metadata"
local once = require "util.once"
local paths = require "util.paths"
local progress = require "backup.progress"
local retention = require "backup.retention"
local selection = require "history.points.selection"
local snapshot = require "etcd.snapshot"
local successor = require "history.timelines.successor"
local tables = require "util.tables"
local task = require "util.task"
local v2_api = require "etcd.v2_api"

local backup = {}

backup.REMOVAL_TIMEOUT = 600 -- seconds that a member removal waits for its backup

local NAME_ATTEMPTS = 7 -- every node may pick the same name in the same second
local ROOM_ATTEMPTS = 20
local CORRUPT = "the cluster has a CORRUPT alarm, so its data may be wrong and the existing backups must stay; run "
	.. "etcd-bootstrap diagnose"
local DISPUTED = "the members hold different data, and no majority shows which is right"
local STORE_ERRORS = { io = true, http = true, denied = true, throttled = true } -- a full store may cause any of these

---@class BackupAttempt
---@field settings BackupSettings
---@field cluster Cluster
---@field data_dir string?  of this node, and usually of every member
---@field wal string?  this node's WAL directory, if the WAL is archived
---@field history History?  from before the snapshot; nil if the store could not be read completely
---@field obstacle string?  why nothing may be pruned
---@field disputed boolean?  no member is known to have the right data
---@field record TimelineRecord?
---@field outdated integer?  see archive.series_for
---@field full boolean?  the last write to the store failed for lack of space
---@field extra boolean?  it is taken for the WAL archive, and not because it is due

-- Passes on the results of a write to the store.
local function note_full(job, ...)
	local ok, message, code, full = backups.classify(...)
	job.full = job.full or full ~= nil
	return ok, message, code
end

local function member_status(via)
	local status, message, code = gateway.call(via, "/maintenance/status", {})
	if not status then return nil, message, code end
	if type(status.header) ~= "table" or not status.leader or status.leader == "0" then
		return nil, ("the etcd member at %s has no leader, so its data may be stale; run etcd-bootstrap diagnose")
			:format(via.endpoints[1]), "quorum"
	end
	for _, text in ipairs(type(status.errors) == "table" and status.errors or {}) do
		if tostring(text):find "alarm:CORRUPT" then return nil, CORRUPT, "gate" end
	end
	return status
end

-- Returns the size and SHA-256 of the stored file.
local function upload(job, via, status, file)
	local settings, member = job.settings, tables.find(job.cluster.members, "id", status.header.member_id)
	local source <close>, message, code = snapshot.open(via, via.endpoints[1], member and member.client_urls)
	if not source then return nil, message, code end
	local _ <close> = progress.track("backing up", tonumber(status.dbSize) or 0, source)
	local encoded <close>, problem, kind = encoding.apply(settings, source)
	if not encoded then return nil, problem, kind end
	local hash = (settings.compress or settings.encrypt) and "sha256" or "checksum"
	if hash == "sha256" then encoded:add(hash) end
	encoded:prefetch()
	local ok
	ok, message, code = settings.to.put(file, encoded:reader())
	-- The store quotes the error of the stream, and an encrypt command may have filled another disk.
	if not ok and encoded.failure and encoded.code ~= "cancelled" then return nil, message, code end
	if not ok then return note_full(job, nil, message, code) end
	if encoded.complete then return encoded:totals(hash) end
	message = encoded.failure or ("the custom store's put function returned before the end of the snapshot; fix put to "
		.. "read until its reader returns nil")
	settings.to.remove(file) -- a custom store has ignored the reader's error
	return nil, message, "io"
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

-- The snapshot lies between what the member had applied before it, and what it had committed after it.
local function archive_position(job, meta, before, after)
	local position = {
		version = archive.version(job.cluster.version) or archive.version(meta.version),
		index = math.tointeger(tonumber(before.raftAppliedIndex)), index_limit = math.tointeger(tonumber(after.raftIndex)),
		revision_limit = math.tointeger(tonumber(after.header.revision)),
	}
	if not position.version or not position.index or not position.index_limit then return nil end
	position.series = archive.series_for(job.history, meta, position,
		{ wanted = job.settings.continuous, outdated = job.outdated })
	return position.series and position
end

-- Every snapshot postpones the schedule, so one in each interval has to count for `backup.keep`.
local function is_early(history, meta, every)
	for _, earlier in ipairs((history.clusters[meta.cluster_id] or {}).backups or {}) do
		if earlier.meta and not earlier.meta.extra and math.abs(meta.taken - earlier.at) < every then return true end
	end
	return false
end

local function add_history(job, meta)
	local record, history = job.record, job.history
	if record and record.kind ~= "bootstrap" then
		meta.timeline = not record.derived and metadata.shared(record) or nil
		local source = record.source and backups.parse(record.source .. ".db")
		meta.restored_from = source and source.name or record.parent
	end
	if not history or not meta.life then return nil end
	meta.sequence = backup_order.next_sequence(history, meta.cluster_id)
	meta.extra = job.extra and is_early(history, meta, job.settings.every) or nil
	local new = assert(backups.parse(backups.name(meta) .. ".db"))
	new.db, new.json, new.whole, new.meta = true, true, true, meta
	history = catalog.extend(history, nil, new)
	meta.protected, meta.forks = json.list(choice.ends(history, new)), forks.idle_sides(history, new)
	return history, new
end

local level_of = once.levels()

local function prune(job, history, new, obstacle)
	local store = job.settings.to
	if not history or obstacle then
		local level = level_of(store.what, task.now())
		return log[level](("skipped deleting expired backups from %s (retried after each backup): %s"):format(store.what,
			obstacle))
	end
	retention.apply(store, retention.plan(history, new, job.settings))
	local heads = forks.heads(history, new.cluster_id, new.cluster_id)
	if heads[2] then log.warn(backup.fork_warning(store, heads)) end
end

---@return string? name, any metadata_or_message, Code? code
local function take_from(job, member)
	local settings, via = job.settings, member.via
	local status, message, code = member_status(via)
	if not status then return nil, message, code end
	local meta = describe(settings, job.cluster, status)
	local name = backups.name(meta)
	meta.data_dir, meta.disputed = job.data_dir, member.disputed
	local stored, ok, obstacle
	stored, message, code = upload(job, via, status, name .. ".db")
	if not stored then return nil, message, code end
	meta.size, meta.sha256 = stored.size, stored.sha256
	local after
	after, message, code = member_status(via) -- an alarm that was raised meanwhile may be in the snapshot
	if code ~= "gate" then
		meta.life, obstacle = continuity.life(settings.to, via, job.cluster.id, job.wal)
		if meta.life == life.UNMARKED then meta.life, obstacle = life.grant(via, job.cluster.id) end
		meta.archive = job.history and meta.life and after and archive_position(job, meta, status, after) or nil
		local history, new = add_history(job, meta)
		ok, message, code = note_full(job, metadata.put(settings.to, name .. ".json", meta))
		if ok then
			log.info(("saved backup %s to %s (%s)"):format(name, settings.to.what, format_size(meta.size)))
			prune(job, history, new, job.obstacle or obstacle or member.disputed and DISPUTED)
			return name, meta
		end
	end
	if code == "gate" or job.full then settings.to.remove(name .. ".db") end
	return nil, message, code
end

-- A store that cannot be read may still take the backup.
local function read_history(job, options)
	local history, message = catalog.read(job.settings.to, { records = { options.record }, cache = options.cache })
	job.obstacle = message or history and history.unreadable
	job.history = not job.obstacle and history or nil
	job.record = history and successor.record(history, etcd.hex(job.cluster.id)) or options.record
end

---@return string? name, any metadata_or_message, Code? code
local function attempt(job, via, options)
	read_history(job, options) -- first, so that every backup in it is older than the revisions read next
	local name
	local previous = job.history and choice.last_good(job.history, etcd.hex(job.cluster.id))
	local members, result, code = member_choice.list(via, job.cluster, previous and previous.meta)
	job.disputed, job.full = not members or members[1].disputed, false
	for _, member in ipairs(members or {}) do
		for _ = 1, NAME_ATTEMPTS do
			name, result, code = take_from(job, member)
			if code ~= "conflict" then break end
			task.sleep(1)
			read_history(job, options)
		end
		if name or code == "spawn" or code == "gate" or job.full then break end -- no other member would do better
	end
	return name, result, code
end

-- Pruning normally follows a backup, so a store that is too full to take one would stay so. Each attempt costs a
-- snapshot, so later ones give up more of the WAL archive at once.
local function make_room(job, options, attempts)
	read_history(job, options)
	local settings, history, id = job.settings, job.history, etcd.hex(job.cluster.id)
	if not history or job.disputed then return false end
	local newest = attempts == 1 and choice.last_good(history, id)
	local extra = job.extra and is_early(history, { cluster_id = id, taken = task.time() }, settings.every)
	if newest and full_store.prune(settings, history, newest, job.full and not extra) then return true end
	return job.full and full_store.shorten(settings, history, id, attempts)
end

-- (waits)
local function warn_of_v2_keys(via, name, version)
	local url = (etcd_version.minor(version) or 0) < 6 and v2_api.find(via)
	if not url then return end
	log.warn(("backup %s lacks any keys of the v2 API, which etcd serves at %s. A snapshot holds only v3 keys, so a "
		.. "restore loses the v2 keys. Move the v2 clients to the v3 API, or save their keys separately"):format(name, url))
end

---Returns the warning for a cluster whose store has a fork.
---@param store BackupStore
---@param heads Stored[]
---@return string
function backup.fork_warning(store, heads)
	return ("%s. Automatic restore and `restore latest` are refused meanwhile. Stop the cluster that should not exist, "
		.. "and move its newer backups out of the store"):format(selection.fork(store, heads))
end

---(waits) Takes a backup, from a follower if possible.
---@param settings BackupSettings
---@param via Via
---@param cluster Cluster
---@param options {record: TimelineRecord?, cache: table?, outdated: integer?, extra: boolean?}?  see BackupAttempt
---@return string? name, any metadata_or_message, Code? code
function backup.take(settings, via, cluster, options)
	options = options or {}
	local job = { settings = settings, cluster = cluster, outdated = options.outdated, extra = options.extra }
	local name, result, code = nil, nil, "gate" ---@type string?, any, Code?
	job.data_dir = via.data_dir and utf8.len(via.data_dir) and paths.absolute(via.data_dir) or nil
	job.wal = settings.continuous and via.wal or nil
	for _, alarm in ipairs(cluster.alarms or {}) do result = alarm.alarm == "CORRUPT" and CORRUPT or result end
	if not result then
		options = { record = options.record, cache = options.cache or {} }
		name, result, code = attempt(job, via, options)
		for attempts = 1, ROOM_ATTEMPTS do
			if name or not STORE_ERRORS[code] or not make_room(job, options, attempts) then break end
			name, result, code = attempt(job, via, options)
		end
	end
	if not name then return nil, ("backup to %s failed: %s"):format(settings.to.what, result), code end
	warn_of_v2_keys(via, name, cluster.version)
	return name, result
end

return backup
