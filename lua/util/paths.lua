-- Resolves and compares file paths. The files need not exist.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"

local paths = {}

---Resolves a relative path against the working directory. ".." is kept, because it may follow a symbolic link.
---@param path string
---@return string? path, string? message, Code? code
function paths.absolute(path)
	if path:find "^/" then return path end
	local directory, message, code = fs.cwd()
	if not directory then return nil, message, code end
	local components = {}
	for component in (directory .. "/" .. path):gmatch "[^/]+" do
		if component ~= "." then components[#components + 1] = component end
	end
	return "/" .. table.concat(components, "/")
end

---Returns a string that is equal for all spellings of a path: the inode of its deepest existing part, and the rest.
---@param path string
---@return string
function paths.identity(path)
	local stat = fs.stat(path, { follow = true })
	if stat then return ("%d:%d"):format(stat.device, stat.inode) end
	if path == "." or path == "/" then return path end
	local parent, name = path:match "^(.*)/([^/]*)$"
	if not parent then parent, name = ".", path end
	return paths.identity(parent == "" and "/" or parent) .. ((name == "." or name == "") and "" or "/" .. name)
end

---Returns a string that changes when a file is modified or replaced, or nil if it does not exist.
---@param path string?
---@return string?
function paths.fingerprint(path)
	local stat = path and fs.stat(path, { follow = true })
	return stat and ("%s %d %d %.6f"):format(path, stat.size, stat.inode, stat.mtime) or nil
end

---Returns a path without symbolic links, "." and "..". The part that does not exist yet is taken as written.
---@param path string  absolute
---@return string  without a trailing slash, so "" for the root
function paths.resolved(path)
	local resolved = ""
	for name in path:gmatch "[^/]+" do
		if name == ".." then
			resolved = resolved:match "^(.*)/" or ""
		elseif name ~= "." then
			resolved = (fs.realpath(resolved .. "/" .. name) or resolved .. "/" .. name):gsub("/$", "")
		end
	end
	return resolved
end

return paths
