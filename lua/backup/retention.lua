-- Deletes the backups that `backup.keep` no longer covers.
-- SPDX-License-Identifier: MIT
local log = require "core.log"
local metadata = require "backup.metadata"

local retention = {}

local PERIODS = { hourly = "!%Y%m%d%H", daily = "!%Y%m%d", weekly = "!%G%V" }
local ABANDONED_AFTER = 3600 -- seconds until an incomplete backup is no longer taken for one in progress

---@alias BackupKeep integer|{hourly: integer?, daily: integer?, weekly: integer?}

-- Keeps the newest backup of each of the last `count` periods that have one, so an outage expires nothing.
-- Without a period, every backup counts.
local function keep_newest(kept, list, count, period)
	local previous
	for i = #list, 1, -1 do
		local key = period and os.date(period, math.floor(list[i].at)) or i
		if count > 0 and list[i].whole and key ~= previous then
			kept[list[i].name], previous, count = true, key, count - 1
		end
	end
end

---Returns the backups to delete.
---@param list Stored[]  of one cluster, oldest first, ending in the one just taken
---@param keep BackupKeep
---@param protected string[]  names that are never deleted
---@return Stored[]
function retention.expired(list, keep, protected)
	local kept, expired = {}, {}
	for _, name in ipairs(protected) do kept[name] = true end
	if type(keep) == "table" then
		for tier, count in pairs(keep) do keep_newest(kept, list, count, PERIODS[tier]) end
	else
		keep_newest(kept, list, keep)
	end
	for _, backup in ipairs(list) do
		local in_progress = not backup.whole and backup.at > list[#list].at - ABANDONED_AFTER
		if not kept[backup.name] and not in_progress then expired[#expired + 1] = backup end
	end
	return expired
end

-- The metadata goes first, so that a half-deleted backup is never listed as complete.
local function delete(store, backup)
	if backup.json then
		local meta, message, code = metadata.read(store, backup)
		if meta == nil and code ~= "missing" then return nil, message, code end
		local ok
		ok, message, code = store.remove(backup.name .. ".json")
		if not ok then return nil, message, code end
	end
	if not backup.db then return true end
	return store.remove(backup.name .. ".db")
end

---(waits) Deletes backups, except those whose metadata is unreadable or in a newer format. Failures are logged.
---@param store BackupStore
---@param expired Stored[]
function retention.prune(store, expired)
	local failure
	for _, backup in ipairs(expired) do
		local ok, message, code = delete(store, backup)
		if ok then log.info(("deleted backup %s: expired under the policy key backup.keep"):format(backup.name)) end
		failure = not ok and message or failure
		if code == "timeout" then break end
	end
	if failure then
		log.warn(("cannot delete expired backups from %s (retried after each backup): %s"):format(store.what, failure))
	end
end

return retention
