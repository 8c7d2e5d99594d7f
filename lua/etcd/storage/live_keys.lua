-- Reads the keys that exist in an etcd database, in key order.
--
-- The database has a row for each write, in revision order, and a key's last row is its state. An external merge sort
-- finds those rows, so memory does not grow with the number of keys.
-- SPDX-License-Identifier: MIT
local crypto = require "core.crypto"
local database = require "etcd.storage.database"
local fs = require "core.fs"
local garbage = require "util.garbage"
local privilege = require "core.privilege"
local protobuf = require "etcd.protobuf"
local task = require "core.task"

local live_keys = {}

local RUN_BYTES, ENTRY_OVERHEAD = 2 << 20, 128 -- sorted in memory at a time; what Lua needs besides a key's bytes
local TIME_SLICE = 0.1 -- seconds of work before a signal is noticed
local TOMBSTONE_LENGTH = 18 -- of a row's key: the revision, and a "t" that marks a deletion
local KEY, VALUE, LEASE = 1, 5, 6 -- fields of mvccpb.KeyValue
local LOCATION, LOCATION_SIZE = "<i8I4", 12 -- a row's offset and size in the database; a deletion has size 0

---@class LiveKey
---@field key string
---@field value string
---@field lease integer?

---@class LiveKeys  Closing it closes its files.
---@field next fun(): LiveKey|false|nil, string?  false at the end

---@alias SortedRun fun(): string?, string?  returns the next key and its LOCATION; raises after an I/O error

---@return SortedRun
local function sorted(locations)
	local keys, i = {}, 0
	for key in pairs(locations) do keys[#keys + 1] = key end
	table.sort(keys) -- by bytes, since the locale is always "C"
	return function()
		i = i + 1
		return keys[i], locations[keys[i]]
	end
end

---@return SortedRun
local function merged(older, newer)
	local old_key, old_location = older()
	local new_key, new_location = newer()
	return function()
		local key, location = new_key, new_location
		if old_key and (not new_key or old_key < new_key) then key, location = old_key, old_location end
		if key and key == old_key then old_key, old_location = older() end
		if key and key == new_key then new_key, new_location = newer() end
		return key, location
	end
end

local function check(result, message)
	return result or error(message or "a file ended early", 0)
end

local function yield_if_due(self)
	garbage.limit()
	if task.now() < self.yield_at then return end
	task.sleep(0)
	self.yield_at = task.now() + TIME_SLICE
end

-- Writes a run to a file without a name, and returns a run that reads it.
---@return SortedRun
local function spilled(self, run)
	local path = ("%s/keys-%s"):format(self.dir, crypto.hex(crypto.random(8)))
	local file, count = check(privilege.open(path, "w+x")), 0
	self.files[file] = true
	fs.remove(path)
	for key, location in run do
		check(file:write(location, string.pack("<s4", key)))
		count = count + 1
		yield_if_due(self)
	end
	check(file:seek "set")
	return function()
		if count == 0 then
			self.files[file] = nil
			file:close()
			return nil
		end
		count = count - 1
		local location, length = check(file:read(LOCATION_SIZE)), check(file:read(4))
		return check(file:read((string.unpack("<I4", length)))), location
	end
end

-- Runs of equal size are merged as they arise, which keeps the number of open files logarithmic.
---@return SortedRun
local function sort_rows(self, path, prefix, run_bytes)
	local runs, spills, locations, bytes = {}, 0, {}, 0
	check(database.each(path, "key", function(revision, row, offset)
		yield_if_due(self)
		local fields = protobuf.decode(row)
		local key = fields and fields[KEY]
		if type(key) ~= "string" then return fields ~= nil and key == nil end -- etcdutl's revision bump has none
		if key:sub(1, #prefix) ~= prefix then return true end
		locations[key] = string.pack(LOCATION, offset, #revision == TOMBSTONE_LENGTH and 0 or #row)
		bytes = bytes + #key + ENTRY_OVERHEAD
		if bytes < run_bytes then return true end
		local run, carry = sorted(locations), spills
		while carry & 1 == 1 do run, carry = merged(table.remove(runs), run), carry >> 1 end
		table.insert(runs, spilled(self, run))
		spills, locations, bytes = spills + 1, {}, 0
		return true
	end))
	local run = sorted(locations)
	while runs[1] do run = merged(table.remove(runs), run) end
	return run
end

---@return LiveKey|false
local function read_next(self)
	for key, location in self.run do
		yield_if_due(self)
		local offset, size = string.unpack(LOCATION, location)
		if size > 0 then
			check(self.database:seek("set", offset))
			local fields = protobuf.decode(check(self.database:read(size)))
			check(fields and fields[KEY] == key, "the database changed while it was read")
			---@cast fields table
			return { key = key, value = fields[VALUE] or "", lease = fields[LEASE] ~= 0 and fields[LEASE] or nil }
		end
	end
	return false
end

local function close(self)
	for file in pairs(self.files) do file:close() end
	self.files = {}
end

local function protected(self, step)
	local ok, result = pcall(step, self)
	if ok then return result end
	close(self)
	if type(result) ~= "string" then error(result, 0) end
	return nil, "cannot read the keys of the snapshot: " .. result
end

---(waits) Reads the whole database once.
---@param path string  a snapshot, or a database that no etcd is writing to
---@param prefix string
---@param dir string  for temporary files, of up to twice the size of the matching keys without their values
---@param run_length integer?  sorts about this many keys at a time, instead of 2 MiB
---@return LiveKeys?, string?
function live_keys.open(path, prefix, dir, run_length)
	local self = setmetatable({ files = {}, dir = dir, yield_at = 0 }, { __close = close })
	function self.next() return protected(self, read_next) end
	return protected(self, function()
		self.database = check(privilege.open(path))
		self.files[self.database] = true
		self.run = sort_rows(self, path, prefix, run_length and run_length * ENTRY_OVERHEAD or RUN_BYTES)
		return self
	end)
end

return live_keys
