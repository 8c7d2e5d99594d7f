-- Finds the files that a running etcd would miss at its next start. It keeps them open, so it does not notice itself.
--
-- Invariant: nothing is found in data that only etcd has changed, or that cannot be read. etcd saves a snapshot before
-- it purges the segments that precede it, and a finding counts only if the directories did not change meanwhile.
-- Of intact data, this reads the file names, the first bytes of each segment, and each new snapshot file once.
-- SPDX-License-Identifier: MIT
local core = require "core.wal"
local fs = require "core.fs"
local task = require "core.task"
local database = require "etcd.storage.database"
local etcd_version = require "etcd.version"
local tables = require "util.tables"
local wal = require "etcd.storage.wal"

local missing_files = {}

local SEGMENT_SIZE = 64000000 -- bytes that etcd preallocates; it begins the next segment once it has written more
local ENTRY = 2 -- the type of a WAL record
local ATTEMPTS = 3
local REREAD_AFTER = 60 -- seconds

---@class DataFiles
---@field segments string[]  without those that were emptied
---@field snapshot integer  the Raft index of the newest snapshot file, or 0
---@field database boolean
---@field overflow integer  bytes by which the last segment exceeds SEGMENT_SIZE
---@field key string  changes with any of these

-- Returns nil if the file cannot be read. A truncated file begins with a hole once etcd has written to it again.
local function has_records(path)
	local file <close> = (fs.stat(path, { follow = true }) or {}).type == "file" and io.open(path, "rb") or nil
	if not file then return nil end
	local frame, failure = file:read(8)
	if not failure then return (frame or ""):find "[^\0]" ~= nil end
end

---@return DataFiles?
local function list(place)
	local names, segments = wal.segments(fs.list(place.wal) or {}), {}
	for _, name in ipairs(names) do
		local used = has_records(place.wal .. "/" .. name)
		if used == nil then return nil end
		segments[#segments + 1] = used and name or nil
	end
	local last = segments[1] and fs.stat(place.wal .. "/" .. segments[#segments], { follow = true })
	local snapshot = wal.newest_snapshot(place.snap)
	if not last or not snapshot then return nil end
	local exists, overflow = not database.is_absent(place.database), math.max(0, last.size - SEGMENT_SIZE)
	return { segments = segments, snapshot = snapshot, database = exists, overflow = overflow,
		key = ("%s %s %d %s %d"):format(place.wal, table.concat(segments), snapshot, exists, overflow) }
end

-- Returns what one segment holds, and the index of its last snapshot record; nil if it cannot be read.
local function read_segment(place, name)
	local segment = core.sound { place.wal .. "/" .. name }
	if not segment or segment.why then return nil end
	local last = segment.snapshots[#segment.snapshots]
	return segment, last and wal.snapshot_index(last)
end

-- Returns the index of the WAL's last snapshot record: 0 if it has none, and nil if that cannot be read. etcd 3.7
-- starts from there, even if that snapshot's file is gone.
local function recorded_snapshot(place, segments)
	for i = #segments, 1, -1 do
		local segment, snapshot = read_segment(place, segments[i])
		if not segment or snapshot then return snapshot end
	end
	return 0
end

-- Returns whether the member joined by a snapshot from the leader, so that its first segment lacks the first entries.
-- Those would add the initial members; core.records gives any later entry or snapshot as an entry without data.
local function joined_by_snapshot(place, name)
	local first = tables.find(core.records(place.wal .. "/" .. name), "type", ENTRY)
	return first and first.data == "" and (select(2, read_segment(place, name)) or 0) > 0
end

local function missing_start(place, files, version)
	local segments, needs_file = files.segments, version and not etcd_version.at_least(version, "3.7.0")
	if wal.segment_of(segments, files.snapshot) then
		if not needs_file or files.snapshot > 0 or not joined_by_snapshot(place, segments[1]) then return nil end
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

-- While etcd is cutting a segment, the last one is full too. But the database is then not ahead of it.
local function missing_end(place, files)
	local applied, name = files.overflow > 0 and database.applied(place.database), files.segments[#files.segments]
	if not applied then return nil end
	local segment, snapshot = read_segment(place, name)
	if not segment or segment.offset ~= SEGMENT_SIZE + files.overflow then return nil end
	if applied <= math.max(segment.index or 0, snapshot or 0) then return nil end
	return ("the WAL segment after %s/%s is missing or empty"):format(place.wal, name)
end

-- Without a snapshot, etcd rebuilds the database from the WAL, even if that lacks the restored keys.
local function missing_database(place, files, version)
	if files.database then return nil end
	local by_record = files.snapshot == 0 and version and etcd_version.at_least(version, "3.7.0")
	local rebuilds = (by_record and recorded_snapshot(place, files.segments) or files.snapshot) == 0
	if rebuilds and not wal.base(place.wal, files.segments) then return nil end
	return ("the database %s does not exist or is empty"):format(place.database), true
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
