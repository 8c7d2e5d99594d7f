-- A directory that every node mounts, for backups and the marker. It can fail or hang for each node separately.
-- A node's mount is a symbolic link: to the directory, to a regular file, or to a FUSE file system that never responds.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local proc = require "core.proc"
local tables = require "util.tables"
local world = require "spec.integration.world"

local share = {}

local HANG = [[exec 3<>/dev/fuse
mount --no-canonicalize --internal-only -t fuse -o fd=3,rootmode=40000,user_id=0,group_id=0 hung "$0"
echo mounted
exec sleep infinity]]

---@alias ShareState "up"|"down"|"hung"

---@class ChaosShare
---@field directory string  where the test finds the files
---@field root string
---@field mounts table<string, {state: ShareState, server: table?}>  by node name
local Share = {}
Share.__index = Share

local function link_of(self, name)
	return ("%s/share-%s"):format(self.root, name)
end

-- It is outside the root, which tests copy and delete.
local function mount_point(self, name)
	return ("%s.hung-%s"):format(self.root, name)
end

local function start_server(self, name)
	local path, ready = mount_point(self, name), link_of(self, name) .. ".ready"
	assert(fs.mkdir(path))
	world.write(ready, "")
	local server = assert(proc.spawn { "sh", "-ec", HANG, path, stdout = ready })
	world.wait(function() return world.read(ready) ~= "" end, 10, "a FUSE file system is mounted", 0.005)
	return server
end

-- The calls that were blocked now fail.
local function stop_server(self, name, server)
	server:kill "KILL"
	server:wait()
	world.succeed("umount", "--lazy", "--no-canonicalize", mount_point(self, name))
	assert(os.remove(mount_point(self, name)))
end

---Returns whether a mount can hang here. If not, "hung" acts as "down".
---@return boolean
function share.can_hang()
	local device <close> = os.getenv "CHAOS_PRIVATE" and io.open("/dev/fuse", "r+") or nil
	return device ~= nil
end

---Returns the path at which a node has mounted the directory.
---@param name string
---@return string
function Share:path(name)
	if not self.mounts[name] then
		self.mounts[name] = { state = "up" }
		world.succeed("ln", "-s", self.directory, link_of(self, name))
	end
	return link_of(self, name)
end

---@param name string
---@return ShareState
function Share:state(name)
	return self.mounts[name] and self.mounts[name].state or "up"
end

---(waits) Makes a node's mount work, fail at once, or block every call.
---@param name string
---@param state ShareState
function Share:set(name, state)
	if state == self:state(name) then return end
	local link = self:path(name)
	local old, server = self.mounts[name].server, state == "hung" and share.can_hang() and start_server(self, name) or nil
	self.mounts[name] = { state = state, server = server }
	local target = server and mount_point(self, name) or state == "up" and self.directory or self.directory .. ".down"
	world.succeed("ln", "-sT", target, link .. ".new")
	assert(os.rename(link .. ".new", link))
	if old then stop_server(self, name, old) end
end

---(waits) Makes every mount work.
function Share:heal()
	for _, name in ipairs(tables.sorted(self.mounts)) do self:set(name, "up") end
end

---@param root string
---@return ChaosShare
function share.new(root)
	local directory = root .. "/share"
	assert(fs.mkdir(directory))
	world.write(directory .. ".down", "")
	return setmetatable({ directory = directory, root = root, mounts = {} }, Share)
end

return share
