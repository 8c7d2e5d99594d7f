-- Makes room in a store that is full, by giving up the oldest backup, and the oldest points of the WAL archive.
--
-- Invariant: the newest restorable point never moves back, and the snapshots that `backup.keep` covers stay, except the
-- one that the next would displace. So only what precedes the newest snapshot can give way, and extra snapshots see to
-- it that this is enough for the next one.
-- SPDX-License-Identifier: MIT
local backup_order = require "history.timelines.backup_order"
local choice = require "history.timelines.choice"
local log = require "core.log"
local private = require "util.private"
local retention = require "backup.retention"
local stream = require "util.stream"
local tables = require "util.tables"
local task = require "util.task"

local full_store = {}

local state_of = private() -- what this process has archived and verified in a store, and when it last shortened that

local RESERVE = 2 -- times the database
local SMALLEST_DATABASE = 128 << 10 -- bytes; a smaller one counts as this

-- (waits) Returns the newest backup of a cluster, up to `last`, that matches its SHA-256. Returns false if none does,
-- and nil if that is unknown.
---@return Stored|false|nil
local function last_intact(store, history, last)
	local list, reached = history.clusters[last.cluster_id].backups, false
	for i = #list, 1, -1 do
		local backup = list[i]
		reached = reached or backup == last
		if reached and backup_order.is_good(backup) then
			local stored <close> = stream.from(store.get(backup.name .. ".db")):add "sha256"
			local ok, message = stored:drain()
			if not ok then
				log.warn(("cannot make room in %s, because backup %s cannot be verified: %s. If this persists, enlarge the "
					.. "store or move that backup out of it"):format(store.what, backup.name, message))
				return nil
			end
			if assert(stored:totals "sha256").sha256 == backup.meta.sha256 then return backup end
		end
	end
	return false
end

-- A restored cluster needs room for its first snapshot.
---@return RetentionPlan?
local function plan_for_first(settings, history, cluster_id, count)
	local cluster = history.clusters[cluster_id]
	local record = cluster and cluster.record or {}
	local newest = record.parent and not cluster.spared[record.parent] and choice.last_good(history, record.parent)
	if not newest then return nil end
	return { backups = {}, files = retention.plan(history, newest, settings, { shorten = count }).files }
end

-- (waits) Until a cluster has an intact snapshot, the point that it was restored from is its backup. Returns those of
-- the files that this point does not need.
---@return ArchiveFile[]
local function without_origin(store, history, cluster_id, files)
	local record = history.clusters[cluster_id].record or {}
	if not record.parent then return files end
	local recovered = record.kind == "recovery" and choice.last_good(history, record.parent)
	local source = recovered or tables.find(history.backups, "name", record.source)
	local base = source and last_intact(store, history, source)
	if base == false then base = source end
	if recovered and base == recovered then return files end
	local position = base and base.meta and base.meta.archive or { series = 0 }
	return tables.filter(files, function(file)
		return file.cluster_id ~= record.parent or file.series < position.series
			or file.series == position.series and file.last <= position.index
	end)
end

-- Returns a plan that relies on the newest backup, or one that deletes that backup if it is damaged, or nil if that is
-- unknown. An older backup has to be intact, or the fault may lie in how the store is read.
---@return RetentionPlan?, boolean? intact  the newest backup is
local function verified(store, history, newest, plan)
	local intact = last_intact(store, history, newest)
	if intact == nil then return nil end
	if not intact or intact == newest then return plan, intact == newest end
	log.warn(("backup %s does not match its SHA-256, so it is deleted instead of older data"):format(newest.name))
	return { backups = { newest }, files = {} }
end

---(waits) Prunes before a backup instead of after it. Returns whether that has deleted something.
---@param settings BackupSettings
---@param history History
---@param newest Stored  the newest good backup, by its metadata; it goes instead of the others if it is damaged
---@param displace boolean?  see retention.plan
---@return boolean
function full_store.prune(settings, history, newest, displace)
	local plan = retention.plan(history, newest, settings, { displace = displace })
	local safe = not tables.find(plan.backups, "whole", true) and plan or verified(settings.to, history, newest, plan)
	return safe ~= nil and retention.apply(settings.to, safe)
end

---(waits) Deletes the oldest points, but none after the newest snapshot; or that snapshot, if it is damaged. Returns
---whether it has deleted something.
---@param settings BackupSettings
---@param history History
---@param cluster_id string
---@param count integer  see window.plan
---@return boolean
function full_store.shorten(settings, history, cluster_id, count)
	local newest, state = choice.last_good(history, cluster_id), state_of(settings.to)
	local plan = newest and retention.plan(history, newest, settings, { shorten = count })
		or plan_for_first(settings, history, cluster_id, count)
	if not plan or not plan.files[1] then return false end
	if newest and newest.name ~= state.verified then
		local instead, intact = verified(settings.to, history, newest, plan)
		if instead ~= plan then return instead ~= nil and retention.apply(settings.to, instead) end
		state.verified, state.intact = newest.name, intact
	end
	if not newest or not state.intact then plan.files = without_origin(settings.to, history, cluster_id, plan.files) end
	if not plan.files[1] or not retention.apply(settings.to, plan) then return false end
	state.shortened, state.reserve = task.now(), nil
	log.warn(("%s is full, so the oldest points were deleted from the WAL archive before the end of backup.window; "
		.. "enlarge the store, or lower backup.window or backup.keep"):format(settings.to.what))
	return true
end

---Returns whether more could give way after the oldest points.
---@param settings BackupSettings
---@param history History
---@param cluster_id string
---@return boolean
function full_store.has_surplus(settings, history, cluster_id)
	local newest = choice.last_good(history, cluster_id)
	local function freed(count) return #retention.plan(history, assert(newest), settings, { shorten = count }).files end
	return newest ~= nil and freed(#history.backups + 1) > freed(1)
end

---Counts what was archived. A listing has no sizes, so the uploads of other processes are unknown.
---@param settings BackupSettings
---@param snapshot string?  the name of the newest
---@param bytes integer  of entries, uncompressed like the database
function full_store.count(settings, snapshot, bytes)
	local state, now = state_of(settings.to), task.now()
	if snapshot ~= state.snapshot then
		local reserve = { { bytes = state.unsaved or 0, expires = now + settings.window } }
		for _, part in ipairs(state.reserve or {}) do reserve[#reserve + 1] = part.expires > now and part or nil end
		state.snapshot, state.unsaved, state.reserve = snapshot, 0, reserve
	end
	state.unsaved = (state.unsaved or 0) + bytes
end

---Returns whether the writes since the newest snapshot outweigh the database, while too little precedes that snapshot.
---@param settings BackupSettings
---@param database_size integer  bytes
---@return boolean
function full_store.needs_snapshot(settings, database_size)
	local state, size, reserve = state_of(settings.to), math.max(database_size, SMALLEST_DATABASE), 0
	for _, part in ipairs(state.reserve or {}) do reserve = reserve + part.bytes end
	return (state.unsaved or 0) > size and reserve < RESERVE * size
end

---Returns whether this process has shortened the archive in a store within the window.
---@param settings BackupSettings
---@return boolean
function full_store.shortened(settings)
	local time = state_of(settings.to).shortened
	return time ~= nil and task.now() - time < settings.window
end

return full_store
