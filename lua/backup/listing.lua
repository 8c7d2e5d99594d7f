-- The output of `backup --list`.
-- SPDX-License-Identifier: MIT
local backups = require "cluster.backups"
local catalog = require "cluster.timeline.catalog"
local duration = require "util.duration"
local format_size = require "cluster.report.members".size
local json = require "core.json"
local log = require "core.log"
local selection = require "backup.selection"
local task = require "util.task"
local terminal = require "util.terminal"
local timelines = require "cluster.timeline.timelines"

local listing = {}

---@class ListedBackup
---@field name string
---@field age integer  seconds
---@field taken integer  Unix time
---@field size any  bytes in the store; json.null if the metadata is unreadable
---@field revision integer
---@field cluster_id string
---@field timeline string
---@field parent any  the cluster that its cluster was restored or recovered from, or json.null
---@field corrupt boolean  it is known to contain a CORRUPT alarm

---(waits) Returns the complete backups, oldest first.
---@param store BackupStore
---@return ListedBackup[]?, string?, Code?
function listing.entries(store)
	local history, message, code = catalog.read(store)
	if not history then return nil, message, code end
	local entries, families = {}, {}
	for i, backup in ipairs(backups.complete(history.backups)) do
		local cluster = history.clusters[backup.cluster_id]
		if not backup.meta then log.warn(backup.problem) end
		entries[i] = {
			name = backup.name .. ".db", age = math.max(0, math.floor(task.time() - backup.at)), taken = backup.at,
			size = backup.meta and backup.meta.size or json.null, revision = backup.revision, cluster_id = backup.cluster_id,
			timeline = backup.timeline, parent = cluster.record and cluster.record.parent or json.null,
			corrupt = backup.corrupt == true,
		}
		local heads = not families[cluster.family] and timelines.heads(history, cluster.id) or {}
		if heads[2] then log.warn(selection.fork(store, heads)) end
		families[cluster.family] = true
	end
	return entries
end

---@param entries ListedBackup[]
---@return string
function listing.text(entries)
	local rows = { { "NAME", "AGE", "SIZE", "REVISION", "CLUSTER", "TIMELINE" } }
	for i, entry in ipairs(entries) do
		local size = entry.size == json.null and "unknown" or format_size(entry.size)
		local timeline = entry.timeline .. (entry.parent ~= json.null and (" (from %s)"):format(entry.parent) or "")
			.. (entry.corrupt and ", CORRUPT" or "")
		rows[i + 1] = { entry.name, duration.format(entry.age), size, tostring(entry.revision), entry.cluster_id, timeline }
	end
	return table.concat(terminal.columns(rows, terminal.painter()), "\n")
end

---@param entries ListedBackup[]
---@return string
function listing.json(entries)
	return json.encode { backups = json.list(entries) }
end

return listing
