-- The output of `backup --list`.
-- SPDX-License-Identifier: MIT
local backups = require "history.backups"
local catalog = require "history.catalog"
local duration = require "util.duration"
local format_size = require "report.members".size
local forks = require "history.timelines.forks"
local json = require "core.json"
local log = require "core.log"
local moment = require "backup.archive.moment"
local points = require "history.points.points"
local ranges = require "history.points.ranges"
local selection = require "history.points.selection"
local task = require "util.task"
local terminal = require "util.terminal"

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

---@class Listing
---@field [integer] ListedBackup
---@field ranges ListedRange[]

---@class ListedRange
---@field cluster_id string
---@field timeline string
---@field from RangeEnd
---@field to RangeEnd
---@field uncertain_from integer?  times from this one on may be wrong

local function listed_ranges(store, history)
	local list = {}
	for i, range in ipairs(ranges.list(history)) do
		range.to.time = moment.end_of(store, range)
		local uncertain = range.undated and range.from.time or range.uncertain
		list[i] = { cluster_id = range.cluster_id, timeline = range.timeline, from = range.from, to = range.to,
			uncertain_from = uncertain and uncertain <= range.to.time and math.max(uncertain, range.from.time) or nil }
	end
	return list
end

---(waits) Returns the complete backups, oldest first.
---@param store BackupStore
---@return Listing?, string?, Code?
function listing.entries(store)
	local history, message, code = catalog.read(store)
	if not history then return nil, message, code end
	local entries, families = { ranges = listed_ranges(store, history) }, {}
	for i, backup in ipairs(backups.complete(history.backups)) do
		local cluster = history.clusters[backup.cluster_id]
		if not backup.meta then log.warn(backup.problem) end
		entries[i] = {
			name = backup.name .. ".db", age = math.max(0, math.floor(task.time() - backup.at)), taken = backup.at,
			size = backup.meta and backup.meta.size or json.null, revision = backup.revision, cluster_id = backup.cluster_id,
			timeline = backup.timeline, parent = cluster.record and cluster.record.parent or json.null,
			corrupt = backup.corrupt == true,
		}
		local heads = not families[cluster.family] and forks.heads(history, cluster.id) or {}
		if heads[2] then log.warn(selection.fork(store, heads)) end
		families[cluster.family] = true
	end
	return entries
end

---@param entries Listing
---@return string
function listing.text(entries)
	local rows = { { "NAME", "AGE", "SIZE", "REVISION", "CLUSTER", "TIMELINE" } }
	for i, entry in ipairs(entries) do
		local size = entry.size == json.null and "unknown" or format_size(entry.size)
		local timeline = entry.timeline .. (entry.parent ~= json.null and (" (from %s)"):format(entry.parent) or "")
			.. (entry.corrupt and ", CORRUPT" or "")
		rows[i + 1] = { entry.name, duration.format(entry.age), size, tostring(entry.revision), entry.cluster_id, timeline }
	end
	local lines = terminal.columns(rows, terminal.painter())
	for i, range in ipairs(entries.ranges or {}) do
		local from, to = range.from, range.to
		table.insert(lines, ("%sRestorable in timeline %s: %s to %s, revisions %d to %d, indexes %d to %d"):format(
			i == 1 and "\n" or "", range.timeline, points.time(from.time), points.time(to.time), from.revision, to.revision,
			from.index, to.index))
		if range.uncertain_from then
			table.insert(lines, ("  A clock may have been wrong from %s on; restore to a revision or an index instead")
				:format(points.time(range.uncertain_from)))
		end
	end
	return table.concat(lines, "\n")
end

---@param entries Listing
---@return string
function listing.json(entries)
	local restorable = entries.ranges and entries.ranges[1] and entries.ranges
	return json.encode { backups = json.list(table.move(entries, 1, #entries, 1, {})), restorable = restorable }
end

return listing
