-- schedule.lua - decides when the supervisor takes a backup.
-- SPDX-License-Identifier: MIT
local etcd = require "core.etcd"
local log = require "core.log"
local backup = require "backup.take"
local backups = require "cluster.backups"
local gateway = require "etcd.gateway"
local lease = require "etcd.lease"
local task = require "util.task"

local schedule = {}

local RETRY = 300 -- seconds after which one that failed is tried again, at most
local SKEW = 300 -- seconds by which the clocks of two machines may differ
local PATIENCE = 600 -- seconds that the removal of a member waits for the backup before it

-- (waits) Every machine shows when the last backup was taken.
local function tell(kept, f, last)
	local _, why = lease.tell(kept.seat, gateway.via(kept.run, f.cluster), last)
	if kept.run.once("told", why) then log.warn("the other machines do not know of the last backup: " .. why) end
end

-- (waits) A failure is told and counted, and stops nothing.
local function take(kept, f)
	local name, made = backup.take(kept.policy.backup, gateway.via(kept.run, f.cluster), f.cluster)
	if name then
		tell(kept, f, { taken = made.taken, size = made.size })
	else
		kept.counts.backup_failures = (kept.counts.backup_failures or 0) + 1
	end
	if kept.run.once("backup", not name and made or nil) then log.warn(made) end
	return name
end

-- Where all machines are replaced at once, they may found an empty cluster in the place of the one that was lost.
local function doubt(kept, f, other)
	for _, id in ipairs(kept.run.memory.journal.clusters) do
		if etcd.hex(id) == other.cluster_id then return end
	end
	if not kept.run.once("another's", other.name) then return end
	log.warn(("%s has no backup of cluster %s yet, and %s of another one: if that one was lost, and this one founded in "
		.. "its place, stop etcd on all machines and restore that backup"):format(kept.policy.backup.to.what,
		etcd.hex(f.cluster.id), other.name))
end

-- (waits) The newest of this cluster that is whole -> Stored?
local function newest(kept, f)
	local list, why = backups.list(kept.policy.backup.to)
	if kept.run.once("backups", why) then log.warn(why) end
	local other
	for i = #(list or {}), 1, -1 do
		if list[i].whole and list[i].cluster_id == etcd.hex(f.cluster.id) then return list[i] end
		other = other or list[i].whole and list[i] or nil
	end
	if other then doubt(kept, f, other) end
end

-- (waits) Takes a backup when the last one, whoever has taken it, is old enough.
---@param kept Kept
---@param f Facts
function schedule.on_schedule(kept, f)
	local set = kept.policy.backup
	if not set or task.now() < (kept.backup_due or 0) then return end
	kept.backup_due = task.now() + math.min(RETRY, set.every)
	local last = newest(kept, f)
	local age = last and task.time() - last.at or set.every
	-- One from the future was taken by a clock that was ahead, and would have the next wait for that time.
	if age > -SKEW and age < set.every then
		kept.backup_due = task.now() + set.every - math.max(0, age)
		if not kept.seat.backup or kept.seat.backup.taken ~= last.at then tell(kept, f, { taken = last.at }) end
	elseif take(kept, f) then
		kept.backup_due = task.now() + set.every
	end
end

-- (waits) Takes the backup for which the removal of a member waits.
---@param kept Kept
---@param f Facts
function schedule.before_removal(kept, f)
	local _, why, code = task.within(PATIENCE, take, kept, f)
	if code == "timeout" then log.warn(("the backup before a removal takes too long, and is given up: %s"):format(why)) end
end

return schedule
