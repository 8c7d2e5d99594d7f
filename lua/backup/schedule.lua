-- schedule.lua - decides when the supervisor takes a backup, and tracks the newest one.
-- SPDX-License-Identifier: MIT
local etcd = require "core.etcd"
local log = require "core.log"
local backup = require "backup.take"
local backups = require "cluster.backups"
local etcdutl = require "backup.etcdutl"
local gateway = require "etcd.gateway"
local last_backup = require "backup.last"
local lease = require "etcd.lease"
local lineage = require "backup.lineage"
local task = require "util.task"

local schedule = {}

local RETRY = 300 -- the longest wait after a failure, in seconds
local CLOCK_SKEW = 300 -- seconds tolerated between nodes
local REMOVAL_TIMEOUT = 600 -- seconds that a member removal waits for its backup
local LIST_EVERY = 6 -- times keep.interval

-- Shares the newest backup with the other nodes through the coordinator key. etcd refuses writes under an alarm.
local function publish(node, f)
	local seat = node.seat
	if not f.keeps or f.cluster.alarms[1] or not seat.backup or seat.backup == seat.published then return end
	local _, message = lease.tell(seat, gateway.via(node.run, f.cluster), seat.backup)
	if node.run.once("told", message) then
		log.warn(("the backup is saved, but the other nodes could not be told about it through etcd: %s")
			:format(message))
	end
end

local function count_failure(node)
	node.counts.backup_failures = (node.counts.backup_failures or 0) + 1
end

local function take(node, f)
	local origin = lineage.origin(node.store, f.cluster.id)
	local name, result = backup.take(node.policy.backup, gateway.via(node.run, f.cluster), f.cluster, origin)
	if name then
		lease.learn(node.seat, { taken = result.taken, size = result.size, name = name })
		publish(node, f)
	else
		count_failure(node)
	end
	if node.run.once("backup", not name and result or nil) then log.warn(tostring(result)) end
	return name
end

-- If all nodes were replaced at once, they may have bootstrapped an empty cluster in place of the lost one.
local function warn_of_other_cluster(node, f, other)
	for _, id in ipairs(node.run.memory.journal.clusters) do
		if etcd.hex(id) == other.cluster_id then return end
	end
	if not node.run.once("other cluster", other.name) then return end
	log.warn(("the backups in %s come from a different cluster, not from the running cluster %s. If data is missing, "
		.. "stop etcd and move the state directory away on all nodes. Then run `etcd-bootstrap restore --aside` "
		.. "with backup %s"):format(
		node.policy.backup.to.what, etcd.hex(f.cluster.id), other.name))
end

-- Lists the store. Returns the newest complete backup of this cluster, or nil and the newest of any other.
local function find_newest(node, f)
	node.backups_listed = task.now()
	local list, message = backups.list(node.policy.backup.to)
	if node.run.once("backups", message) then log.warn(tostring(message)) end
	if not list then return nil end
	local other
	for i = #list, 1, -1 do
		local entry = list[i]
		if entry.whole and entry.cluster_id == etcd.hex(f.cluster.id) then
			lease.learn(node.seat, { taken = entry.at, name = entry.name })
			return entry
		end
		other = other or entry.whole and entry or nil
	end
	return nil, other
end

---Takes a backup if the newest one in the store is older than backup.every.
---@param node Kept
---@param f Facts
---@param delay number?  extra seconds, to let another node go first
function schedule.on_schedule(node, f, delay)
	local options, began = node.policy.backup, task.now()
	if not options or began < (node.backup_due or 0) then return end
	local every = options.every + (delay or 0)
	node.backup_due = began + math.min(RETRY, every)
	local last, other = find_newest(node, f)
	if other and not lineage.origin(node.store, f.cluster.id) then warn_of_other_cluster(node, f, other) end
	local age = last and task.time() - last.at or every
	-- A backup dated in the future must not postpone the next one until then.
	if age <= -CLOCK_SKEW or age >= every then
		if not take(node, f) then return end
		age = 0
	end
	publish(node, f)
	-- A reload in the meantime may have changed backup.every.
	if node.policy.backup == options then node.backup_due = began + every - math.max(0, age) end
end

local etcdutl_checked = {} -- by etcd version

local function check_etcdutl(policy, version)
	if etcdutl_checked[version or ""] then return end
	etcdutl.warn(policy, version)
	etcdutl_checked[version or ""] = true -- only now, because a state change cancels this job
end

---Keeps this node's view of the newest backup current, including manual backups, and stores it for `restore latest`.
---@param node Kept
---@param f Facts
function schedule.track(node, f)
	if not node.policy.backup or not f.cluster then return end
	check_etcdutl(node.policy, f.me.etcd_version)
	local seat, cluster_id = node.seat, etcd.hex(f.cluster.id)
	if seat.backup and seat.backup.name and seat.backup.name:match "^%x+" ~= cluster_id then seat.backup = nil end
	local known = last_backup.read(node.store)
	if known and known.cluster_id == cluster_id then lease.learn(seat, known) end
	local informed = seat.holder and not seat.failed and not f.keeps and not f.cluster.alarms[1] -- by the coordinator
	local fresh = node.backups_listed and task.now() - node.backups_listed < LIST_EVERY * node.policy.keep.interval
	if not informed and not fresh then find_newest(node, f) end
	local last = seat.backup
	if not last then return end
	node.store:remember("last_backup", { cluster_id = cluster_id, taken = last.taken, name = last.name, size = last.size })
	publish(node, f)
end

---Takes the backup that precedes a member removal.
---@param node Kept
---@param f Facts
function schedule.before_removal(node, f)
	local _, _, code = task.within(REMOVAL_TIMEOUT, take, node, f)
	if code ~= "timeout" then return end
	count_failure(node)
	log.warn(("the backup before a member removal timed out after %d s; removing the member without "
		.. "a new backup"):format(REMOVAL_TIMEOUT))
end

return schedule
