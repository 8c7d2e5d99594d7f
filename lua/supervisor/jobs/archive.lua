-- archive.lua - backup.continuous: the coordinator archives its member's WAL, and keeps the archive in order.
-- Every node adds what the archive lacks after it has stopped its etcd.
-- SPDX-License-Identifier: MIT
local archiver = require "backup.archive.archiver"
local backoff = require "util.backoff"
local catalog = require "history.catalog"
local clusters = require "facts.clusters"
local continuity = require "backup.archive.continuity"
local drain = require "backup.archive.drain"
local etcd = require "core.etcd"
local full_store = require "backup.full_store"
local gateway = require "etcd.gateway"
local job = require "supervisor.job"
local log = require "core.log"
local model = require "history.points.archive"
local order_file = require "standing.order_file"
local origin = require "standing.origin"
local replay = require "restore.replay"
local standing = require "standing.standing"
local stored_alarms = require "restore.stored_alarms"
local supervised = require "reconcile.supervised"
local tables = require "util.tables"
local task = require "util.task"
local upkeep = require "backup.archive.upkeep"
local worker = require "supervisor.worker"

---@class ArchiveJob : Job
---@field private backup BackupJob  takes the snapshots that begin a series
---@field private archiving Worker  outlives a change of state, to store what it has read
---@field private tidying Worker
---@field private cache table  see CatalogOptions
---@field private facts Facts?  nil while etcd is down
---@field private wake Event?  ends the archiver's pause
---@field private seen {facts: Facts, place: table}?  by the last pass since etcd was launched
---@field private outdated {cluster_id: string, series: integer}?  this series and earlier ones cannot be continued
---@field private requests integer  for a new series, since one was last continued
---@field private next_request number?  on the monotonic clock, like the following times
---@field private next_open number?
---@field private next_upkeep number?
---@field private known_backup LastBackup?  the newest when the store was last read
---@field private behind_since number?  every earlier write is in the store; nil if all are
---@field private active Archiver?
---@field private full boolean?  the last write failed for lack of space
---@field private verified table<string, true>  see upkeep.delete_packed
---@field private errors {archiving: string?, upkeep: string?}
local archive = job.class(function(_, jobs)
	return {
		backup = jobs.backup, archiving = worker.new "WAL archiving",
		tidying = worker.new "WAL archive upkeep", cache = setmetatable({}, { __mode = "k" }), requests = 0, errors = {},
		verified = {},
	}
end)
function archive.needs_policy(policy) return policy.backup and policy.backup.continuous end

local RETRY = 5 -- seconds
local UPKEEP_INTERVALS, UPKEEP_LIMIT = 6, 60 -- times backup.continuous; seconds
local DRAIN_TIMEOUT = 5 -- seconds
local QUORUM_TIMEOUT = 1 -- seconds, of those for a drain
local OVERDUE = 300 -- seconds behind
local SIZE_CHECKS = 8 -- of the database, while as many bytes are archived

---@private
function archive:wanted()
	local services, f = self.services, self.facts
	return (services.policy.backup or {}).continuous and f and f.cluster and not standing.current().read_only
end

---@private
function archive:coordinates()
	return self:wanted() and self.services.coordinator:acts(self.facts)
end

---@private
function archive:note(kind, message)
	self.errors[kind] = message
	if self.once(kind, message and true) then -- a message may name a temporary file or a request
		log.warn((kind == "upkeep" and "cannot pack the WAL archive: %s" or "cannot archive the WAL: %s"):format(message))
	end
end

---@private
function archive:read(settings)
	self.known_backup = self.services.coordinator.seat.backup
	local history, message = catalog.read(settings.to,
		{ records = origin.records(self.services.state_dir.store), cache = self.cache })
	message = message or history and history.unreadable
	return not message and history or nil, message
end

---@private
function archive:is_outdated(cluster_id, number)
	return self.outdated and self.outdated.cluster_id == cluster_id and self.outdated.series >= number
end

---Each request costs a snapshot, which displaces an older one, so they become rarer while they do not help.
---@private
function archive:request_series(settings, cluster_id, number, reason)
	if not self:is_outdated(cluster_id, number) then
		local level = self.once("series", reason) and "warn" or "info"
		if reason then log[level](("the WAL archive needs a new snapshot: %s"):format(reason)) end
		self.outdated = { cluster_id = cluster_id, series = number }
	end
	if task.now() < (self.next_request or 0) then return end
	self.requests = self.requests + 1
	self.next_request = task.now() + backoff.delay(self.requests, { base = RETRY, cap = settings.every, jitter = 0 })
	self.backup:replace_series(self.outdated)
end

-- Returns whether a series can be continued, and why not if that is worth logging. A new or restored cluster has no
-- version until all its members have started.
local function is_usable(store, series, version)
	local base = series and series.bases[#series.bases]
	if not base then return false end
	for _, any in ipairs(series.bases) do
		if version and any.meta.archive.version ~= version then
			return false, ("the cluster now runs etcd %s"):format(version)
		end
	end
	local _, beyond = model.chain(series.files, base.meta.archive.index)
	return not beyond, beyond and ("%s lacks a file before %s"):format(store.what, beyond.name)
end

---Returns the series to continue, or requests one.
---@private
function archive:choose(settings, history, cluster)
	local id = etcd.hex(cluster.id)
	local series = model.current(history, id)
	local usable, reason = is_usable(settings.to, series, model.version(cluster.version))
	if series and usable and not self:is_outdated(id, series.number) then return series end
	self:request_series(settings, id, series and series.number or 0, reason)
end

---@private
function archive:continues(active)
	return self:coordinates() and self.services.policy.backup == active.settings
		and etcd.hex(self.facts.cluster.id) == active.cluster_id and not self:is_outdated(active.cluster_id, active.series)
		and (model.version(self.facts.cluster.version) or active.version) == active.version
end

---Requests a snapshot while it still fits, so that older points can make room for the next one in a full store.
---@private
---@param tally {counted: integer, next_check: number}  of the archiver's bytes; updated
function archive:keep_reserve(active, via, tally)
	local due = active.archived > tally.next_check and not self.backup:running()
	local status = due and gateway.call(via, "/maintenance/status", {})
	if self.backup:running() then return end -- what is archived meanwhile follows that snapshot
	full_store.count(active.settings, (self.services.coordinator.seat.backup or {}).name, active.archived - tally.counted)
	tally.counted = active.archived
	local size = status and math.tointeger(tonumber(status.dbSize))
	if not size then return end
	tally.next_check = active.archived + size / SIZE_CHECKS
	if full_store.needs_snapshot(active.settings, size) then self.backup:request() end
end

---@private
function archive:follow(active)
	local _ <close> = setmetatable({}, { __close = function() self.active = nil end })
	self.active = active
	local tally, refused = { counted = 0, next_check = 0 }, false
	while self:continues(active) do
		local began, via = task.now(), gateway.via(self.services.run, self.facts.cluster)
		if not refused then self:keep_reserve(active, via, tally) end
		local hold = refused and self.backup:running() -- leave the space freed in a full store for the snapshot
		local ok, message, code = active:poll(via, { hold = hold })
		if ok and not active:behind() then self.behind_since = active.waiting_since end
		self.behind_since = self.behind_since or not ok and began or nil
		if code == "conflict" then
			active:flush()
			return self:request_series(active.settings, active.cluster_id, active.series, message)
		end
		if not hold then
			self:note("archiving", message)
			refused = code == "full"
			self.full = refused
		end
		if active.uploads > 0 then self.requests, self.next_request = 0, nil end
		self.wake = task.event()
		local pause = began + math.min(archiver.POLL, active.settings.continuous) - task.now()
		if not ok or hold or not active:behind() then task.within(math.max(0, pause), self.wake.wait, self.wake) end
	end
	active:flush()
end

---@private
function archive:resume(settings, f)
	self.next_open = task.now() + RETRY
	local history, message = self:read(settings)
	local series = history and self:choose(settings, history, f.cluster)
	if not series then
		self.next_open = history and math.min(self.next_request, task.now() + UPKEEP_LIMIT) or self.next_open
		return self:note("archiving", message)
	end
	-- Revoking all leases also causes an election, so this repairs the life before most backups could miss it.
	local via = gateway.via(self.services.run, f.cluster)
	local life = continuity.life(settings.to, via, f.cluster.id, via.wal)
	if life and not series.tip and life ~= series.bases[1].meta.life then -- no chunk would reveal another history
		return self:request_series(settings, series.cluster_id, series.number, "the last may be of an earlier cluster")
	end
	local active <close>, problem, code = archiver.open(settings, series, self.services.run.place,
		self.services.policy.keep.prefix)
	if code == "conflict" then return self:request_series(settings, series.cluster_id, series.number, problem) end
	if not active then return self:note("archiving", problem) end
	self.next_open = nil
	self:follow(active)
end

---Does not wait for a pass to notice the lease or a snapshot, since writes are unprotected meanwhile.
---@private
function archive:serve()
	while self.facts and (self.services.policy.backup or {}).continuous do
		local settings, f = assert(self.services.policy.backup), assert(self.facts)
		local due = task.now() >= (self.next_open or 0) or self.known_backup ~= self.services.coordinator.seat.backup
		if self:coordinates() then
			self.behind_since = self.behind_since or task.now()
			if replay.unreliable(f.me.etcd_version) then
				self:note("archiving", "the snapshots of etcd 3.5.0 to 3.5.2 cannot be replayed safely; upgrade etcd")
			elseif due then
				self:resume(settings, f)
			end
		end
		task.sleep(math.min(archiver.POLL, settings.continuous))
	end
end

---Only a snapshot lets the points after the newest one go, so the last of the older points are left for it.
---@private
function archive:make_room(settings, history, series, cluster)
	if tables.find(cluster.alarms, "alarm", "CORRUPT") then return end
	local unsaved = series.tip and series.tip.last > series.bases[#series.bases].meta.archive.index_limit
	if unsaved and not full_store.has_surplus(settings, history, series.cluster_id) then
		self.backup:request()
	else
		full_store.shorten(settings, history, series.cluster_id, 1)
	end
	self.full = false
end

---@private
function archive:tidy(active, cluster)
	local settings, store, id = active.settings, active.settings.to, active.cluster_id
	local history, unreadable = self:read(settings)
	if not history then return self:note("upkeep", unreadable) end
	local series = self:choose(settings, history, cluster)
	if not series then return end
	if series.number > active.series then self.outdated = { cluster_id = id, series = series.number - 1 } end
	local ok, message, code = upkeep.delete_packed(store, series, self.verified)
	if ok and not self.full then message, code = select(2, upkeep.pack(store, series)) end
	if self.full or code == "full" then self:make_room(settings, history, series, cluster) end
	if code == "parse" then return self:request_series(settings, id, series.number, message) end
	self:note("upkeep", code ~= "missing" and message or nil) -- a backup may have expired the file meanwhile
end

---Returns the age of the oldest write that is not in the store. That is unknown if the member has no quorum: the others
---may be taking writes that its WAL does not show.
---@private
---@return number?
function archive:lag(f)
	local since = self.behind_since or self.active and self.active.waiting_since -- a poll may hang in the store
	if since then return task.now() - since end
	return self.active and f and supervised.healthy(f) and 0 or nil
end

function archive:step(f)
	self.facts, self.seen = f, { facts = f, place = self.services.run.place }
	local settings = self.services.policy.backup
	if settings and settings.continuous then self.archiving:start(self.serve, self) end
	if not settings or not self:coordinates() then
		self.behind_since, self.errors, self.next_open = nil, {}, nil
		return self.tidying:cancel()
	end
	if self.active and not supervised.healthy(f) then self.active:distrust_wal() end
	local overdue = (self:lag(f) or 0) > settings.continuous + self.services.policy.keep.lease
	if overdue or self.errors.archiving then self.services.coordinator:suspect_store() end
	if self.active and (self.full or task.now() >= (self.next_upkeep or 0)) then
		self.next_upkeep = task.now() + math.min(UPKEEP_LIMIT, UPKEEP_INTERVALS * settings.continuous)
		self.tidying:start(self.tidy, self, self.active, f.cluster)
	end
end

function archive:launch()
	self.seen = nil
end

---@private
function archive:may_drain(f)
	local services, id = self.services, f.data_dir.cluster_id
	return id and not services.etcd.child and services.policy.keep.house and not standing.current().read_only
		and not replay.unreliable(f.me.etcd_version)
end

-- Returns whether the other members still have quorum.
local function others_serve(run, f)
	return f.cluster and task.within(QUORUM_TIMEOUT, gateway.call, gateway.via(run, f.cluster), "/kv/range",
		{ key = "AA==", count_only = true })
end

---A drain gives every write the time of the stop, so a serving cluster is left to its coordinator.
---@private
function archive:store_rest(settings, f, place)
	local services, active = self.services, self.active
	local member = {
		cluster_id = f.data_dir.cluster_id, place = place, prefix = services.policy.keep.prefix, stopped_at = task.time(),
		ordered = order_file.binding(services.state_dir.store, f.data_dir) ~= nil,
		suspect = (clusters.divergence({ id = f.data_dir.member_id }, f.probes) or stored_alarms.corrupt(place.database))
			~= nil,
	}
	if not active and not member.ordered and others_serve(services.run, f) then return true end
	self.archiving:cancel() -- it may be waiting for a member that has stopped too
	if active and active:flush() then active:flush() end -- an interrupted upload, and then the marks that followed it
	local history, message = self:read(settings)
	if not history then return nil, message end
	return drain.run(settings, history, member)
end

---(waits) Stores the last writes of the etcd that the supervisor has stopped, or logs why it could not in time.
function archive:drain()
	local settings, seen = self.services.policy.backup, self.seen
	if not settings or not settings.continuous or not seen or not self:may_drain(seen.facts) then return end
	local ok, message = task.within(DRAIN_TIMEOUT, self.store_rest, self, settings, seen.facts, seen.place)
	if not ok then
		log.warn(("cannot complete the WAL archive in %s after stopping etcd: %s. The newest writes may be only in etcd's "
			.. "data"):format(settings.to.what, message))
	end
end

-- The archiver stores what it has marked, and ends.
function archive:stop()
	self.facts, self.behind_since = nil, nil
	self.tidying:cancel()
	if self.wake then self.wake:set() end
end

function archive:reload(previous)
	local old, new = previous.backup, self.services.policy.backup
	self.next_open, self.next_upkeep, self.errors = nil, nil, {}
	if (old and old.to.what) == (new and new.to.what) then return end
	self.archiving:cancel()
	self.tidying:cancel()
	self.outdated, self.next_request, self.verified = nil, nil, {}
end

function archive:report(f)
	local settings = self.services.policy.backup
	local archives = self:coordinates()
	local lag = archives and self:lag(f or self.facts) or nil
	local message = self.errors.archiving or self.archiving.error or self.errors.upkeep or self.tidying.error
		or settings and lag and lag > OVERDUE + settings.continuous
			and ("the WAL archive is %.0f s behind"):format(lag) or nil
	local shortened = settings and self:wanted() and (full_store.shortened(settings) and 1 or 0) or nil
	local advice = message and "fix that, then check the restorable range with `etcd-bootstrap backup --list`"
	if settings and shortened == 1 and not message then
		message = ("%s was full, so the WAL archive covers less than backup.window"):format(settings.to.what)
		advice = "enlarge the store, or lower backup.window or backup.keep; then run `etcd-bootstrap reload`"
	end
	local waiting = archives and not self.active
	return {
		condition = message and "failed" or waiting and "waiting" or "ok", error = message,
		detail = waiting and "waiting for the snapshot that begins the WAL archive" or nil,
		advice = advice, part_of = message and "backup",
		metrics = {
			{ "archive_lag_seconds", "gauge", "Age of the oldest write that is not in the WAL archive; coordinator only.", lag },
			{ "archive_interval_seconds", "gauge", "The policy key backup.continuous.",
				settings and self:wanted() and settings.continuous },
			{ "archive_shortened", "gauge", "1 if a full store has cost the WAL archive points of backup.window.", shortened },
		},
	}
end

return archive
