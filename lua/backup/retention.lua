-- Plans what to delete from the store, and deletes it: whatever neither `backup.keep` nor `backup.window` needs.
--
-- Invariant: the last good backup of each timeline stays, and so does every backup of another cluster ID.
-- SPDX-License-Identifier: MIT
local choice = require "history.timelines.choice"
local log = require "core.log"
local tables = require "util.tables"
local upkeep = require "backup.archive.upkeep"
local window = require "backup.archive.window"

local retention = {}

local PERIODS = { hourly = "!%Y%m%d%H", daily = "!%Y%m%d", weekly = "!%G%V" }
local ABANDONED_AFTER = 3600 -- seconds until an incomplete backup is no longer taken for one in progress

---@alias BackupKeep integer|{hourly: integer?, daily: integer?, weekly: integer?}

-- Keeps the newest backup of each of the last `count` periods that have one, so an outage expires nothing.
-- Without a period, every backup counts, except the extra ones of full_store.lua.
local function keep_newest(kept, list, count, period)
	local previous
	for i = #list, 1, -1 do
		local key = period and os.date(period, math.floor(list[i].at)) or i
		local counts = list[i].whole and not list[i].corrupt and not (list[i].meta or {}).extra
		if count > 0 and counts and key ~= previous then
			kept[list[i].name], previous, count = true, key, count - 1
		end
	end
end

---@class RetentionPlan
---@field backups Stored[]  to delete
---@field files ArchiveFile[]  to delete, oldest first

-- Returns the names of the backups that `backup.keep` covers, and of those that always stay.
local function covered(history, current, keep)
	local kept = { [current.name] = true }
	local list = tables.filter(history.clusters[current.cluster_id].backups, function(backup) return backup ~= current end)
	table.insert(list, current)
	for _, name in ipairs(choice.ends(history, current)) do kept[name] = true end
	if type(keep) == "table" then
		for tier, count in pairs(keep) do keep_newest(kept, list, count, PERIODS[tier]) end
	else
		keep_newest(kept, list, keep)
	end
	return kept
end

local function one_fewer(keep)
	if type(keep) ~= "table" then return keep - 1 end
	local fewer = {}
	for _, tier in ipairs { "hourly", "daily", "weekly" } do
		if (keep[tier] or 0) > 0 then fewer[tier] = keep[tier] - (next(fewer) and 0 or 1) end
	end
	return fewer
end

---Returns what to delete. Pure.
---@param history History
---@param current Stored  the newest good backup of the running cluster
---@param settings BackupSettings
---@param options {displace: boolean?, shorten: integer?}?  for a full store. displace: the backup that the next one
---would displace goes too. shorten: see window.plan
---@return RetentionPlan
function retention.plan(history, current, settings, options)
	options = options or {}
	local kept = covered(history, current, options.displace and one_fewer(settings.keep) or settings.keep)
	local needed, files = window.plan(history, current.cluster_id, settings, kept, options.shorten)
	local expired = {}
	for _, backup in ipairs(history.stored) do
		local in_progress = not backup.whole and backup.at > history.now - ABANDONED_AFTER
		local deletable = backup.cluster_id == current.cluster_id and not backup.opaque and not in_progress
		if deletable and not kept[backup.name] and not needed[backup.name] then table.insert(expired, backup) end
	end
	return { backups = expired, files = files }
end

-- The metadata goes first, so that a half-deleted backup is never listed as complete.
local function delete(store, backup)
	for _, kind in ipairs { "json", "db", "corrupt" } do
		if backup[kind] then
			local ok, message, code = store.remove(backup.name .. "." .. kind)
			if not ok then return nil, message, code end
		end
	end
	return true
end

local function delete_backups(store, expired)
	local failure, deleted
	for _, backup in ipairs(expired) do
		local ok, message, code = delete(store, backup)
		if ok then log.info(("deleted backup %s: expired under the policy key backup.keep"):format(backup.name)) end
		failure, deleted = not ok and message or failure, deleted or ok
		if code == "timeout" then break end
	end
	if failure then
		log.warn(("cannot delete expired backups from %s (retried after each backup): %s"):format(store.what, failure))
	end
	return deleted == true
end

---(waits) Carries out a plan. Failures are logged.
---@param store BackupStore
---@param plan RetentionPlan
---@return boolean deleted  something
function retention.apply(store, plan)
	local deleted = delete_backups(store, plan.backups)
	local ok, message = upkeep.delete(store, plan.files)
	if not ok then log.warn(("cannot shorten the WAL archive (retried after each backup): %s"):format(message)) end
	return deleted or ok == true and plan.files[1] ~= nil
end

return retention
