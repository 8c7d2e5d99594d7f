-- sdk.store: building blocks for marker stores and backup stores.
-- SPDX-License-Identifier: MIT
local fork = require "util.fork"
local fs = require "core.fs"
local marker_format = require "etcd.marker_format"
local mounts = require "etcd.storage.mounts"

local PART = 1 << 20 -- bytes

---@class sdk.store
local store = {}

---Returns the text that a marker store saves.
---@type fun(marker: Marker): string
store.encode_marker = marker_format.text

---Parses and validates that text.
---@type fun(text: string): Marker?, string?, Code?
store.decode_marker = marker_format.parse

---Validates an absolute path, and removes trailing slashes.
---@param value any
---@return string? expected, string? path
function store.absolute_path(value)
	if type(value) ~= "string" or not value:find "^/" or value:find "\0" then return "an absolute path" end
	return nil, mounts.plain(value)
end

---Returns a message if `mount`, or a volume that fstab lists above `path`, is not mounted. Such a store looks empty.
---@param location {path: string, mount: string?}
---@param mountinfo string  the contents of /proc/self/mountinfo
---@param fstab string  the contents of /etc/fstab
---@return string?
function store.not_mounted(location, mountinfo, fstab)
	if location.mount and not mounts.at(mountinfo)[location.mount] then return location.mount .. " is not mounted" end
	local dir = mounts.missing(mounts.expected(fstab, location.path), mountinfo)
	return dir and dir .. " is in /etc/fstab and is not mounted"
end

-- The bytes are the second result because a recording stores the first.
local function read_part(path, offset)
	local file <close>, message = io.open(path, "rb")
	if not file then return nil, "cannot read " .. message, select(3, fs.read(path, 0)) or "io" end
	local position, bytes
	position, message = file:seek("set", offset)
	if position then bytes, message = file:read(PART) end
	if message then return nil, ("cannot read %s: %s"):format(path, message), "io" end
	return true, bytes
end

---Returns a reader of a file of any size. Each read runs in a child process, so a hung mount only causes a timeout.
---@param path string
---@return Parts
function store.file_reader(path)
	local offset, ended = 0, false
	return function()
		if ended then return nil end
		local ok, result, code = fork.call(path, read_part, path, offset)
		if not ok then return nil, result, code end
		offset, ended = offset + PART, #(result or "") < PART
		return result
	end
end

return store
