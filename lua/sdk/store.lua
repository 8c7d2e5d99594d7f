-- sdk.store: building blocks for marker stores and backup stores.
-- SPDX-License-Identifier: MIT
local file_stream = require "util.file_stream"
local marker_format = require "etcd.marker_format"
local mounts = require "etcd.storage.mounts"
local paths = require "util.paths"
local shell = require "util.shell"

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

-- Returns the mount points that fstab has on the way to a path, without symbolic links. One that lies above the volume
-- which holds the path does not matter.
local function expected_mounts(path, mountinfo, fstab)
	local real, list = paths.resolved(path), {}
	local volume = mounts.holding(mountinfo, real) or ""
	for _, dir in ipairs(mounts.expected(fstab, path, real)) do
		dir = paths.resolved(dir)
		if dir ~= "" and volume:sub(1, #dir + 1) ~= dir .. "/" then table.insert(list, dir) end
	end
	return list
end

---Returns a message if `mount`, or a volume that fstab lists above `path`, is not mounted. Such a store looks empty.
---@param location {path: string, mount: string?}
---@param mountinfo string  the contents of /proc/self/mountinfo
---@param fstab string?  the contents of /etc/fstab; nil if it is unreadable, and only a path on a volume then passes
---@return string?
function store.not_mounted(location, mountinfo, fstab)
	if location.mount and not mounts.at(mountinfo)[location.mount] then
		return ("%s is not mounted; mount the volume, or correct the option `mount` in the policy"):format(location.mount)
	end
	if not fstab then
		return not mounts.holding(mountinfo, paths.resolved(location.path))
			and ("cannot tell whether the volume of %s is mounted, because /etc/fstab cannot be read"):format(location.path)
			or nil
	end
	local dir = mounts.missing(expected_mounts(location.path, mountinfo, fstab), mountinfo)
	return dir and ("%s is in /etc/fstab but is not mounted; run `mount %s`"):format(dir, shell.path(dir))
end

---Returns a reader of a file of any size. A child process reads it, so a hung mount only causes a timeout.
---@type fun(path: string): Parts
store.file_reader = file_stream.reader

---(waits) Creates a file with mode 0600 from a reader, also in a child process. A failure may leave a partial file.
---@type fun(path: string, read: Parts): true?, string?, Code?
store.write_file = file_stream.write

return store
