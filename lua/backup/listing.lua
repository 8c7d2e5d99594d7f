-- The output of `backup --list`.
-- SPDX-License-Identifier: MIT
local backups = require "cluster.backups"
local duration = require "util.duration"
local format_size = require "cluster.report.members".size
local json = require "core.json"
local log = require "core.log"
local metadata = require "backup.metadata"
local task = require "util.task"
local terminal = require "util.terminal"

local listing = {}

local CONCURRENCY = 8

---@class ListedBackup
---@field name string
---@field age integer  seconds
---@field taken integer  Unix time
---@field size any  bytes in the store; json.null if the metadata is unreadable
---@field revision integer
---@field cluster_id string

---(waits) Returns the complete backups, oldest first.
---@param store BackupStore
---@return ListedBackup[]?, string?, Code?
function listing.entries(store)
	local list, message, code = backups.list(store)
	if not list then return nil, message, code end
	return task.map(backups.complete(list), function(backup)
		local meta, problem = metadata.read(store, backup)
		if not meta then log.warn(problem) end
		return {
			name = backup.name .. ".db", age = math.max(0, math.floor(task.time() - backup.at)), taken = backup.at,
			size = meta and meta.size or json.null, revision = backup.revision, cluster_id = backup.cluster_id,
		}
	end, CONCURRENCY)
end

---@param entries ListedBackup[]
---@return string
function listing.text(entries)
	local rows = { { "NAME", "AGE", "SIZE", "REVISION", "CLUSTER" } }
	for i, entry in ipairs(entries) do
		local size = entry.size == json.null and "unknown" or format_size(entry.size)
		rows[i + 1] = { entry.name, duration.format(entry.age), size, tostring(entry.revision), entry.cluster_id }
	end
	return table.concat(terminal.columns(rows, terminal.painter()), "\n")
end

---@param entries ListedBackup[]
---@return string
function listing.json(entries)
	return json.encode { backups = json.list(entries) }
end

return listing
