-- Reads a series of the WAL archive from the store, in order.
--
-- Invariant: it returns every archived entry after the starting index exactly once, or fails by naming a file.
-- SPDX-License-Identifier: MIT
local archive = require "history.points.archive"
local backups = require "history.backups"
local chunk = require "backup.archive.chunk"
local tables = require "util.tables"

---@class ArchiveReader
---@field index integer  everything up to here has been returned
---@field private settings BackupSettings
---@field private series Series
---@field private files ArchiveFile[]  without those that have failed
---@field private failed table<string, true>
---@field private chain ArchiveFile[]  the files to read next, last one first
---@field file ArchiveFile?  being read
---@field private chunks (fun(): Chunk?, string?, Code?)?
---@field private previous {header: ChunkHeader, entries: ArchivedEntry[], name: string}?
local reader = {}
reader.__index = reader

---@class ArchiveBatch
---@field header ChunkHeader
---@field entries ArchivedEntry[]  without those that were returned before

local function failure(store, file, message, code)
	local form = code == "parse" and "the archive file %s in %s is damaged: %s"
		or "cannot read the archive file %s in %s: %s"
	return nil, form:format(file.name, store.what, message), code
end

local function belongs(header, file, last)
	return header.cluster_id == file.cluster_id and header.series == file.series and header.last <= file.last
		and (last and header.first <= last + 1 and header.last > last or not last and header.first == file.first)
end

---Returns an iterator over the verified chunks of a file, which (waits and) fails unless they match the file's name.
---@param store BackupStore
---@param file ArchiveFile
---@return fun(): Chunk?, string?, Code?
function reader.chunks_of(store, file)
	local chunks, last = chunk.split(store.get(file.name)), nil
	return function()
		local found, message, code = chunks()
		if message then return failure(store, file, message, code) end
		if not found and last == file.last then return nil end
		if not found then return failure(store, file, "it is truncated", "parse") end
		if not belongs(found.header, file, last) then return failure(store, file, "it does not match its name", "parse") end
		last = found.header.last
		return found
	end
end

---(waits) Verifies a file without decrypting it, and returns the header of its last chunk.
---@param store BackupStore
---@param file ArchiveFile
---@return ChunkHeader?, string?, Code?
function reader.verify(store, file)
	local chunks, header = reader.chunks_of(store, file), nil
	while true do
		local found, message, code = chunks()
		if message then return nil, message, code end
		if not found then return header end
		header = found.header
	end
end

---(waits) Describes the hole between an index and a later file.
---@param store BackupStore
---@param index integer
---@param beyond ArchiveFile?
---@return string
function reader.hole(store, index, beyond)
	if not beyond then return ("the WAL archive in %s has nothing after index %d"):format(store.what, index) end
	local found = reader.chunks_of(store, beyond)()
	local lost = found and archive.parse(found.header.previous or "")
	return ("the WAL archive in %s lacks the entries %d to %d: %s is missing before %s"):format(store.what, index + 1,
		beyond.first - 1, lost and "the file " .. lost.name or "a file", beyond.name)
end

---@param settings BackupSettings|{to: BackupStore}
---@param series Series
---@param index integer  start after this one
---@return ArchiveReader
function reader.new(settings, series, index)
	return setmetatable({ settings = settings, series = series, files = series.files, index = index, failed = {},
		chain = {} }, reader)
end

---Opens the file that continues the series. Returns false and the file beyond the hole if there is none.
---@private
function reader:open()
	local beyond
	if not self.chain[1] then
		local chain
		chain, beyond = archive.chain(self.files, self.index)
		for i, file in ipairs(chain) do self.chain[#chain + 1 - i] = file end
	end
	self.file = table.remove(self.chain)
	self.chunks = self.file and reader.chunks_of(self.settings.to, self.file)
	return self.file ~= nil, beyond
end

---Another file may hold the same entries, above all if the coordinator has just joined this one into a pack.
---@private
function reader:replace_file(code)
	self.failed[self.file.name] = true
	local list = code == "missing" and backups.list(self.settings.to)
	local files = list and archive.files(list.others, self.series.cluster_id)[self.series.number] or self.files
	self.files = tables.filter(files, function(file) return not self.failed[file.name] end)
	self.chain = {}
	return (self:open())
end

local function within(entries, first, last)
	return tables.filter(entries, function(entry) return entry.index >= first and entry.index <= last end)
end

-- Two coordinators may have archived the same entries.
local function agree(previous, header, entries)
	if header.first == previous.header.last + 1 then
		return (header.previous_term or previous.header.term) == previous.header.term
	end
	local first, last = math.max(header.first, previous.header.first), previous.header.last
	local a, b = within(previous.entries, first, last), within(entries, first, last)
	for i = 1, math.max(#a, #b) do
		if not a[i] or not b[i] or a[i].index ~= b[i].index or a[i].data ~= b[i].data then return false end
	end
	return true
end

---@private
function reader:accept(found)
	local store, header, previous = self.settings.to, found.header, self.previous
	local entries, message, code = chunk.entries(found, self.settings.decrypt)
	if not entries then return failure(store, self.file, message, code) end
	if previous and not agree(previous, header, entries) then
		return nil, ("the archive files %s and %s in %s come from different histories of the cluster")
			:format(previous.name, self.file.name, store.what), "conflict"
	end
	local batch = { header = header, entries = within(entries, self.index + 1, header.last) }
	self.previous, self.index = { header = header, entries = entries, name = self.file.name }, header.last
	return batch
end

---(waits) Returns the next chunk that has new entries.
---@private
---@return Chunk?, string?, Code?
function reader:fetch()
	while true do
		if not self.chunks then
			local opened, beyond = self:open()
			if not opened then return nil, reader.hole(self.settings.to, self.index, beyond), "missing" end
		end
		local found, message, code = self.chunks()
		if found and found.header.last > self.index then return found end
		if message and not ((code == "missing" or code == "parse") and self:replace_file(code)) then
			return nil, message, code
		end
		if not found and not message then self.chunks = nil end
	end
end

---(waits) Returns the next chunk's entries. The code is "missing" at a hole, and also at the end of the series. If only
---the entries cannot be decoded, as without their key, the fourth result is the header, and the reader can `skip` it.
---@return ArchiveBatch?, string?, Code?, ChunkHeader?
function reader:next()
	local found, message, code = self:fetch()
	if not found then return nil, message, code end
	local batch
	batch, message, code = self:accept(found)
	return batch, message, code, not batch and code ~= "conflict" and found.header or nil
end

---Goes on after a chunk.
---@param header ChunkHeader
function reader:skip(header)
	self.previous, self.index = nil, header.last
end

---(waits) Like next, but returns only the header, which needs no key.
---@return ChunkHeader?, string?, Code?
function reader:next_header()
	local found, message, code = self:fetch()
	if found then self:skip(found.header) end
	return found and found.header, message, code
end

return reader
