-- wal.lua - reads etcd's write-ahead log, and never writes to it: which member it belongs to, whether it was ever
-- used, whether it is damaged, and how far it goes.  core.wal reads the records; this file knows what they mean.  The
-- messages in them are those of etcd 2.0 to 3.7.
-- SPDX-License-Identifier: MIT
local core = require "core.wal"
local etcd = require "core.etcd"
local fs = require "core.fs"
local json = require "core.json"
local privilege = require "core.privilege"
local protobuf = require "etcd.protobuf"
local tables = require "util.tables"

local wal = {}

wal.SEGMENT_SIZE = 64000000 -- bytes that etcd preallocates; it begins the next segment once it has written more

-- Record types of etcd's wal package.
local METADATA, ENTRY, SUM = 1, 2, 4
-- Entry types of raftpb.
local CONF_CHANGE = 1

local SNAPSHOT <const> = 1 << 28 -- bytes of a snapshot, which is without the database, that are read at most

-- The number in a field, 0 where the field is missing, nil where it is not a number.
local function integer(value)
	if value == nil then return 0 end
	return math.type(value) and value or nil
end

local function unsigned(value)
	return etcd.decimal(("%x"):format(value))
end

-- A bootstrap entry adds one founder of the list -> Founder | nil
local function founder(entry)
	if entry[1] ~= CONF_CHANGE or entry[2] ~= 1 or type(entry[4]) ~= "string" then return end
	local change = protobuf.decode(entry[4])
	if not change or (change[2] or 0) ~= 0 or type(change[4]) ~= "string" then return end
	local who = json.decode(change[4])
	local id = integer(change[3])
	if not id or type(who) ~= "table" or type(who.name) ~= "string" or type(who.peerURLs) ~= "table" then return end
	local urls = {}
	for i, url in ipairs(who.peerURLs) do
		if type(url) ~= "string" then return end
		urls[i] = url
	end
	if not urls[1] then return end
	return { id = unsigned(id), name = who.name, peer_urls = urls }
end

-- What the beginning of one segment says -> {cluster_id, member_id, unused, founders} | nil, message, code
-- `unused`: the segment holds at most the entries that etcd makes from its founding list.
function wal.segment(path)
	local records, problem, code = core.records(path)
	if not records then return nil, problem, code end
	local log = { unused = true, founders = {} }
	for _, record in ipairs(records) do
		local fields = protobuf.decode(record.data)
		if record.type == METADATA and fields then
			if math.type(fields[1]) ~= "integer" or math.type(fields[2]) ~= "integer" then
				return nil, ("the metadata of the WAL segment %s lacks the member ID or cluster ID"):format(path)
			end
			log.member_id, log.cluster_id = unsigned(fields[1]), unsigned(fields[2])
		elseif record.type == ENTRY then
			local who = fields and founder(fields)
			if not who then
				log.unused = false
				break
			end
			table.insert(log.founders, who)
		end
	end
	if not (log.member_id and log.cluster_id) then
		return nil, ("%s: the WAL segment has no metadata, so its member and cluster are unknown"):format(path)
	end
	return log
end

-- Which files are its segments ---------------------------------------------------------------------

-- Sixteen digits, the most that etcd reads of a number, as the bits of an unsigned one -> integer?
local function number(digits)
	return #digits <= 16 and tonumber(digits, 16) or nil
end

-- The two numbers in a segment's name, as etcd takes them out of it: digits may be missing at the front, and
-- anything may stand between two endings -> place in the log, index of its first entry | nil
local function numbers(name)
	local sequence, index = name:match "^(%x+)%-(%x+)%.wal"
	sequence, index = sequence and number(sequence), index and number(index)
	if sequence and index and name:find "%.wal$" then return sequence, index end
end

-- Whether etcd takes a directory with this file in it for one that holds a log.
function wal.is_log(name)
	return name:find "%.wal$" ~= nil
end

-- The segments among the names of a directory, in the order in which etcd reads them; it ignores all others.
function wal.segments(names)
	return tables.filter(names, numbers)
end

---Returns a segment's sequence number.
---@param name string
---@return integer
function wal.sequence(name)
	return (assert(numbers(name)))
end

-- Reading it -----------------------------------------------------------------------------------------

local sounded = {} -- a log that has not changed since is not read again

---@class WalFiles  The segments at one moment. Take them again after a wait, and after reading the database.
---@field dir string
---@field names string[]
---@field stats table[]  of each segment; an empty table if it cannot be examined

---Examines each segment once, for any number of the questions below. No records are read yet.
---@param dir string
---@param names string[]
---@return WalFiles
function wal.files(dir, names)
	local stats = {}
	for i, name in ipairs(names) do stats[i] = fs.stat(dir .. "/" .. name, { follow = true }) or {} end
	return { dir = dir, names = names, stats = stats }
end

-- The paths of these segments, and a text that is another when a path or the content is.
local function fingerprint(files, first, last)
	local paths, marks = {}, {}
	for i = first, last or #files.names do
		local path, stat = files.dir .. "/" .. files.names[i], files.stats[i]
		table.insert(paths, path)
		table.insert(marks, ("%s %s %s %s"):format(path, stat.inode, stat.size, stat.mtime))
	end
	return paths, table.concat(marks, "\n")
end

-- How far the segments from the first-th on are sound, and what they say -> Sound with its path | nil, message
local function read_from(files, first, last)
	local paths, mark = fingerprint(files, first, last)
	local range = first .. "-" .. first + #paths
	if sounded[range] == nil or sounded[range].mark ~= mark then
		if sounded.dir ~= files.dir then sounded = { dir = files.dir } end
		local sound, why = core.sound(paths)
		if not sound then return nil, why end
		sound.path, sound.mark = paths[sound.segment], mark
		sounded[range] = sound
	end
	return sounded[range]
end

-- What a log says of its member: {cluster_id, member_id, unused, founders} | nil, message, "io" as above
-- The ids stand in every segment but one that the power was cut for as etcd began it; whether the log was
-- used, the first one tells.
function wal.read(dir, names)
	local log, why, code
	for i = #names, 1, -1 do
		local here, reason, kind = wal.segment(dir .. "/" .. names[i])
		log, why, code = here, why or reason, code or kind
		if log then break end
	end
	if not log then return nil, why, code end
	if #names > 1 then log.unused, log.founders = false, {} end
	table.sort(log.founders, function(a, b) return a.name < b.name end)
	return log
end

-- What is damaged ---------------------------------------------------------------------------------

-- The snapshots on the disk, the newest first: "TERM-INDEX", as etcd names and sorts them.
local function snapshot_files(snap_dir)
	local list, names = {}, fs.list(snap_dir)
	for _, name in ipairs(names or {}) do
		local snapshot = name:match "^(%x+%-%x+)%.snap$"
		if snapshot and #snapshot == 33 then table.insert(list, 1, snapshot) end
	end
	return list, names ~= nil
end

local function index_of(snapshot)
	return tonumber(snapshot:sub(18), 16)
end
wal.snapshot_index = index_of

local function submessage(fields, field)
	return type(fields[field]) == "string" and protobuf.decode(fields[field]) or {}
end

local verified = {} -- the last snapshot file that was valid

-- Returns the "TERM-INDEX" in a snapshot file, which is {crc, data}, or nil if etcd would skip the file. The name
-- stands in if they cannot be read.
local function identify(snap_dir, name)
	local paths, mark = fingerprint(wal.files(snap_dir, { name .. ".snap" }), 1)
	if mark == verified.mark then return verified.snapshot end
	local text = fs.read(paths[1], SNAPSHOT)
	if not text then return name end
	local fields = protobuf.decode(text)
	local valid = fields ~= nil and type(fields[2]) == "string" and fields[2] ~= "" and fields[1] == core.sum(fields[2])
	if not valid then return nil end
	local metadata = submessage(submessage(fields, 2), 2)
	local term, index = metadata[3], metadata[2]
	local snapshot = math.type(term) and math.type(index) and ("%016x-%016x"):format(term, index) or name
	verified = { mark = mark, snapshot = snapshot }
	return snapshot
end

-- The segment from which etcd reads what comes after entry `index` -> place in names | nil: it finds none
function wal.segment_of(names, index)
	for i = #names, 1, -1 do
		local _, from = numbers(names[i])
		if not math.ult(index, from) then return i end
	end
end

-- Segments are numbered one after another; what comes after the first of all, etcd does not look at.
local function in_order(names, first)
	local last
	for i = first, #names do
		local sequence = numbers(names[i])
		if last and last ~= 0 and sequence ~= last + 1 then return false end
		last = sequence
	end
	return true
end

local function is_committed(sound, snapshot)
	return not math.ult(sound.committed or 0, index_of(snapshot))
end

-- Returns the index of the log's last committed snapshot, where etcd 3.7 begins.
local function last_snapshot(sound)
	local last = 0
	for _, snapshot in ipairs(sound.snapshots) do
		if is_committed(sound, snapshot) then last = index_of(snapshot) end
	end
	return last
end

-- Returns whether the WAL has committed a snapshot; true if it is unreadable or damaged. etcd writes the file before
-- the record, and ignores a file without one. The search begins where the record usually is, and wraps around.
local function is_recorded(files, snapshot)
	local first, has_record, has_commit = wal.segment_of(files.names, index_of(snapshot)) or 1, false, false
	for step = 0, #files.names - 1 do
		local i = (first - 1 + step) % #files.names + 1
		local sound = read_from(files, i, i)
		if sound and sound.why then sound = read_from(files, 1, i) end -- it may only lack its header; see wal.unbegun
		if not sound or sound.why then return true end
		has_record = has_record or tables.contains(sound.snapshots, snapshot)
		has_commit = has_commit or is_committed(sound, snapshot)
		if has_record and has_commit then return true end
	end
	return false
end

---Returns the Raft index of the snapshot that etcd before 3.7 starts from: 0 if there is none, and nil if the directory
---cannot be read. Like etcd, it skips a file that is empty or has a wrong checksum. An unreadable file counts as valid.
---@param files WalFiles
---@param snap_dir string
---@param recorded string?  the path from an earlier call, whose record is not looked up again
---@return integer?
---@return string? path
function wal.starting_snapshot(files, snap_dir, recorded)
	local names, listed = snapshot_files(snap_dir)
	for _, name in ipairs(names) do
		local snapshot, path = identify(snap_dir, name), ("%s/%s.snap"):format(snap_dir, name)
		if snapshot and (path == recorded or is_recorded(files, snapshot)) then return index_of(snapshot), path end
	end
	return listed and 0 or nil
end

-- Returns the index of the newest recorded snapshot file, whatever its content: etcd 3.7 does not read that.
local function newest_file(files, snap_dir)
	for _, snapshot in ipairs((snapshot_files(snap_dir))) do
		if is_recorded(files, snapshot) then return index_of(snapshot) end
	end
end

local function told(sound)
	return ("%s: the record at byte %d %s"):format(sound.path, sound.offset, sound.why)
end

-- Why no etcd starts on the log after entry `index` -> message | nil: one does, or it is not certain
local function flaw(files, index)
	local dir, names = files.dir, files.names
	local first = wal.segment_of(names, index)
	if not first then
		return ("%s: the WAL segment with entry %d is missing"):format(dir, index + 1)
	end
	if not in_order(names, first) then
		return ("%s: a .wal file is missing (the WAL segment numbers have a gap)"):format(dir)
	end
	local sound = read_from(files, first)
	if not sound then return nil end
	if sound.why then return told(sound) end
	if not sound.metadata then
		return ("%s/%s: the WAL segment has no metadata"):format(dir, names[first])
	end
end

-- Whether there is a database that goes as far as this snapshot: the one in use, or one that the leader has sent, which
-- an etcd that was killed as it arrived puts in its place at the next start.
local function has_state(snap_dir, applied, index)
	return applied >= index or fs.stat(("%s/%016x.snap.db"):format(snap_dir, index)) ~= nil
end

-- Why no etcd starts on a log that no etcd has open -> message | nil: one does, or it is not certain
-- applied: how far the database beside it goes, 0 where there is none, nil where that is not known.  etcd 3.7 begins at
-- the log's last snapshot only with a database that goes as far.
function wal.damage(files, snap_dir, applied)
	for i, stat in ipairs(files.stats) do
		local other = stat.type and stat.type ~= "file"
		if other then return ("%s/%s is not a regular file"):format(files.dir, files.names[i]) end
	end
	local sound = read_from(files, 1)
	if not sound then return nil end
	if not sound.why then
		local last = last_snapshot(sound)
		local begins = not applied or has_state(snap_dir, applied, last)
		return (not begins or flaw(files, last)) and flaw(files, wal.starting_snapshot(files, snap_dir) or 0)
	end
	-- etcd before 3.4.8 did not read the segments before its newest snapshot.
	local needless = snapshot_files(snap_dir)[1]
	local first = needless and wal.segment_of(files.names, index_of(needless)) or 1
	return first == 1 and told(sound) or flaw(files, index_of(needless))
end

---Returns the index of the last snapshot that came from a restore or from the leader. The entries of the WAL cannot
---rebuild its keys. Returns nil if there is none, or the WAL cannot be read.
---@param files WalFiles
---@return integer?
---@return boolean? from_leader  it has left a gap in the entries, unlike a restore's
function wal.base(files)
	local sound = read_from(files, 1) or {}
	return sound.base, sound.base and sound.base ~= sound.restored
end

---Returns whether an etcd is using the WAL. A deleted database shows no lock.
---@param dir string
---@param names string[]
---@return boolean
function wal.is_locked(dir, names)
	return tables.any(names, function(name) return core.locked(dir .. "/" .. name) end)
end

---Returns whether etcd needs keys that neither its WAL nor a pending snapshot from the leader has.
---@param files WalFiles
---@param snap_dir string
---@return boolean
function wal.needs_database(files, snap_dir)
	local base = wal.base(files)
	return base and not has_state(snap_dir, 0, base) or false
end

---Returns whether a segment begins with a record, or nil if it cannot be read. A truncated file begins with a hole once
---etcd has written to it again.
---@param files WalFiles
---@param i integer
---@return boolean?
function wal.has_records(files, i)
	local file <close> = files.stats[i].type == "file" and privilege.open(files.dir .. "/" .. files.names[i]) or nil
	if not file then return nil end
	local frame, failure = file:read(8)
	if not failure then return (frame or ""):find "[^\0]" ~= nil end
end

---Returns a message if the last segment was deleted or emptied. That takes two signs, as intact data can show either:
---the last segment is full while etcd cuts it, and the database is beyond the WAL while a follower catches up.
---@param files WalFiles
---@param applied integer?  the index of the database, read before `files`
---@return string?
function wal.missing_end(files, applied)
	local last = #files.names
	while last > 1 and wal.has_records(files, last) == false do last = last - 1 end
	local size = files.stats[last].size or 0
	local segment = applied and size > wal.SEGMENT_SIZE and read_from(files, last, last)
	if not segment or segment.why or segment.offset ~= size then return nil end
	local snapshot = segment.snapshots[#segment.snapshots]
	if applied <= math.max(segment.index or 0, snapshot and index_of(snapshot) or 0) then return nil end
	return ("the WAL segment after %s/%s is missing or empty"):format(files.dir, files.names[last])
end

-- Whether nothing was ever saved in this log but whose it is.  With its first entries, the founders' in term 1, and
-- before each vote, etcd saves its state: without one it has promised nothing to anybody, and applies no entry.
function wal.unsaved(files)
	local sound = read_from(files, 1)
	return sound ~= nil and not sound.why and not sound.committed and (sound.term or 1) == 1
end

---Returns whether the WAL is intact, and has no entry and no snapshot. It may hold a vote.
---@param files WalFiles
---@return boolean
function wal.has_no_entries(files)
	local sound = read_from(files, 1)
	return sound ~= nil and not sound.why and not sound.index and (sound.committed or 0) == 0
end

-- The log's last snapshot, where the database does not go as far -> its index | nil
---@param applied integer  as of wal.damage
---@return integer?
function wal.ahead(files, snap_dir, applied)
	local sound = read_from(files, 1)
	local last = sound and not sound.why and last_snapshot(sound) or 0
	return not has_state(snap_dir, applied, last) and last or nil
end

-- The last entry that an etcd 3.MINOR would have to read when it starts here, and cannot, since it is a request of the
-- second API -> its index | nil: there is none
---@param minor integer  6 or higher
---@return integer?
function wal.unreadable(files, snap_dir, minor)
	local from = (minor > 6 and newest_file or wal.starting_snapshot)(files, snap_dir) or 0
	local sound = read_from(files, wal.segment_of(files.names, from) or 1)
	local entry = sound and (minor == 6 and sound.v2_asked or minor > 6 and sound.v2)
	return entry and entry > from and entry or nil
end

---Returns whether the starting snapshot has keys of the v2 API. etcd 3.6 does not start on them.
---@param files WalFiles
---@param snap_dir string
---@return boolean
function wal.has_old_keys(files, snap_dir)
	local _, path = wal.starting_snapshot(files, snap_dir)
	local text = path and fs.read(path, SNAPSHOT)
	return text ~= nil and text:find('"Path":"/1/', 1, true) ~= nil
end

-- Whether the last segment lacks its beginning, because the power was cut when etcd created it -> message | nil
-- Such a segment is empty, or etcd has written into it since.  etcd reads it as long as it is not the first segment
-- that it reads.
function wal.unbegun(dir, names)
	local path = dir .. "/" .. names[#names]
	local records = #names > 1 and core.records(path)
	local first = records and records[1]
	if not records or first and first.type == SUM then return nil end
	if not first then
		return ("%s is empty, probably after a power failure, and would break a later restart of etcd; stop etcd and "
			.. "move this file out of the WAL directory"):format(path)
	end
	return ("%s has no WAL header, probably after a power failure, so etcd will fail to restart after its next "
		.. "snapshot. Replace this member. If it is the only member, take a backup and restore it instead"):format(path)
end

-- A snapshot from the leader takes the place of the entries, but only once it is committed: an etcd that crashes before
-- that restarts with its old log.
local function extend_to(found, snapshot)
	local term, index = tonumber(snapshot:sub(1, 16), 16), index_of(snapshot)
	local newer = term > (found.term or 0) or term == found.term and index > found.index
	if newer and index <= (found.committed or 0) then found.term, found.index = term, index end
end

-- How far a log goes, whether etcd runs on it or not -> {term, index, committed} | nil, message
-- What stands behind its sound part, etcd throws away as it starts.  Where an older segment is not sound,
-- the newer ones are asked by themselves.
function wal.extent(dir, names)
	local files, found = wal.files(dir, names), {}
	for first = 1, #names do
		local sound, why = read_from(files, first)
		if not sound then return nil, why end
		for _, key in ipairs { "term", "index", "committed" } do found[key] = sound[key] or found[key] end
		for _, snapshot in ipairs(sound.snapshots) do extend_to(found, snapshot) end
		if not sound.why then break end
	end
	if not found.index then return nil, ("the WAL in %s has no entries"):format(dir) end
	return found
end

return wal
