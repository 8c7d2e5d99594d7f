-- The format of a chunk of the WAL archive; see docs/internals/stored-formats.md. A chunk says how long it is and
-- carries its own checksum, so chunks can be joined and verified without the key that decrypts them.
-- SPDX-License-Identifier: MIT
local check = require "script.check"
local crypto = require "core.crypto"
local encoding = require "backup.encoding"
local format = require "util.format"
local json = require "core.json"

local chunk = {}

local MAGIC = "RAFTLOG\n"
local PREFIX, RECORD = "<c8I4I4", "<i8s4"
local PREFIX_SIZE, RECORD_SIZE, CHECKSUM_SIZE = 16, 12, 32
local HEADER_LIMIT, PAYLOAD_LIMIT = 16 << 20, 256 << 20 -- bytes

---@class ArchiveMark  A point in the Raft log whose time is known.
---@field index integer
---@field time integer  Unix time in milliseconds by which the entry was committed
---@field revision integer?  after the entry; exact
---@field since integer?  the entries after the previous mark were read late: all that is known is that they follow this

---@class ChunkHeader
---@field cluster_id string
---@field series integer
---@field version string  see ArchivePosition
---@field first integer
---@field last integer
---@field term integer  of the entry at `last`
---@field digest string  of that entry's data
---@field previous_term integer?  of the entry before `first`
---@field previous string?  the name of the file that ended there
---@field marks ArchiveMark[]  the last one is at `last`
---@field compress "zstd"?
---@field encrypted boolean?

---@class Chunk
---@field header ChunkHeader
---@field payload string
---@field parts string[]  the whole chunk, in pieces

---@class ArchivedEntry
---@field index integer
---@field data string  an InternalRaftRequest

local count, time = check.whole(0, 1 << 61), check.whole(0, 1 << 47)

local function optional(value, validate)
	return value == nil or not validate(value)
end

local function valid_marks(header)
	local index = header.first - 1
	for _, mark in ipairs(type(header.marks) == "table" and header.marks or {}) do
		if type(mark) ~= "table" or count(mark.index) or mark.index <= index or time(mark.time)
			or not optional(mark.revision, count) or not optional(mark.since, time) then
			return false
		end
		index = mark.index
	end
	return index == header.last
end

local function valid_header(header)
	if type(header) ~= "table" then return false end
	for _, key in ipairs { "series", "first", "last", "term" } do
		if math.type(header[key]) ~= "integer" or count(header[key]) then return false end
	end
	return header.first <= header.last and valid_marks(header) and not check.text(header.cluster_id)
		and not check.text(header.version) and not check.text(header.digest) and optional(header.previous_term, count)
		and optional(header.previous, check.text) and (header.compress or "zstd") == "zstd"
		and optional(header.encrypted, check.boolean)
end

---Returns what identifies an entry's data in a header.
---@param data string?
---@return string
function chunk.digest(data)
	return crypto.hex(crypto.sha256(data or "")):sub(1, 16)
end

---(waits) Returns the bytes of a chunk.
---@param settings {compress: "zstd"?, encrypt: string[]?}
---@param header ChunkHeader  gets the fields `compress` and `encrypted`
---@param entries ArchivedEntry[]
---@return string?, string?, Code?
function chunk.encode(settings, header, entries)
	local records = {}
	for i, entry in ipairs(entries) do records[i] = RECORD:pack(entry.index, entry.data) end
	local payload = table.concat(records)
	if #payload > PAYLOAD_LIMIT // 2 then return nil, "a Raft entry is too large to archive", "usage" end
	if payload ~= "" then
		header.compress, header.encrypted = settings.compress, settings.encrypt and true
		local encoded, message, code = encoding.encode(settings, payload)
		if not encoded then return nil, message, code end
		payload = encoded
	end
	local text = json.encode(header)
	local bytes = PREFIX:pack(MAGIC, #text, #payload) .. text .. payload
	return bytes .. crypto.sha256(bytes)
end

local function parse(prefix, text, payload, checksum)
	local digest = crypto.digest()
	digest:add(prefix .. text)
	digest:add(payload)
	if digest:value() ~= checksum then return nil, "its SHA-256 checksum is wrong", "parse" end
	local header = json.decode(text)
	local ok, message = format.check(header, "the chunk")
	if not ok then return nil, message, "usage" end
	if not valid_header(header) then return nil, "its header is invalid", "parse" end
	return { header = header, payload = payload, parts = { prefix, text, payload, checksum } }
end

-- Returns a function that (waits and) takes exactly so many bytes, or nil and how many were left at the end.
local function taker(read)
	local buffer, offset = "", 0
	return function(size)
		local parts, missing = {}, size
		while missing > 0 do
			if offset == #buffer then
				local bytes, message, code = read()
				if message then return nil, message, code ~= "parse" and code or "io" end
				if not bytes then return nil, size - missing end
				buffer, offset = bytes, 0
			end
			local length = math.min(missing, #buffer - offset)
			parts[#parts + 1] = length == #buffer and buffer or buffer:sub(offset + 1, offset + length)
			offset, missing = offset + length, missing - length
		end
		return table.concat(parts)
	end
end

---Returns an iterator over the chunks of a file. It (waits and) returns nil at the end, or nil, message, code. The code
---is "parse" if the file is damaged.
---@param read Parts
---@return fun(): Chunk?, string?, Code?
function chunk.split(read)
	local take = taker(read)
	local function failure(message, code)
		if code then return nil, message, code end
		return nil, "it is truncated", "parse"
	end
	return function()
		local prefix, message, code = take(PREFIX_SIZE)
		if message == 0 then return nil end
		if not prefix then return failure(message, code) end
		local magic, header_size, payload_size = PREFIX:unpack(prefix)
		if magic ~= MAGIC or header_size > HEADER_LIMIT or payload_size > PAYLOAD_LIMIT then
			return nil, "it is not a chunk of the WAL archive", "parse"
		end
		local parts = {}
		for i, size in ipairs { header_size, payload_size, CHECKSUM_SIZE } do
			parts[i], message, code = take(size)
			if not parts[i] then return failure(message, code) end
		end
		return parse(prefix, table.unpack(parts))
	end
end

local function unpack_entries(header, payload)
	local entries, position, previous = {}, 1, header.first - 1
	while position <= #payload do
		local remaining = #payload - position + 1 - RECORD_SIZE
		if remaining < 0 or ("<I4"):unpack(payload, position + 8) > remaining then return nil end
		local index, data, following = RECORD:unpack(payload, position)
		if index <= previous or index > header.last then return nil end
		entries[#entries + 1], previous, position = { index = index, data = data }, index, following
	end
	return entries
end

---(waits) Returns the entries of a chunk. The indexes that it skips changed nothing that a restore keeps.
---@param found Chunk
---@param decrypt string[]?  the policy's `backup.decrypt`
---@return ArchivedEntry[]?, string?, Code?
function chunk.entries(found, decrypt)
	local header = found.header
	if header.encrypted and not decrypt then
		return nil, "it is encrypted; set the policy key backup.decrypt to the command that decrypts it", "decrypt"
	end
	local payload = found.payload
	if header.compress or header.encrypted then
		local settings = { compress = header.compress, decrypt = header.encrypted and decrypt or nil }
		local decoded, message, code = encoding.decode(settings, payload, PAYLOAD_LIMIT)
		if not decoded then return nil, message, code end
		payload = decoded
	end
	local entries = unpack_entries(header, payload)
	if not entries then return nil, "its entries are invalid", "parse" end
	return entries
end

return chunk
