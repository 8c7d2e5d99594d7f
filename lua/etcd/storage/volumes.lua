-- Tells an empty data directory from one whose volume is not mounted. A volume is expected if /etc/fstab lists it, or
-- if it held the data at the last start, which STATE_DIR/volumes.json (`place.volumes`) records.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local json = require "core.json"
local mounts = require "etcd.storage.mounts"
local paths = require "util.paths"
local state_file = require "util.state_file"

local volumes = {}

local function read_mountinfo()
	return (fs.read("/proc/self/mountinfo", 16 << 20))
end

---Records the volumes that hold the data and WAL directories now.
---@param place table
---@return true?, string?, Code?
function volumes.record(place)
	local mountinfo, points = read_mountinfo(), {}
	if not mountinfo then return true end
	for _, path in ipairs { place.path, place.wal } do
		local resolved = fs.realpath(path)
		points[path] = resolved and mounts.holding(mountinfo, resolved)
	end
	local before, message, problem = state_file.read(place.volumes)
	if problem == "unsupported" then return nil, message end
	local encoded, text = pcall(json.encode, { mounts = points })
	if not encoded then return nil, text end
	if next(points) then
		if before and text == json.encode(before) then return true end
		return state_file.write(place.volumes, { mounts = points })
	end
	if before or problem == "damaged" then return fs.remove(place.volumes) end
	return true
end

local function missing_since_start(place, mountinfo)
	local record, message, problem = state_file.read(place.volumes)
	if problem == "unsupported" then return message end
	local points = record and type(record.mounts) == "table" and record.mounts or {}
	for _, path in ipairs { place.path, place.wal } do
		local point = points[path]
		if type(point) == "string" and mounts.holding(mountinfo, point) ~= point then
			return ("%s held etcd's data at the last start and is not mounted; mount it. If that volume is lost, mount "
				.. "an empty one there, or delete %s to continue without it"):format(point, place.volumes)
		end
	end
end

local function from_root(path)
	return path:find "^/" and path or paths.resolved(paths.absolute(path) or path)
end

---Returns a message if a volume that may hold etcd's data is not mounted.
---@param place table
---@return string?
function volumes.missing(place)
	local expected = mounts.expected(fs.read("/etc/fstab", 1 << 20) or "", from_root(place.path), from_root(place.wal))
	local mountinfo = (expected[1] or place.volumes and fs.stat(place.volumes)) and read_mountinfo()
	if not mountinfo then return nil end
	for _, dir in ipairs(expected) do
		if mounts.missing({ fs.realpath(dir) or dir }, mountinfo) then -- `mount` follows symbolic links
			return ("%s is in /etc/fstab and is not mounted, but may hold etcd's data; mount it"):format(dir)
		end
	end
	return place.volumes and missing_since_start(place, mountinfo)
end

return volumes
