-- Finds the files that a running etcd would miss at its next start. It keeps them open, so it does not notice itself.
--
-- Invariant: nothing is found in data that etcd can restart on, or that cannot be read. etcd saves a snapshot before it
-- purges the segments that precede it, and a finding counts only if the directories did not change meanwhile.
-- Of intact data, this reads the file names and the first bytes of each segment. It reads a new snapshot file once, and
-- searches the WAL for that snapshot's record, again whenever the set of segments changes.
-- SPDX-License-Identifier: MIT
local core = require "core.wal"
local fs = require "core.fs"
local task = require "core.task"
local database = require "etcd.storage.database"
local etcd_version = require "etcd.version"
local tables = require "util.tables"
local wal = require "etcd.storage.wal"

local missing_files = {}

local ATTEMPTS = 3
local REREAD_AFTER = 60 -- seconds

---@class DataFiles
---@field segments string[]  without those that were emptied
---@field snapshot integer  the Raft index of the newest snapshot file that the WAL records, or 0
---@field database boolean
---@field overflow integer  bytes by which the last segment exceeds wal.SEGMENT_SIZE
---@field key string  changes with any of these

local recorded_in = {} -- the path of the last starting snapshot, by the segments that held its record

---@return DataFiles?
local function list(place)
	local all, segments, last = wal.files(place.wal, wal.segments(fs.list(place.wal) or {})), {}, nil
	for i, name in ipairs(all.names) do
		local used = wal.has_records(all, i)
		if used == nil then return nil end
		if used then segments[#segments + 1], last = name, all.stats[i] end
	end
	local names = table.concat(segments)
	local snapshot, path = wal.starting_snapshot(all, place.snap, recorded_in[names])
	recorded_in = { [names] = path }
	if not last or not snapshot then return nil end
	local exists, overflow = not database.is_absent(place.database), math.max(0, last.size - wal.SEGMENT_SIZE)
	return { segments = segments, snapshot = snapshot, database = exists, overflow = overflow,
		key = ("%s %s %d %s %d"):format(place.wal, names, snapshot, exists, overflow) }
end

-- Returns the index of the WAL's last snapshot record: 0 if it has none, and nil if that cannot be read. etcd 3.7
-- starts from there, even if that snapshot's file is gone.
local function recorded_snapshot(place, segments)
	for i = #segments, 1, -1 do
		local segment = core.sound { place.wal .. "/" .. segments[i] }
		if not segment or segment.why then return nil end
		if segment.snapshots[1] then return wal.snapshot_index(segment.snapshots[#segment.snapshots]) end
	end
	return 0
end

-- Returns whether the member joined by the leader's snapshot. The first test spares reading the WAL.
local function began_with_snapshot(place, segments)
	return tables.find(core.records(place.wal .. "/" .. segments[1]), "snapshot", true)
		and select(2, wal.base(wal.files(place.wal, segments)))
end

local function missing_start(place, files, version)
	local segments, needs_file = files.segments, version and not etcd_version.at_least(version, "3.7.0")
	if wal.segment_of(segments, files.snapshot) then
		if not needs_file or files.snapshot > 0 or not began_with_snapshot(place, segments) then return nil end
	elseif not needs_file then
		local recorded = recorded_snapshot(place, segments)
		if not recorded or wal.segment_of(segments, recorded) then return nil end
	end
	return ("the WAL in %s begins with %s, and no snapshot in %s covers the entries before it")
		:format(place.wal, segments[1], place.snap)
end

-- Since 3.4.8, etcd also reads the segments before its snapshot, and their checksums form a chain.
local function missing_middle(place, files, version)
	local segments, reads_all = files.segments, version and etcd_version.at_least(version, "3.4.8")
	for i = not reads_all and wal.segment_of(segments, files.snapshot) or 1, #segments - 1 do
		if wal.sequence(segments[i + 1]) > wal.sequence(segments[i]) + 1 then
			return ("the WAL segment after %s/%s is missing or empty"):format(place.wal, segments[i])
		end
	end
end

-- Without a snapshot, etcd rebuilds the database from the WAL, even if that lacks the restored keys.
local function missing_database(place, files, version)
	if files.database then return nil end
	local by_record = files.snapshot == 0 and version and etcd_version.at_least(version, "3.7.0")
	local rebuilds = (by_record and recorded_snapshot(place, files.segments) or files.snapshot) == 0
	if rebuilds and not wal.base(wal.files(place.wal, files.segments)) then return nil end
	return ("the database %s does not exist or is empty"):format(place.database), true
end

local function missing_end(place, files)
	if files.overflow == 0 then return nil end
	local applied = database.applied(place.database)
	return wal.missing_end(wal.files(place.wal, files.segments), applied)
end

local function examine(place, files, version)
	local message = missing_start(place, files, version) or missing_middle(place, files, version)
		or missing_end(place, files)
	if message then return message end
	return missing_database(place, files, version)
end

local last = {} -- the previous result, because confirming a finding can take reading a segment

---Returns what is missing, or nil. The second result is true if that is only the database. A directory without any
---WAL is left to datadir.read.
---@param place table
---@param version string?  of the running etcd; without it, only what no version can start without counts
---@return string?, boolean?
function missing_files.find(place, version)
	for _ = 1, ATTEMPTS do
		local files = list(place)
		if not files then return nil end
		local key = files.key .. " " .. tostring(version)
		if last.key == key and task.now() < last.expires then return last.message, last.database_only end
		local message, database_only = examine(place, files, version)
		if not message or (list(place) or {}).key == files.key then
			last = { key = key, expires = task.now() + REREAD_AFTER, message = message, database_only = database_only }
			return message, database_only
		end
	end
end

return missing_files
