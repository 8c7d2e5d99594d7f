-- mounts.lua - which volumes should be mounted and are not.  Where a machine may start without them (`nofail`), their
-- data looks like an empty directory.
-- SPDX-License-Identifier: MIT
local tables = require "util.tables"

local mounts = {}

-- A directory without the / at its end.
---@param dir string
---@return string
function mounts.plain(dir)
	return dir:match "^.*[^/]" or dir:sub(1, 1)
end

---Prefixes the advice to create a directory, or to make it writable, with the advice to mount its volume. A node
---without its data and state directories looks new, and nothing need record that they were on a volume.
---@param dir string
---@param step string
---@return string
function mounts.advise_first(dir, step)
	return ("if %s belongs on a volume that is not mounted, mount that first, because nodes that start without their "
		.. "volumes can bootstrap an empty cluster; otherwise %s"):format(dir, step)
end

local function unescape(word)
	return mounts.plain((word:gsub("\\([0-3][0-7][0-7])", function(octal) return string.char(tonumber(octal, 8)) end)))
end

-- Returns the rest of a path that is `dir` or lies below it, such as "/" or "/name/".
local function below(dir, path)
	dir, path = dir == "/" and dir or dir .. "/", path .. "/"
	return path:sub(1, #dir) == dir and path:sub(#dir) or nil
end

-- The words at this position of each line, where they are paths.
local function paths_of(text, position)
	local found = {}
	for line in text:gmatch "[^\n]+" do
		local n = 0
		for word in line:gmatch "%S+" do
			if word:sub(1, 1) == "#" then break end
			n = n + 1
			if n == position and word:sub(1, 1) == "/" then found[unescape(word)] = true end
		end
	end
	return found
end

-- The directories at which a volume is mounted.
---@param mountinfo string  of /proc/self/mountinfo
---@return table<string, true>
function mounts.at(mountinfo)
	return paths_of(mountinfo, 5)
end

-- The directories on the way to any of these paths where /etc/fstab has a volume.  The root is always mounted, though a
-- changed one may not be listed.
---@param fstab string
---@param ... string
---@return string[]
function mounts.expected(fstab, ...)
	local found = {}
	for dir in pairs(paths_of(fstab, 2)) do
		for _, path in ipairs { ... } do
			if dir ~= "/" and below(dir, path) then table.insert(found, dir) end
		end
	end
	return found
end

-- The first of these directories at which no volume is mounted.
---@param dirs string[]
---@param mountinfo string
---@return string?
function mounts.missing(dirs, mountinfo)
	local mounted = dirs[1] and mounts.at(mountinfo)
	for _, dir in ipairs(dirs) do
		if not mounted[dir] then return dir end
	end
end

local MOUNT = "\n(%d+) (%d+) (%S+) (%S+) (%S+) ?(%S*)([^\n]*)"

local parsed = {} -- the last mount table, which callers ask about several paths

local function parse(mountinfo)
	if parsed.text == mountinfo then return parsed.list, parsed.listed end
	local list, listed = {}, {}
	for id, parent, device, root, point, flags, rest in ("\n" .. mountinfo):gmatch(MOUNT) do
		listed[id] = id ~= parent
		list[#list + 1] = { id = id, parent = parent, device = device, root = root, point = unescape(point), flags = flags,
			rest = rest }
	end
	parsed = { text = mountinfo, list = list, listed = listed }
	return list, listed
end

-- Returns the mounts that a lookup of this path crosses, outermost first. Mounts that others hide are not among them.
local function crossed(mountinfo, path)
	local list, listed = parse(mountinfo)
	local all, chain = tables.filter(list, function(mount) return below(mount.point, path) end), {}
	for depth = 1, #all do
		local current = chain[depth - 1]
		for _, mount in ipairs(all) do
			local child = current and mount.parent == current.id and mount ~= current
				or not current and not listed[mount.parent]
			if child and (not chain[depth] or #mount.point < #chain[depth].point) then chain[depth] = mount end
		end
		if not chain[depth] then break end
	end
	return chain
end

---Returns the mount point of the volume that holds a path, or nil for the root file system. A directory that is
---bind-mounted on itself, as systemd's StateDirectory= does, is no volume.
---@param mountinfo string
---@param path string  absolute, without symbolic links
---@return string?
function mounts.holding(mountinfo, path)
	local function source(mount)
		return mount.device .. " " .. unescape(mount.root):gsub("/$", "") .. below(mount.point, path)
	end
	local chain = crossed(mountinfo, path)
	for _, mount in ipairs(chain) do
		if source(mount) == source(chain[#chain]) then return mount.point ~= "/" and mount.point or nil end
	end
end

---Returns whether an absolute path without symbolic links is on a read-only mount.
function mounts.read_only(mountinfo, path)
	local mount = table.remove(crossed(mountinfo, path))
	return mount ~= nil and mount.flags:find "^ro" ~= nil
end

---@class Mount
---@field point string  of the volume; "/" for the root file system
---@field type string  "" if the mount table is unknown
---@field source string  such as a device
---@field read_only boolean  this mount is, though another of the same file system need not be
---@field failed boolean  the file system has stopped writing. Some kernels do not show that

---Describes the mount that holds an absolute path without symbolic links.
---@param mountinfo string
---@param path string
---@return Mount
function mounts.describe(mountinfo, path)
	local mount = table.remove(crossed(mountinfo, path)) or { rest = "" }
	local kind, source, options = mount.rest:match " %- (%S+) (%S*) (%S+)"
	local set, read_only = tables.set(((options or ""):gsub(",", " "))), mounts.read_only(mountinfo, path)
	read_only = read_only or kind == "overlay" and set.ro or false -- it has no upper layer
	return { point = mounts.holding(mountinfo, path) or "/", type = kind or "", source = unescape(source or ""),
		read_only = read_only, failed = set.emergency_ro or set.shutdown or set.ro and not read_only or false }
end

return mounts
