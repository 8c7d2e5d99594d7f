-- Tells an empty data directory from one whose volume is not mounted. A volume is expected if /etc/fstab lists it, or
-- if it held the data at the last start, which STATE_DIR/volumes.json (`place.volumes`) records.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local json = require "core.json"
local mounts = require "etcd.storage.mounts"
local paths = require "util.paths"
local state_file = require "util.state_file"
local tables = require "util.tables"

local volumes = {}

local SYSTEM = tables.set "/dev/shm /run /tmp /var"

local function read_mountinfo()
	return fs.read("/proc/self/mountinfo", 16 << 20)
end

---Returns the mount points of the volumes that hold these directories. One on the root file system has no entry.
---@param ... string
---@return table<string, string>?  nil if the mount table cannot be read
function volumes.holding(...)
	local mountinfo, points = read_mountinfo(), {}
	if not mountinfo then return nil end
	for _, path in ipairs { ... } do
		local resolved = fs.realpath(path)
		points[path] = resolved and mounts.holding(mountinfo, resolved)
	end
	return points
end

---Like `holding`, for a host without a mount table. It misses a volume that has its parent's device.
---@param ... string
---@return table<string, string>
function volumes.by_device(...)
	local function device(path) return (fs.stat(path .. "/") or {}).device end
	local points = {}
	for _, path in ipairs { ... } do
		local point = fs.realpath(path) or ""
		while point:find "^/." and device(point) == device(point:match "^(.*)/") do point = point:match "^(.*)/" end
		points[path] = point:match "^/.+"
	end
	return points
end

---Records the volumes that hold the data and WAL directories now.
---@param place table
---@param holding table<string, string>?  from `volumes.holding`, if the caller has it
---@return true?, string?, Code?
function volumes.record(place, holding)
	holding = holding or volumes.holding(place.path, place.wal)
	if not holding then return true end
	local points = { [place.path] = holding[place.path], [place.wal] = holding[place.wal] }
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

-- Returns "is not mounted", or why that is unknown, unless `is_mounted` holds for the mount table. Without that table,
-- only a file system of its own shows that a volume is mounted.
local function absence(point, is_mounted)
	local mountinfo, message = read_mountinfo()
	if mountinfo then return not is_mounted(mountinfo) and "is not mounted" or nil end
	local inside, above = fs.stat(point, { follow = true }), fs.stat(point .. "/..", { follow = true })
	if inside and above and inside.device ~= above.device then return nil end
	return ("may not be mounted (%s)"):format(message)
end

local function from_root(path)
	return path:find "^/" and path or paths.resolved(paths.absolute(path) or path)
end

---Tells whether the volume that once held a directory is missing. One that is mounted at a point above it could only
---have been hidden by it, but any other that holds the directory now has taken its place, as in a container.
---@param point string
---@param dir string
---@return string?  "is not mounted", or why that is unknown
function volumes.absence(point, dir)
	return absence(point, function(mountinfo)
		if mounts.holding(mountinfo, point) == point then return true end
		local now = mounts.holding(mountinfo, paths.resolved(from_root(dir)))
		return now ~= nil and point:sub(1, #now + 1) ~= now .. "/"
	end)
end

---Returns whether a mount point is in /etc/fstab, or is one that the system mounts before it starts any service.
---@param point string
---@return boolean
function volumes.is_known(point)
	return SYSTEM[point] or tables.contains(mounts.expected(fs.read("/etc/fstab", 1 << 20) or "", point), point)
end

---Returns what tells the root file system of one container from another's, or nil if the root is no overlay.
---@return string?
function volumes.root_layer()
	local lines = "\n" .. (read_mountinfo() or "")
	return lines:match "\n%d+ %d+ %S+ %S+ / [^\n]- %- [%w.%-]*overlay[^\n]-,upperdir=([^,\n]*)"
end

local function missing_since_start(place)
	local record, message, problem = state_file.read(place.volumes)
	if problem == "unsupported" then return message end
	if problem and problem ~= "missing" and problem ~= "damaged" then return nil, fs.stat(place.volumes) and message end
	local points = record and type(record.mounts) == "table" and record.mounts or {}
	for _, path in ipairs { place.path, place.wal } do
		local point = points[path]
		local absent = type(point) == "string" and volumes.absence(point, path)
		if absent then
			return ("%s held etcd's data at the last start and %s; mount it. If that volume is lost, mount an empty one "
				.. "there, or delete %s to continue without it"):format(point, absent, place.volumes)
		end
	end
end

---Returns a message if a volume that may hold etcd's data is not mounted. Otherwise, the second result is the error of
---a file that could have named such a volume.
---@param place table
---@return string? missing, string? unreadable
function volumes.missing(place)
	local fstab, message, code = fs.read("/etc/fstab", 1 << 20)
	for _, dir in ipairs(mounts.expected(fstab or "", from_root(place.path), from_root(place.wal))) do
		local point = fs.realpath(dir) or dir -- `mount` follows symbolic links
		local absent = absence(point, function(mountinfo) return not mounts.missing({ point }, mountinfo) end)
		if absent then return ("%s is in /etc/fstab and %s, but may hold etcd's data; mount it"):format(dir, absent) end
	end
	local missing, unreadable
	if place.volumes then missing, unreadable = missing_since_start(place) end
	return missing, not fstab and code ~= "missing" and message or unreadable
end

return volumes
