-- mounts.lua - which volumes should be mounted and are not.  Where a machine may start without them (`nofail`), their
-- data looks like an empty directory.
-- SPDX-License-Identifier: MIT
local mounts = {}

-- A directory without the / at its end.
---@param dir string
---@return string
function mounts.plain(dir)
	return dir:find "^/+$" and "/" or (dir:gsub("/+$", ""))
end

-- The words at this position of each line, where they are paths.
local function paths_of(text, position)
	local found = {}
	for line in text:gmatch "[^\n]+" do
		local n = 0
		for word in line:gmatch "%S+" do
			if word:sub(1, 1) == "#" then break end
			n = n + 1
			if n == position and word:sub(1, 1) == "/" then
				local dir = word:gsub("\\([0-3][0-7][0-7])", function(octal) return string.char(tonumber(octal, 8)) end)
				found[mounts.plain(dir)] = true
			end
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
			if dir ~= "/" and (path .. "/"):sub(1, #dir + 1) == dir .. "/" then table.insert(found, dir) end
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

return mounts
