-- Predicts how far back a policy lets a restore go, by applying its retention to a sample history. Pure.
-- SPDX-License-Identifier: MIT
local archive = require "history.points.archive"
local backups = require "history.backups"
local ranges = require "history.points.ranges"
local retention = require "backup.retention"
local tables = require "util.tables"
local timeline_records = require "history.timelines.timeline_records"

local coverage = {}

local CLUSTER, START = "1", 1700000000
local SNAPSHOTS = 24 -- per window at most; more frequent ones change the result by a few percent

-- Snapshot N has the index and revision N, and one chunk leads from each to the next.
local function sample_snapshot(number, time)
	local meta = { cluster_id = CLUSTER, revision = number, taken = time, life = "1", sequence = number,
		archive = { series = 1, version = "3.6", index = number, index_limit = number } }
	local backup = assert(backups.parse(backups.name(meta) .. ".db"))
	backup.db, backup.json, backup.whole, backup.meta = true, true, true, meta
	return backup
end

local function sample_history(stored, files, now)
	local history = timeline_records.build(stored, {}, now)
	history.files = files
	return history
end

-- Returns the seconds that are restorable without a hole, up to the history's present.
local function span(history)
	local range = table.remove(ranges.list(history))
	return range and history.now - range.from.time or 0
end

local function without(list, expired)
	local gone = {}
	for _, item in ipairs(expired) do gone[item.name] = true end
	return tables.filter(list, function(item) return not gone[item.name or item] end)
end

---Returns the least and the most seconds that the WAL archive covers, once it has filled its window.
---@param settings BackupSettings
---@return number least, number most
function coverage.predict(settings)
	local sample, stored, files, least, most = tables.copy(settings), {}, {}, math.huge, 0
	sample.every = math.ceil(math.max(settings.every, settings.window / SNAPSHOTS, 2))
	local filled = math.ceil(settings.window / sample.every) + 3
	for number = 1, 2 * filled do
		local now = START + number * sample.every
		table.insert(files, archive.name { cluster_id = CLUSTER, series = 1, first = number, last = number,
			revision = number, at = now, kind = "wal" })
		table.insert(stored, sample_snapshot(number, now))
		local history = sample_history(stored, files, now)
		local plan = retention.plan(history, stored[#stored], sample)
		stored, files = without(stored, plan.backups), without(files, plan.files)
		if number > filled then
			most = math.max(most, span(history))
			least = math.min(least, span(sample_history(stored, files, now)))
		end
	end
	return least, most
end

return coverage
