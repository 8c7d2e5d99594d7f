-- A WAL directory that a spec appends to, record by record.
-- SPDX-License-Identifier: MIT
local core = require "core.wal"
local framed = require "spec.support.framed"

local wal_log = {}

local METADATA, ENTRY, STATE, CHECKSUM, SNAPSHOT = 1, 2, 3, 4, 5

---Encodes pairs of a field number and an integer or string.
function wal_log.message(number, value, ...)
	if not number then return "" end
	return (type(value) == "string" and framed.bytes or framed.int)(number, value) .. wal_log.message(...)
end

local message = wal_log.message

---The default data is a put of the key "TERM/INDEX".
function wal_log.entry(term, index, data, entry_type)
	data = data or message(4, message(1, term .. "/" .. index))
	return { ENTRY, message(1, entry_type or 0, 2, term, 3, index, 4, data) }
end

function wal_log.commit(index) return { STATE, message(1, 1, 3, index) } end
function wal_log.vote(term, committed) return { STATE, message(1, term, 2, 1, 3, committed) } end
function wal_log.snapshot(term, index) return { SNAPSHOT, message(1, index, 2, term) } end

wal_log.SNAPSHOT_FILE = message(1, core.sum "members", 2, "members")

---Returns the frames of records {type, data}, and the checksum that follows `sum`.
function wal_log.frames(records, sum)
	local frames = {}
	for i, record in ipairs(records) do
		sum = core.sum(record[2], sum)
		frames[i] = framed.padded(message(1, record[1], 2, sum, 3, record[2]))
	end
	return table.concat(frames), sum
end

local Log = {}
Log.__index = Log

---Writes bytes at an offset of the last segment, by default after its last record.
function Log:write(bytes, offset)
	local file <close> = assert(io.open(self.path, "r+b"))
	assert(file:seek("set", offset or self.offset) and file:write(bytes))
end

function Log:append(...)
	local bytes
	bytes, self.sum = wal_log.frames({ ... }, self.sum)
	self:write(bytes)
	self.offset = self.offset + #bytes
	return self
end

---Begins a preallocated segment, named after the index of its first entry.
function Log:cut(index)
	self.path, self.offset = ("%s/%016x-%016x.wal"):format(self.dir, #self.paths, index), 0
	table.insert(self.paths, self.path)
	assert(assert(io.open(self.path, "wb")):write(("\0"):rep(4096))):close()
	return self:append({ CHECKSUM, "" }, { METADATA, message(1, 1, 2, self.cluster) })
end

---Creates a WAL in an existing directory.
function wal_log.create(dir, cluster)
	return setmetatable({ dir = dir, cluster = cluster or 1, paths = {}, sum = 0 }, Log):cut(0)
		:append(wal_log.snapshot(0, 0))
end

return wal_log
