-- Copies the committed Raft entries of the local member to the store, as chunks of one series.
--
-- Invariant: each chunk continues the one before it, and holds only what the cluster has committed. If that is not
-- possible, the archiver fails with the code "conflict", and a snapshot must begin the next series.
--
-- Entries have neither a time nor a revision. So after each poll that finds writes, the archiver deletes a random key
-- that does not exist. That changes nothing, but it has a place in the WAL, and its response has the exact revision.
-- While the store keeps it from reading, it does so every second, so that the backlog has true times too.
-- SPDX-License-Identifier: MIT
local archive = require "history.points.archive"
local backups = require "history.backups"
local chunk = require "backup.archive.chunk"
local crypto = require "core.crypto"
local database = require "etcd.storage.database"
local gateway = require "etcd.gateway"
local raft_requests = require "etcd.raft_requests"
local reader = require "backup.archive.reader"
local stream = require "util.stream"
local tables = require "util.tables"
local task = require "util.task"
local wal_tail = require "etcd.storage.wal_tail"

---@class Archiver
---@field series integer
---@field version string
---@field settings BackupSettings
---@field waiting_since number?  when the oldest write that is not in the store was first seen, on the monotonic clock
---@field cluster_id string
---@field uploads integer
---@field archived integer  bytes of the entries in those
---@field private place table
---@field private prefix string  of the marker keys
---@field private tail WalTail
---@field private stored {index: integer, revision: integer, term: integer?, digest: string?, name: string?}
---@field private last WalEntry?  the newest that was read
---@field private entries ArchivedEntry[]  after `stored`
---@field private size integer  of those, in bytes
---@field private marks table[]  ArchiveMark, and the term and digest of its entry
---@field private markers table<string, table>  the marks that were requested since the last upload, by key
---@field private requests integer  how many marks were requested
---@field private uploaded integer  how many of them are in the store
---@field private marked_at number  when the last was requested, on the monotonic clock
---@field private unmarked number?  like waiting_since, for the writes after the last mark
---@field private current_at integer  Unix time in milliseconds at which every write had a mark
---@field private exact_at integer  the same, without relying on the WAL being current
---@field private checked boolean?  the cluster's log is as long as the archive
---@field private upload {file: ArchiveFile, bytes: string, mark: table}?  encoded, and not known to be stored
local archiver = {}
archiver.__index = archiver

archiver.MARKER = "archive-mark/" -- below keep.prefix
archiver.POLL = 1 -- seconds

local READ_SIZE, CHUNK_SIZE, BACKLOG_SIZE = 1 << 20, 4 << 20, 8 << 20 -- bytes
local LATE = 3000 -- milliseconds without a mark after which the time of a write counts as unknown
local UNREAD_MARKS = 20000 -- not yet in the store, after which no more are made without reading the WAL
local KEY_LENGTH = 24 -- random hexadecimal digits
local REPEATABLE = { repeatable = true }
local OTHER_HISTORY = "the cluster's Raft log does not continue the archive"
local NEEDS_ENCRYPTION = "etcd 3.4 writes users' passwords to its WAL in plain text; to archive it, set the policy key "
	.. "backup.encrypt"

local function milliseconds()
	return math.ceil(task.time() * 1000)
end

-- Returns where the series ends.
local function resume_point(store, series)
	local base, tip = series.bases[1], series.tip
	if not tip then return { index = base.meta.archive.index, revision = base.revision }, base.at end
	local header, message, code = reader.verify(store, tip)
	if not header then return nil, message, code == "parse" and "conflict" or code end
	local stored = { index = tip.last, revision = tip.revision, term = header.term, digest = header.digest }
	stored.name = tip.name
	return stored, tip.at
end

---(waits) Continues a series that has a base.
---@param settings BackupSettings
---@param series Series
---@param place table  of the local member
---@param prefix string  keep.prefix
---@return Archiver?, string?, Code?
function archiver.open(settings, series, place, prefix)
	local stored, result, code = resume_point(settings.to, series)
	if not stored then return nil, result --[[@as string]], code end
	local self = setmetatable({
		settings = settings, cluster_id = series.cluster_id, series = series.number, place = place, stored = stored,
		version = series.bases[1].meta.archive.version, prefix = prefix .. archiver.MARKER, current_at = result * 1000,
		tail = wal_tail.open(place.wal, stored.index), entries = {}, size = 0, marks = {}, markers = {}, uploads = 0,
		archived = 0, requests = 0, uploaded = 0, marked_at = 0, exact_at = result * 1000,
	}, archiver)
	return self
end

function archiver:__close()
	local _ <close> = self.tail
end

---@private
function archiver:add_mark(entry, mark)
	local since = mark.time - self.current_at > LATE and self.current_at or nil
	local last = self.marks[#self.marks]
	if last and last.request == mark then table.remove(self.marks) end -- see holds_marker
	table.insert(self.marks, {
		index = entry.index, time = mark.time, revision = mark.revision, since = since, request = mark, term = entry.term,
		digest = chunk.digest(entry.data), complete_at = mark.revision and mark.time or self.current_at,
	})
	self.exact_at = mark.revision and mark.time or self.exact_at
	self.unmarked, self.current_at, mark.read = nil, mark.revision and mark.time or self.current_at, true
end

---Marks an entry that has no marker. It was committed before any marker that has not been read yet.
---@private
function archiver:add_late_mark(entry)
	local time = milliseconds()
	for _, request in pairs(self.markers) do
		if not request.read then time = math.min(time, request.time) end
	end
	self:add_mark(entry, { time = time })
end

-- Returns the key if this is a marker of any archiver. Markers are archived too, so that overlapping chunks agree.
---@private
function archiver:marker_key(kind, data)
	local _, prefix_end = nil, nil
	if kind == "delete" then _, prefix_end = data:find(self.prefix, 1, true) end
	return prefix_end and data:sub(prefix_end + 1, prefix_end + KEY_LENGTH)
end

---A request that libcurl sent twice has two entries, and the response is that of the second.
---@private
function archiver:holds_marker(key)
	local marker = self.prefix .. key
	return tables.any(self.tail.held, function(entry) return entry.data and entry.data:find(marker, 1, true) end)
end

---@private
function archiver:exposes_passwords()
	return self.version == "3.4" and not self.settings.encrypt
end

---@private
function archiver:needs_encryption()
	return self:exposes_passwords() and database.auth_enabled(self.place.database)
end

---@private
function archiver:add(entry)
	local kind = entry.data and raft_requests.kind(entry.data)
	if kind == "password" and self:exposes_passwords() then return nil, NEEDS_ENCRYPTION, "conflict" end
	self.last = entry
	if not kind then return true end
	self.entries[#self.entries + 1], self.size = entry, self.size + #entry.data
	local key = self:marker_key(kind, entry.data)
	if not key then self:note_write() end
	if self.markers[key] and not self:holds_marker(key) then self:add_mark(entry, self.markers[key]) end
	return true
end

---@private
function archiver:note_write()
	self.unmarked = self.unmarked or task.now()
	self.waiting_since = self.waiting_since or self.unmarked
end

---@private
function archiver:continues_store()
	local previous, stored = self.tail.previous, self.stored
	if not previous or previous.index ~= stored.index or not stored.term then return true end
	return previous.term == stored.term and chunk.digest(previous.data) == stored.digest
end

---Reads the WAL to its end, or until a chunk is overdue.
---@private
function archiver:collect()
	while self.size < BACKLOG_SIZE do
		local entries, message, code = self.tail:read(READ_SIZE)
		if not entries then return nil, message, (code == "missing" or code == "parse") and "conflict" or code end
		if not self:continues_store() then return nil, OTHER_HISTORY, "conflict" end
		for _, entry in ipairs(entries) do
			local ok, refusal, refusal_code = self:add(entry)
			if not ok then return nil, refusal, refusal_code end
		end
		if not self.tail.more then break end
		task.sleep(0)
	end
	return true
end

---@private
function archiver:holds_writes()
	for _, entry in ipairs(self.tail.held) do
		local kind = entry.data and raft_requests.kind(entry.data)
		if kind and not self:marker_key(kind, entry.data) then return true end
	end
	return false
end

---@private
function archiver:request_mark(via)
	local key
	self.marked_at = task.now()
	local function request() -- an attempt that etcd refuses has an entry too, so each needs its own key
		key = crypto.hex(crypto.random(KEY_LENGTH // 2))
		return { key = crypto.base64(self.prefix .. key) }
	end
	local response, message, code = gateway.call(via, "/kv/deleterange", request, REPEATABLE)
	local revision = response and type(response.header) == "table" and math.tointeger(tonumber(response.header.revision))
	if not revision then return nil, message or "etcd's response has no revision", code or "parse" end
	self.requests = self.requests + 1
	self.markers[key] = { time = milliseconds(), revision = revision, number = self.requests }
	return self.markers[key]
end

---Requests a mark if one is due, without knowing of any write. A failure only leaves some times unknown.
---@private
function archiver:mark_unread(via)
	local due = task.now() - self.marked_at >= archiver.POLL / 2
	if due and self.checked and self.requests - self.uploaded < UNREAD_MARKS then self:request_mark(via) end
end

---@private
function archiver:mark(via)
	local mark, message, code = self:request_mark(via)
	if not mark then return nil, message, code end
	local ok
	ok, message, code = self:collect()
	if not ok or self.marks[1] and self.marks[#self.marks].request == mark then return ok, message, code end
	-- A member writes its commit index only together with the next entry.
	ok, message, code = gateway.call(via, "/maintenance/alarm", { action = "GET" }, REPEATABLE)
	if not ok then return nil, message, code end
	return self:collect()
end

---A shorter log would never reach the index at which the reader waits.
---@private
function archiver:check_length(via)
	local ok, message, code = gateway.call(via, "/maintenance/alarm", { action = "GET" }, REPEATABLE)
	local status
	if ok then status, message, code = gateway.call(via, "/maintenance/status", {}) end
	if not status then return nil, message, code end
	if (tonumber(status.raftIndex) or 0) <= self.stored.index then return nil, OTHER_HISTORY, "conflict" end
	self.checked = true
	return true
end

---@private
function archiver:encode(mark)
	local stored, marks, entries, revision = self.stored, {}, {}, self.stored.revision
	for i, known in ipairs(self.marks) do
		marks[i] = { index = known.index, time = known.time, revision = known.revision, since = known.since }
		revision = known.revision or revision
	end
	for i, entry in ipairs(self.entries) do entries[i] = entry.index <= mark.index and entry or nil end
	local previous = self.tail.previous and self.tail.previous.index == stored.index and self.tail.previous or stored
	local bytes, message, code = chunk.encode(self.settings, {
		cluster_id = self.cluster_id, series = self.series, version = self.version, first = stored.index + 1,
		last = mark.index, term = mark.term, digest = mark.digest, previous_term = previous.term, previous = stored.name,
		marks = marks,
	}, entries)
	if not bytes then return nil, message, code end
	local file = { cluster_id = self.cluster_id, series = self.series, first = stored.index + 1, last = mark.index,
		revision = revision, at = math.ceil(mark.complete_at / 1000), kind = "wal" }
	file.name = archive.name(file)
	return { file = file, bytes = bytes, mark = mark }
end

---@private
function archiver:forget(upload)
	local mark, entries, marks = upload.mark, {}, {}
	self.stored = { index = mark.index, revision = upload.file.revision, term = mark.term, digest = mark.digest,
		name = upload.file.name }
	local size = 0
	for _, entry in ipairs(self.entries) do
		if entry.index > mark.index then entries[#entries + 1], size = entry, size + #entry.data end
	end
	self.size, self.archived = size, self.archived + self.size - size
	for _, later in ipairs(self.marks) do marks[#marks + 1] = later.index > mark.index and later or nil end
	self.uploaded = mark.request.number or self.uploaded
	for key, request in pairs(self.markers) do
		if request.number <= self.uploaded then self.markers[key] = nil end
	end
	self.entries, self.marks, self.upload, self.uploads = entries, marks, nil, self.uploads + 1
	self.waiting_since = marks[1] and self.waiting_since or self.unmarked
end

---(waits) Stores the entries up to the last mark. After a failure the same chunk is sent again, since it may be there.
---@return true?, string?, Code?
function archiver:flush()
	local store, upload, message, code = self.settings.to, self.upload, nil, nil
	if not upload and not self.marks[1] then return true end
	if not upload then upload, message, code = self:encode(self.marks[#self.marks]) end
	if not upload then return nil, message, code end
	self.upload = upload
	local ok, full
	ok, message, code, full = backups.classify(store.put(upload.file.name, stream.of(upload.bytes)))
	if code == "conflict" then ok, message, code = reader.verify(store, upload.file) end
	if not ok then
		return nil, ("cannot write to %s: %s"):format(store.what, message), code == "parse" and "conflict" or full or "io"
	end
	self:forget(upload)
	return true
end

---(waits) Like flush, but goes on making marks while the store is slow.
---@private
function archiver:flush_marking(via)
	return task.race(function() return self:flush() end, function()
		while true do
			task.sleep(archiver.POLL)
			self:mark_unread(via)
		end
	end)
end

---Tells the archiver that the member may be cut off, so that a quiet WAL did not mean that there were no writes.
function archiver:distrust_wal()
	self.current_at, self.unmarked = self.exact_at, self.unmarked or task.now()
end

---Returns whether the WAL has more than one chunk can hold, so that the next poll should follow at once.
---@return boolean
function archiver:behind()
	return self.size >= BACKLOG_SIZE or self.tail.more == true
end

---@private
function archiver:advance(via)
	local began = milliseconds()
	local ok, message, code = true, nil, nil ---@type any, string?, Code?
	if self:needs_encryption() then return nil, NEEDS_ENCRYPTION, "usage" end
	if not self.checked then ok, message, code = self:check_length(via) end
	if ok then ok, message, code = self:collect() end
	if ok and self.size >= BACKLOG_SIZE then self:mark_unread(via) end
	if not ok or self.size >= BACKLOG_SIZE then return ok, message, code end
	if self:holds_writes() then self:note_write() end
	if self.unmarked then return self:mark(via) end
	self.current_at = began
	return true
end

---(waits) Reads what the member has committed, and stores a chunk if one is due.
---@param via Via
---@param options {hold: boolean?}?  hold: store nothing yet
---@return true?, string?, Code?  "conflict" if the series cannot be continued
function archiver:poll(via, options)
	local ok, message, code = self:advance(via)
	local marked = self.marks[#self.marks]
	if self.size >= BACKLOG_SIZE and not marked and self.last then
		self:add_late_mark(self.last)
		self.unmarked = self.waiting_since
	end
	if options and options.hold then return ok, message, code end
	local interval = self.settings.continuous --[[@as number]]
	local due = self.waiting_since and task.now() - self.waiting_since >= interval - archiver.POLL
	if ok and not due and not self.upload and self.size < CHUNK_SIZE then return true end
	local flushed, flush_error, flush_code = self:flush_marking(via)
	if not ok then return nil, message, code end
	return flushed, flush_error, flush_code
end

---A killed etcd may not have written its last commit index, but it applies only committed entries.
---@private
function archiver:collect_applied(applied)
	local held = self.tail.held
	for _, entry in ipairs(held) do
		if entry.index > applied or held[#held].index < applied then break end
		local ok, message, code = self:add(entry)
		if not ok then return nil, message, code end
	end
	return true
end

---Marks the entries of a stopped member. Its database takes the place of a marker's response.
---@private
function archiver:mark_stopped(state)
	local newest, exact = self.entries[#self.entries], nil
	if state.revision and state.revision >= self.stored.revision and self.last.index >= state.applied then
		for _, entry in ipairs(self.entries) do exact = entry.index <= state.applied and entry or exact end
	end
	if exact then self:add_mark(exact, { time = state.time, revision = state.revision }) end
	if newest ~= exact then self:add_mark(newest, { time = state.time }) end
end

---(waits) Stores all that a stopped member has committed. Call it instead of `poll`; it sends no request to etcd.
---@param state {applied: integer, revision: integer?, time: integer}  the index and the revision of the member's
---database, and when it stopped, as Unix time in milliseconds
---@return true?, string?, Code?
function archiver:drain(state)
	if self:needs_encryption() then return nil, NEEDS_ENCRYPTION, "usage" end
	repeat
		local ok, message, code = self:collect()
		if ok and not self.tail.more then ok, message, code = self:collect_applied(state.applied) end
		if not ok or not self.unmarked then return ok, message, code end
		self:mark_stopped(state)
		ok, message, code = self:flush()
		if not ok then return nil, message, code end
	until not self.tail.more
	return true
end

return archiver
