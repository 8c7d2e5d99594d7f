-- A new directory in which programs such as etcdutl can work as root, although another user owns its parent.
--
-- Those programs follow any link. So the directory is closed to other users, and the programs reach it through a
-- descriptor of this process, which a rename cannot redirect.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local privilege = require "core.privilege"

---Closing it ends the use of `path`, and leaves the directory.
---@class Workspace
---@field path string  for programs
---@field private name string  the ordinary path
---@field private pin Pin
local workspace = {}
workspace.__index = workspace

local OTHERS_WRITE = tonumber("022", 8)

function workspace:__close()
	local _ <close> = self.pin
end

-- Returns whether a directory is empty, and as private as a file that this process creates in it. That file is not
-- root's if NFS squashes root, or if the mount fixes the owner and the mode.
local function is_new(path)
	local names, directory, probe = fs.list(path), fs.stat(path, { follow = true }), path .. "/probe"
	if not names or names[1] or not directory then return false end
	if directory.uid == 0 and directory.mode & OTHERS_WRITE == 0 then return true end
	local pin <close>, pinned = privilege.pin(probe, "w+x")
	local file = pin and fs.stat(pinned, { follow = true })
	fs.remove(probe)
	return file and file.uid == directory.uid and directory.mode & ~file.mode & OTHERS_WRITE == 0
end

---@param name string  a path that does not exist yet
---@return Workspace?, string?, Code?
function workspace.create(name)
	local ok, message, code = fs.mkdir(name:match "^(.*/)" or ".", { inherit = true })
	if ok then ok, message, code = fs.mkdir(name, { mode = "0700" }) end
	if not ok then return nil, message, code end
	local pin, path, pin_code = privilege.pin(name)
	if not pin then return nil, path, pin_code end
	local self = setmetatable({ name = name, path = path, pin = pin }, workspace)
	if path == name or is_new(path) then return self end
	self:__close()
	return nil, ("cannot work in %s, because another user has replaced that directory"):format(name), "denied"
end

---Returns a path or a message with the directory's ordinary path.
---@param text string?
---@return string?
function workspace:reword(text)
	return text and (text:gsub("/proc/%d+/fd/%d+", { [self.path] = self.name }))
end

return workspace
