-- Backup names, and the list of backups in a store. A backup is NAME.db and NAME.json; NAME is CLUSTER-REVISION-TIME.
-- NAME.corrupt marks one that turned out to contain a CORRUPT alarm.
-- SPDX-License-Identifier: MIT
local date = require "util.date"
local tables = require "util.tables"
local task = require "util.task"

local backups = {}

local FILE = "^((%x+)%-(" .. ("%d"):rep(20) .. ")%-(%d%d%d%d)(%d%d)(%d%d)T(%d%d)(%d%d)(%d%d)Z)%.(%l+)$"

-- How the OS and object stores report a lack of space. An error also holds a path, so no single word will do.
local FULL = { "no space left", "disk quota exceeded", "quotaexceeded", "storagefull", "insufficient storage" }

---Passes on the results of a store's `put` or `remove`, and adds the code "full" if it failed for lack of space. Stores
---have no such code: any of them, a user's included, only quotes its OS or service.
---@return true?, string?, Code?, "full"?
function backups.classify(ok, message, code)
	for _, text in ipairs(not ok and FULL or {}) do
		-- external text: a store's OS or service
		if tostring(message):lower():find(text, 1, true) then return nil, message, code, "full" end
	end
	return ok, message, code
end

---@param meta {cluster_id: string, revision: integer, taken: integer}
---@return string
function backups.name(meta)
	return ("%s-%020d-%s"):format(meta.cluster_id, meta.revision, os.date("!%Y%m%dT%H%M%SZ", meta.taken))
end

---Parses a file name. Returns nil if the file is not part of a backup.
---@param file string
---@return Stored?, "db"|"json"|"corrupt"|nil
function backups.parse(file)
	local name, cluster_id, digits, year, month, day, hour, minute, second, kind = file:match(FILE)
	if kind ~= "db" and kind ~= "json" and kind ~= "corrupt" or #cluster_id > 16 then return nil end
	local at = date.parse(("%s-%s-%sT%s:%s:%sZ"):format(year, month, day, hour, minute, second))
	local revision = math.tointeger(tonumber(digits))
	if not at or not revision then return nil end
	return { name = name, cluster_id = cluster_id, revision = revision, at = at, whole = false }, kind
end

---Orders backups by date, and by revision within one second. For their real order, see timelines/backup_order.lua.
---@param a {at: number, name: string}
---@param b {at: number, name: string}
---@return boolean
function backups.older(a, b)
	if a.at ~= b.at then return a.at < b.at end
	local first, second = a.name:match "%-%d+" or "", b.name:match "%-%d+" or ""
	if first ~= second then return first < second end
	return a.name < b.name
end

---@class StoreListing
---@field [integer] Stored
---@field others string[]  the names of all other files

---(waits) Lists a store by date, including incomplete backups. A store that does not exist yet is empty.
---@param store BackupStore
---@return StoreListing?, string?, Code?
function backups.list(store)
	local files, message, code = store.list()
	if not files then return nil, ("the backups in %s cannot be listed: %s"):format(store.what, message), code end
	local list, by_name = { others = {} }, {}
	for _, file in ipairs(files) do
		local parsed, kind = backups.parse(file)
		if parsed and kind then
			if not by_name[parsed.name] then by_name[parsed.name], list[#list + 1] = parsed, parsed end
			local backup = by_name[parsed.name]
			backup[kind] = true
			backup.whole = backup.db and backup.json or false
		else
			table.insert(list.others, file)
		end
	end
	table.sort(list, backups.older)
	return list
end

---(waits) Returns whether a store has a backup of a cluster, or nil and why that is unknown.
---@param store BackupStore
---@param cluster_id string  hexadecimal
---@param timeout number  seconds
---@return boolean?, string?
function backups.has_cluster(store, cluster_id, timeout)
	local list, message = task.within(timeout, backups.list, store)
	if list then return tables.find(list, "cluster_id", cluster_id) ~= nil end
	if message:find(store.what, 1, true) then return nil, message end
	return nil, ("cannot list the backups in %s: %s"):format(store.what, message)
end

---Returns the backups that have both files.
---@param list Stored[]
---@return Stored[]
function backups.complete(list)
	return tables.filter(list, function(backup) return backup.whole end)
end

return backups
