-- Follows the WAL of an etcd, running or stopped, and returns its Raft entries once they are committed.
--
-- Invariant: the entries returned are consecutive, and each is the one that the cluster committed at its index. An
-- entry is held until a later HardState commits it. If the next entry cannot be had, reading fails and never skips it.
-- SPDX-License-Identifier: MIT
local core = require "core.wal"
local fs = require "core.fs"
local tables = require "util.tables"
local wal = require "etcd.storage.wal"

local wal_tail = {}

---@class WalEntry
---@field index integer
---@field term integer
---@field data string?  only in a normal entry that is not empty

---@class WalTail
---@field more boolean  the last read stopped at its limit or before an error, so read again without waiting
---@field held WalEntry[]  the entries that follow those returned, and are not committed yet
---@field previous WalEntry?  the entry at `after`, once it is committed, if the WAL still has it
---@field package dir string
---@field package after integer
---@field package last integer  the index of the last entry returned, at first `after`
---@field package commit integer  the highest commit index read
---@field package log WalEntry[]  the consecutive entries beyond `commit`, including those up to `after`
---@field package snapshot {snapshot: integer, term: integer}?  a record beyond `commit`, not yet compared with `log`
---@field package reader WalReader
---@field package segment string?  the name of the open segment
---@field package unlinked boolean?  the segment before it had left the directory
---@field package failure {message: string, code: Code}?  permanent
local WalTail = {}
WalTail.__index = WalTail

local function fail(tail, code, format, ...)
	tail.failure = { message = format:format(...), code = code }
end

local function fail_at_gap(tail, index)
	fail(tail, "missing", "Raft entry %d is not in the WAL in %s: %s", index, tail.dir,
		tail.segment and "a snapshot from the leader replaced the log" or "etcd has purged its segment")
end

-- A snapshot from the leader replaces a log that does not have its last entry. This takes effect only when the log
-- moves past it: an etcd that crashes right after writing the record restarts with its old log.
local function reach(tail, index)
	local snapshot, log = tail.snapshot, tail.log
	if not snapshot or index < snapshot.snapshot then return end
	local entry = log[1] and log[snapshot.snapshot - log[1].index + 1]
	if not entry or entry.term ~= snapshot.term then tail.log = {} end
	tail.snapshot = nil
end

local function add_snapshot(tail, record)
	if record.snapshot <= tail.commit then return end
	tail.snapshot = record
	reach(tail, tail.after)
end

local function add_entry(tail, entry)
	local index = entry.index
	if index <= tail.commit and tail.commit >= tail.after then
		return fail(tail, "parse", "the WAL in %s is damaged: it overwrites the committed Raft entry %d", tail.dir, index)
	end
	reach(tail, index - 1)
	local log = tail.log
	while log[1] and log[#log].index >= index do log[#log] = nil end
	local top = log[1] and log[#log].index or 0
	if index - 1 > top then
		if index - 1 > tail.last then return fail_at_gap(tail, math.max(top, tail.last) + 1) end
		if log[1] then tail.log = {} end
	end
	table.insert(tail.log, entry)
end

local function add_commit(tail, commit, committed)
	if commit <= tail.commit then return end
	reach(tail, commit)
	local log, count = tail.log, 0
	for _, entry in ipairs(log) do
		if entry.index > commit then break end
		count = count + 1
		if entry.index == tail.after then tail.previous = entry end
		if entry.index > tail.after then committed[#committed + 1], tail.last = entry, entry.index end
	end
	table.move(log, count + 1, #log + count, 1)
	tail.commit = commit
	if commit > tail.last then fail_at_gap(tail, tail.last + 1) end
end

local function add_records(tail, records, committed)
	for _, record in ipairs(records) do
		if record.index then
			add_entry(tail, record)
		elseif record.commit then
			add_commit(tail, record.commit, committed)
		else
			add_snapshot(tail, record)
		end
		if tail.failure then return end
	end
end

local function open_segment(tail, name)
	local ok, message = tail.reader:open(tail.dir .. "/" .. name)
	if ok then tail.segment = name end
	return message
end

-- Returns whether the open segment is listed, and the first segment after it.
local function find_segment(tail, names)
	local sequence, listed = wal.sequence(tail.segment), false
	for _, name in ipairs(names) do
		if wal.sequence(name) > sequence then return listed, name end
		listed = listed or name == tail.segment
	end
	return listed, nil
end

-- Opens the segment to read from. It is opened again for each read, which reveals a replaced directory; a segment that
-- etcd has purged stays open. Returns the message of an I/O error.
local function resume(tail, names)
	if tail.segment then return find_segment(tail, names) and open_segment(tail, tail.segment) or nil end
	if not names[1] then return ("the WAL directory %s has no segments"):format(tail.dir) end
	local first = wal.segment_of(names, tail.after) or wal.segment_of(names, tail.after + 1)
	if not first then return fail_at_gap(tail, tail.after + 1) end
	-- A segment that lost its header in a power failure continues the checksum of the one before.
	while wal.unbegun(tail.dir, table.move(names, 1, first, 1, {})) do first = first - 1 end
	return open_segment(tail, names[first])
end

-- Returns the segment to continue in, once the open one has no further valid record.
local function next_segment(tail, names, batch)
	local listed, successor = find_segment(tail, names)
	-- A segment gets its name after its first record is written, so that record is never torn.
	local unchained = batch.why and batch.offset == 0
	if unchained and tail.unlinked or not listed and not successor then
		return fail(tail, "missing", "the WAL in %s was removed or replaced", tail.dir)
	elseif batch.why and (successor or unchained or batch.malformed) then
		return fail(tail, "parse", "the WAL segment %s/%s is damaged: the record at byte %d %s", tail.dir, tail.segment,
			batch.offset, batch.why)
	elseif not successor then
		return nil
	elseif wal.sequence(successor) ~= wal.sequence(tail.segment) + 1 then
		return fail(tail, "missing", "Raft entry %d is not in the WAL in %s: the segment after %s is missing",
			tail.last + 1, tail.dir, tail.segment)
	end
	tail.unlinked = not listed
	return successor
end

-- Reads segments until the limit, the end of the WAL or a failure. Returns the message of an I/O error.
-- `names` was listed before any read: a segment is complete only if its successor existed before it was read.
local function scan(tail, names, limit, committed)
	while not tail.failure do
		local batch, message, code = tail.reader:read(limit)
		if not batch then return code == "io" and message or fail(tail, code, "%s", message) end
		add_records(tail, batch, committed)
		limit = limit - batch.bytes
		tail.more = limit <= 0
		if tail.more or tail.failure then return end
		local successor = next_segment(tail, names, batch)
		if not successor then return end
		message = open_segment(tail, successor)
		if message then return message end
	end
end

local function advance(tail, limit, committed)
	local names, message, code = fs.list(tail.dir)
	if not names and not (code == "missing" and tail.segment) then return message end
	names = wal.segments(names or {})
	return resume(tail, names) or scan(tail, names, limit, committed)
end

---Returns the next committed entries, possibly none. The entries before an error are returned first.
---The code is "missing" for a gap and "parse" for damage, which are both permanent, or "io", which may be retried.
---@param limit integer  bytes of WAL to scan; exceeded by at most one record
---@return WalEntry[]?, string?, Code?
function WalTail:read(limit)
	local committed = {}
	self.more = false
	local io_error = not self.failure and advance(self, limit, committed) or nil
	self.held = tables.filter(self.log, function(entry) return entry.index > self.last end)
	if not io_error and not self.failure then return committed end
	self.more = committed[1] ~= nil
	if self.more then return committed end
	if io_error then return nil, io_error, "io" end
	return nil, self.failure.message, self.failure.code
end

---Closes the open segment.
function WalTail:close()
	self.reader:close()
end
WalTail.__close = WalTail.close

---Returns a reader of the entries that follow an index. Nothing is read yet.
---@param dir string  the WAL directory
---@param after integer
---@return WalTail
function wal_tail.open(dir, after)
	return setmetatable({ dir = dir, after = after, last = after, commit = 0, log = {}, held = {}, more = false,
		reader = core.reader() }, WalTail)
end

return wal_tail
