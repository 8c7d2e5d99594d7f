-- Reads and removes the alarms in a copy of a snapshot. etcdutl keeps them, so the restored cluster would refuse writes
-- on behalf of a member that no longer exists. This cannot wait until etcd is up: after `run`, only etcd is running.
-- SPDX-License-Identifier: MIT
local database = require "etcd.storage.database"
local etcd = require "core.etcd"
local privilege = require "core.privilege"
local protobuf = require "etcd.protobuf"

local stored_alarms = {}

local COUNT_OFFSET = 10 -- of the element count in a bbolt page's header
local CORRUPT = "\x10\x02" -- how a key ends: the protobuf field AlarmMember.alarm

---Returns the members that a CORRUPT alarm names, or nil if there is no such alarm. The list is empty if the leader
---could not tell which member is wrong.
---@param path string  of a snapshot or a database
---@return table<Id, true>?
function stored_alarms.corrupt(path)
	local members
	for _, key in ipairs(database.keys(path, "alarm")) do
		if key:sub(-#CORRUPT) == CORRUPT then
			local id = (protobuf.decode(key) or {})[1]
			members = members or {}
			if math.type(id) and id ~= 0 then members[assert(etcd.decimal(("%x"):format(id)))] = true end
		end
	end
	return members
end

local function overwrite(path, offset, bytes)
	local file <close>, message = privilege.open(path, "r+")
	if not file then return nil, message end
	file:setvbuf "no" -- so that write reports the error
	local position, seek_error = file:seek("set", offset)
	if not position then return nil, seek_error end
	return file:write(bytes)
end

---Removes every alarm. This edits the file in place, which invalidates its trailing checksum.
---@param path string  never a database that etcd uses
---@return boolean? changed, string? message, Code? code
function stored_alarms.disarm(path)
	local page, offset = database.leaf_page(path, "alarm")
	if not page or string.unpack("<I2", page, COUNT_OFFSET + 1) == 0 then return false end
	local ok, message = overwrite(path, offset + COUNT_OFFSET, string.pack("<I2", 0))
	if ok then return true end
	return nil, ("cannot write to %s to clear the backup's alarms: %s"):format(path, message), "io"
end

return stored_alarms
