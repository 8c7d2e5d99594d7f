-- backup.lua - takes scheduled backups and the one before a member removal, and tracks the cluster's newest backup.
-- SPDX-License-Identifier: MIT
local ancestry = require "history.timelines.ancestry"
local choice = require "history.timelines.choice"
local etcd = require "core.etcd"
local log = require "core.log"
local archive = require "history.points.archive"
local backoff = require "util.backoff"
local backups = require "backup.take"
local catalog = require "history.catalog"
local election = require "etcd.election"
local etcdutl = require "restore.etcdutl"
local gateway = require "etcd.gateway"
local job = require "supervisor.job"
local last_backup = require "backup.last"
local origin = require "standing.origin"
local replay_etcd = require "restore.replay_etcd"
local standing = require "standing.standing"
local tables = require "util.tables"
local task = require "util.task"
local worker = require "supervisor.worker"

---@class BackupJob : Job
---@field private seat Seat  holds the newest known backup
---@field private scheduled Worker  like `removal`, outlives a reload, or frequent reloads would never let it finish
---@field private removal Worker
---@field private cache table  see CatalogOptions
---@field private due number?  when to check the schedule again, on the monotonic clock
---@field private listed number?  when the store was last read
---@field private empty boolean?  it then had no good backup of this cluster
---@field private removal_of Id?  the member before whose removal a backup was begun
---@field private failures {total: integer, consecutive: integer, message: string?, at: number?}
---@field private etcdutl_checked string?  for this etcd version
---@field private next_replay_check number?  on the monotonic clock
---@field private versions table<Id, string>  of the members' etcd, as last seen
---@field private saved_versions table<Id, string>  the same when this job began its last backup
---@field private store_error string?
---@field private misdated boolean?  every backup of the cluster is dated in the future
---@field private outdated {cluster_id: string, series: integer}?  the WAL archive needs a later series than this
---@field private requested boolean?  a backup is due whatever the age of the last
---@field private watched_since number?  since when backups are expected, on the monotonic clock
local backup = job.class(function(services)
	return {
		seat = services.coordinator.seat, failures = { total = 0, consecutive = 0 },
		scheduled = worker.new "backup", removal = worker.new "backup before a removal",
		cache = setmetatable({}, { __mode = "k" }), versions = {}, saved_versions = {},
	}
end)
function backup.needs_policy(policy) return policy.backup end

local RETRY = { base = 5, cap = 300, jitter = 0.5 } -- seconds after a failure
local CLOCK_SKEW = 300 -- seconds tolerated between nodes
local LIST_EVERY = 6 -- times keep.interval

---Shares the newest backup with the other nodes through the coordinator key. etcd refuses writes under an alarm.
---@private
function backup:publish(f)
	local seat = self.seat
	if not f.keeps or f.cluster.alarms[1] or not seat.backup or seat.backup == seat.published then return end
	local _, message = election.tell(seat, gateway.via(self.services.run, f.cluster), seat.backup)
	if self.once("publish", message) then
		log.warn(("the backup is saved, but the other nodes could not be told about it through etcd: %s"):format(message))
	end
end

---@private
function backup:fail(message)
	local last = self.failures
	self.failures = { total = last.total + 1, consecutive = last.consecutive + 1, message = message, at = task.time() }
	self.services.history.episodes:add({ alert = "EtcdBackupFails", detail = message }, self.failures.at)
	self.services.coordinator:suspect_store()
	if message ~= last.message then log.warn(message) end
end

---@private
function backup:outdated_series(f)
	return self.outdated and self.outdated.cluster_id == etcd.hex(f.cluster.id) and self.outdated.series or nil
end

---Makes a backup due, unless one has begun a later series of the WAL archive meanwhile.
---@param outdated {cluster_id: string, series: integer}
function backup:replace_series(outdated)
	self.outdated = outdated
	if self.failures.consecutive == 0 then self.due = nil end
end

---Makes an extra backup due; see backup/full_store.lua.
function backup:request()
	self.requested = true
	if self.failures.consecutive == 0 then self.due = nil end
end

---@return boolean
function backup:running()
	return self.scheduled.task ~= nil or self.removal.task ~= nil
end

---Has the schedule checked at once if a member runs another etcd than before.
---@private
function backup:watch_versions(f)
	for _, probe in pairs(f.probes) do
		local id = probe.cluster_id == f.cluster.id and probe.version and probe.member_id
		if id and self.versions[id] ~= probe.version then
			self.versions = tables.copy(self.versions) -- a backup in progress holds the old table
			self.versions[id] = probe.version
			if self.failures.consecutive == 0 then self.due = nil end
		end
	end
end

---Even a patch release may apply an entry differently, so a replay should not have to cross a change of version.
---@private
---@param last Stored?
function backup:version_changed(f, last)
	local recorded = self.services.policy.backup.continuous and last and last.meta and last.meta.version
	for _, member in ipairs(recorded and f.cluster.members or {}) do
		local version = self.versions[member.id]
		if version and version ~= (self.saved_versions[member.id] or recorded) then return true end
	end
	return false
end

---@private
function backup:take(f)
	local services, versions = self.services, self.versions
	local name, result = backups.take(services.policy.backup, gateway.via(services.run, f.cluster), f.cluster,
		{ record = origin.of(services.state_dir.store, f.cluster.id), cache = self.cache,
			outdated = self:outdated_series(f), extra = self.requested })
	self.listed = nil
	if not name then return self:fail(tostring(result)) end
	self.failures, self.saved_versions = { total = self.failures.total, consecutive = 0 }, versions
	self.requested = nil
	election.learn(self.seat, { taken = result.taken, size = result.size, name = name })
	self:publish(f)
	return name
end

---If all nodes were replaced at once, they may have bootstrapped an empty cluster in place of the lost one.
---@private
function backup:warn_of_other_cluster(f, history)
	local id, other = etcd.hex(f.cluster.id), history.backups[#history.backups]
	if not other or ancestry.related(history, id, other.cluster_id) then return end
	for _, former in ipairs(self.services.state_dir.store:journal().clusters) do
		if etcd.hex(former) == other.cluster_id then return end
	end
	if not self.once("other cluster", other.name) then return end
	log.warn(("the backups in %s come from a different cluster, not from the running cluster %s. If data is missing, "
		.. "stop etcd and move the state directory away on all nodes. Then run `etcd-bootstrap restore --aside` "
		.. "with backup %s. That loses every write to the running cluster")
		:format(self.services.policy.backup.to.what, id, other.name))
end

---Reads the store. Returns this cluster's newest good backup and the history.
---@private
function backup:find_newest(f)
	local store, id = self.services.policy.backup.to, etcd.hex(f.cluster.id)
	self.listed = task.now()
	local _ <close> = self.services.coordinator:watch_store()
	local history, message = catalog.read(store,
		{ records = origin.records(self.services.state_dir.store), cache = self.cache })
	self.store_error, self.empty = message, nil
	if message then self.services.coordinator:suspect_store() end
	if self.once("store", message) then log.warn(tostring(message)) end
	if not history then return nil end
	local newest, dated = choice.last_good(history, id), choice.last_good(history, id, task.time() + CLOCK_SKEW)
	self.misdated, self.empty = newest and not dated, not newest and not history.unreadable
	if dated then election.learn(self.seat, { taken = dated.at, name = dated.name }) end
	return newest, history
end

---Takes a backup if the newest one in the store is older than backup.every, plus `delay` to let another node go first.
---@private
function backup:on_schedule(f, delay)
	local options, began, versions = assert(self.services.policy.backup), task.now(), self.versions
	local every = options.every + delay
	self.due = began + math.min(RETRY.cap, every) -- in case a custom store raises an error
	local last, history = self:find_newest(f)
	if history and not last then self:warn_of_other_cluster(f, history) end
	local age = last and task.time() - last.at or every
	-- A backup dated in the future must not postpone the next one until then.
	local outdated, series = self:outdated_series(f), history and archive.current(history, etcd.hex(f.cluster.id))
	local due = age <= -CLOCK_SKEW or age >= every or outdated and (series and series.number or 0) <= outdated
		or self.requested or self:version_changed(f, last)
	local failed = due and not self:take(f)
	self:publish(f)
	if self.services.policy.backup ~= options then return end -- a reload may have changed backup.every
	local requested = self.requested or self:outdated_series(f) ~= outdated or self.versions ~= versions
	if not failed and requested then return end -- meanwhile, so still due
	self.due = failed and task.now() + math.min(every, backoff.delay(self.failures.consecutive, RETRY))
		or began + every - (due and 0 or math.max(0, age))
end

---Repeats the check, because a package upgrade can replace etcd at any time.
---@private
function backup:check_replay(f)
	if task.now() < (self.next_replay_check or 0) then return end
	for _, probe in pairs(f.probes) do
		if probe.downgrading then return end -- the newer etcd may replay what it writes meanwhile
	end
	local warning = replay_etcd.warning(self.services.run, f.cluster.version)
	self.next_replay_check = task.now() + LIST_EVERY * self.services.policy.keep.interval
	if self.once("replay", warning) then log.warn(tostring(warning)) end
end

---Keeps this node's view of the newest backup current, including manual backups, and stores it for `restore latest`.
---@private
function backup:track(f)
	local services, seat, cluster_id = self.services, self.seat, etcd.hex(f.cluster.id)
	local store = services.state_dir.store
	if self.etcdutl_checked ~= (f.me.etcd_version or "") then
		etcdutl.warn(services.policy, f.me.etcd_version)
		self.etcdutl_checked = f.me.etcd_version or "" -- only now, because a change of state cancels the check
	end
	if seat.backup and seat.backup.name and seat.backup.name:match "^%x+" ~= cluster_id then seat.backup = nil end
	local known = last_backup.read(store)
	if known and known.cluster_id == cluster_id then election.learn(seat, known) end
	local informed = seat.holder and not services.coordinator.failed and not f.keeps and not f.cluster.alarms[1]
	local record = origin.find(services.run, f.cluster.id, { save = true })
	if record then origin.publish(services.run, record) end
	local fresh = self.listed and task.now() - self.listed < LIST_EVERY * services.policy.keep.interval
	if informed then self.store_error, self.empty = nil, nil elseif not fresh then self:find_newest(f) end
	local last = seat.backup
	if not last then return end
	store:remember("last_backup", { cluster_id = cluster_id, taken = last.taken, name = last.name, size = last.size })
	self:publish(f)
end

---@private
function backup:wanted(f)
	return self.services.policy.backup and f.cluster and not standing.current().read_only
end

function backup:step(f)
	if not self.services.policy.backup or not f.cluster then return end
	self.watched_since = self:wanted(f) and (self.watched_since or task.now()) or nil
	if self.services.policy.backup.continuous then self:watch_versions(f) end
	local delay = f.keeps and 0 or self.services.coordinator:stand_in_delay(f)
	if delay and self.watched_since and task.now() >= (self.due or 0) then
		self.scheduled:start(self.on_schedule, self, f, delay)
	end
	self:track(f)
	if (self.services.policy.backup or {}).continuous then self:check_replay(f) end
end

---Starts the backup that precedes a member's removal. Returns whether it is still running.
---Another node's member that was scaled away gets none, since quorum may depend on pods that are about to stop.
---@param f Facts
---@param member Id
---@return boolean
function backup:delays_removal(f, member)
	if not self:wanted(f) or not self.services.policy.backup.before_change then return false end
	if tables.contains(f.inventory and f.inventory.scaled_away, member) and member ~= f.data_dir.member_id then
		return false
	end
	if self.removal_of ~= member then
		self.removal_of = member
		log.info(("taking a backup before removing member %s"):format(etcd.hex(member)))
		self.removal:start(function()
			if select(3, task.within(backups.REMOVAL_TIMEOUT, self.take, self, f)) ~= "timeout" then return end
			self:fail(("the backup before a member removal timed out after %d s; removing the member without a new backup")
				:format(backups.REMOVAL_TIMEOUT))
		end)
	end
	return self.removal.task ~= nil
end

---(waits) Takes a backup, if this node has a store that it may write to. Returns why that failed, or nil.
---@param f Facts
---@return string?
function backup:before_repair(f)
	if not self:wanted(f) or self:take(f) then return nil end
	return "a backup must come first, but " .. self.failures.message
end

-- Cancels the backups in progress, which are then due again.
function backup:stop()
	self.scheduled:cancel()
	self.removal:cancel()
	self.due, self.removal_of, self.empty = nil, nil, nil
end

function backup:reload(previous)
	local old, new = previous.backup, self.services.policy.backup
	local moved = (old and old.to.what) ~= (new and new.to.what)
	self.due, self.outdated, self.next_replay_check = nil, nil, nil
	if moved or (old and old.every) ~= (new and new.every) then self.watched_since = nil end
	if moved then self:stop() end
end

---Returns what is wrong with the backups, and what to do.
---@private
function backup:problem()
	local every, failure = self.services.policy.backup.every, self.failures
	local taken = self.seat.backup and self.seat.backup.taken or 0
	local message = failure.at and failure.at > taken and failure.message or self.scheduled.error or self.store_error
	if message then return message, "fix that, then check with `etcd-bootstrap backup`" end
	local age = self.watched_since and math.min(task.time() - taken, task.now() - self.watched_since) or 0
	if age <= 2 * every + RETRY.cap then return nil end
	return "scheduled backups are overdue", ("run `etcd-bootstrap diagnose` on the coordinator (%s), which takes them")
		:format(self.seat.holder or "none is known")
end

---Without quorum or a valid policy no step runs, so the newest backup is known only from the state directory.
---@private
function backup:last_known(f)
	local policy = self.services.policy
	local has_store = policy.backup or policy.last_good and policy.last_good.jobs.backup
	if self.seat.backup or not has_store or not f or not f.data_dir.cluster_id then return self.seat.backup end
	local known = last_backup.read(self.services.state_dir.store)
	if not known or known.taken > task.time() + CLOCK_SKEW then return nil end -- it would hide that backups have stopped
	return known.cluster_id == etcd.hex(f.data_dir.cluster_id) and known or nil
end

---@private
function backup:summary(f, last)
	local policy, listed = self.services.policy, f and f.backups or {}
	local taken = last and last.taken or listed.newest and listed.newest.at
	local none = not policy.backup and not policy.last_good or listed.count == 0 and not listed.unknown
		or self.empty and f and f.cluster
	return "Last backup: " .. (taken and os.date("!%Y-%m-%d %H:%M:%S UTC", taken) or none and "none" or "unknown")
end

function backup:report(f)
	local last, options = self:last_known(f), self.services.policy.backup
	local message, advice
	if options then message, advice = self:problem() end
	return {
		condition = message and "failed" or "ok", error = message, advice = advice, status = last,
		part_of = message and "backup",
		summary = self:summary(f, last),
		metrics = {
			{ "last_backup_timestamp_seconds", "gauge", "Unix time of the cluster's last backup.",
				last and last.taken or self.misdated and 0 },
			{ "last_backup_bytes", "gauge", "Size of the last backup in bytes.", last and last.size },
			{ "backup_failures_total", "counter", "Failed backup attempts on this node.", options and self.failures.total },
		},
	}
end

return backup
