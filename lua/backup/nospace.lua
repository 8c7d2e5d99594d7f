-- Removes NOSPACE alarms from a copy of a snapshot. etcdutl keeps them, so the restored cluster would refuse writes on
-- behalf of a member that no longer exists. This cannot wait until etcd is up: after `run`, only etcd is running.
-- SPDX-License-Identifier: MIT
local database = require "etcd.storage.database"

local nospace = {}

-- A bbolt leaf page is a header that includes the element count, followed by the elements. An element holds flags, the
-- offset of its key from the element itself, the key size and the value size.
local HEADER_SIZE, COUNT_OFFSET = 16, 10
local ELEMENT, ELEMENT_SIZE = "<I4I4I4I4", 16
local NOSPACE = "\x10\x01" -- how a key ends: the protobuf field AlarmMember.alarm

-- Returns a new header and element array for the page, or nil if it has no such alarm. The keys stay where they are.
local function without_nospace(page)
	local count, kept = string.unpack("<I2", page, COUNT_OFFSET + 1), {}
	for i = 0, count - 1 do
		local at = HEADER_SIZE + i * ELEMENT_SIZE + 1
		local flags, offset, key_size, value_size = string.unpack(ELEMENT, page, at)
		if offset > #page then return nil end
		if page:sub(at + offset, at + offset + key_size - 1):sub(-#NOSPACE) ~= NOSPACE then
			kept[#kept + 1] = string.pack(ELEMENT, flags, offset + (i - #kept) * ELEMENT_SIZE, key_size, value_size)
		end
	end
	if #kept == count then return nil end
	return page:sub(1, COUNT_OFFSET) .. string.pack("<I2", #kept) .. page:sub(COUNT_OFFSET + 3, HEADER_SIZE)
		.. table.concat(kept)
end

local function overwrite(path, offset, bytes)
	local file <close>, message = io.open(path, "r+b")
	if not file then return nil, message end
	file:setvbuf "no" -- so that write reports the error
	local position, seek_error = file:seek("set", offset)
	if not position then return nil, seek_error end
	return file:write(bytes)
end

---Edits the file in place, which invalidates its trailing checksum. Other alarms stay.
---@param path string  never a database that etcd uses
---@return boolean? changed, string? message, Code? code
function nospace.disarm(path)
	local page, offset = database.leaf_page(path, "alarm")
	local patch = page and without_nospace(page)
	if not patch then return false end
	local ok, message = overwrite(path, offset, patch)
	if ok then return true end
	return nil, ("cannot write to %s to clear the backup's NOSPACE alarm: %s"):format(path, message), "io"
end

return nospace
