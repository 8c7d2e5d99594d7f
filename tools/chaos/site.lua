-- The nodes of one scenario seed: their services, the faults that scenarios share, and a monitor that records every
-- cluster that serves a read.
-- SPDX-License-Identifier: MIT
local cluster = require "spec.integration.cluster"
local crypto = require "core.crypto"
local fs = require "core.fs"
local proc = require "core.proc"
local task = require "core.task"
local world = require "spec.integration.world"

local site = {}

---A scenario writes this key before the disaster. A cluster that lacks it counts as empty.
site.CANARY = "canary"

---@class ChaosSite
---@field world table  see spec/integration/world.lua
---@field command "run"|"supervise"
---@field options table<string, table>  per node, for World:boot
---@field served table<string, string|false>  the canary's value by cluster ID
---@field mounts string[]
---@field monitor table?
local Site = {}
Site.__index = Site

---Starts the service on each node.
---@param names string  separated by spaces
function Site:start(names)
	for name in names:gmatch "%S+" do
		local options = { verb = self.command }
		for key, value in pairs(self.options[name] or {}) do options[key] = value end
		self.world:boot(name, options)
	end
end

local function descendants(pid, list)
	table.insert(list, tostring(pid))
	for child in (world.read(("/proc/%s/task/%s/children"):format(pid, pid)) or ""):gmatch "%d+" do
		descendants(child, list)
	end
	return list
end

local function in_state(pid, states)
	local stat = world.read(("/proc/%s/stat"):format(pid))
	return not stat or stat:find("%) [" .. states .. "] ")
end

-- Signals take effect later: the parent must stop forking before its children are listed.
local function kill_tree(run)
	run:kill "STOP"
	world.wait(function() return in_state(run.pid, "TZX") end, 20, run.name .. " is stopped", 0.002)
	local pids = descendants(run.pid, {})
	proc.run { "kill", "-KILL", table.unpack(pids) }
	for _, pid in ipairs(pids) do
		world.wait(function() return in_state(pid, "ZX") end, 20, "process " .. pid .. " has exited", 0.002)
	end
	run:exit(20)
end

---Kills every process of each node, as a power failure does.
---@param names string
function Site:kill(names)
	for name in names:gmatch "%S+" do
		for _, run in ipairs(self.world.runs) do
			if run.name == name and not run.done then
				kill_tree(run)
			end
		end
	end
end

---Kills a node as soon as a condition holds.
---@param name string
---@param step string  describes the condition
---@param reached fun(): any
function Site:kill_at(name, step, reached)
	world.wait(reached, 30, ("%s reaches the step: %s"):format(name, step), 0.002)
	self:kill(name)
end

---Gives a node's data directory a file system of its own. Call it again to resize that.
---@param name string
---@param size string  such as "64k" or "1g"
function Site:disk(name, size)
	assert(os.getenv "CHAOS_PRIVATE", "a full disk needs a private mount namespace")
	local path = self.world:machine(name).data
	for _, mounted in ipairs(self.mounts) do
		if mounted == path then return world.succeed("mount", "-o", "remount,size=" .. size, path) end
	end
	assert(fs.mkdir(path))
	world.succeed("mount", "-t", "tmpfs", "-o", "mode=700,size=" .. size, "tmpfs", path)
	table.insert(self.mounts, path)
end

local function sample(self)
	local urls = {}
	for name in pairs(self.world.machines) do table.insert(urls, self.world:client(name)) end
	for _, url in ipairs(urls) do
		local response = cluster.call(url, "/v3/kv/range", { key = crypto.base64(site.CANARY) }, nil, 1)
		if response and self.served[response.header.cluster_id] ~= false then
			self.served[response.header.cluster_id] = response.kvs and crypto.unbase64(response.kvs[1].value) or false
		end
	end
end

---Starts recording afresh. Call it right after the disaster.
function Site:watch()
	if self.monitor then self.monitor:cancel() end
	self.served = {}
	self.monitor = task.spawn(function()
		while true do
			sample(self)
			task.sleep(0.2)
		end
	end)
end

---Waits until these nodes form a cluster with this canary, checks that no other cluster has served since `watch`, and
---returns the cluster ID.
---@param names string
---@param canary string
---@return string
function Site:verify(names, canary)
	local id = self.world:converge(names, 30)
	for name in names:gmatch "%S+" do self.world:must_get(name, site.CANARY, canary) end
	sample(self)
	for other, value in pairs(self.served) do
		assert(value, "an empty cluster served a read: " .. other)
		assert(other == id, ("two clusters served reads: %s and %s"):format(id, other))
	end
	return id
end

---@return string[] orphans  process IDs
function Site:close()
	if self.monitor then self.monitor:cancel() end
	for name in pairs(self.world.machines) do self:kill(name) end
	for _, path in ipairs(self.mounts) do world.succeed("umount", "--lazy", path) end
	return self.world:close()
end

---@param command "run"|"supervise"
---@return ChaosSite
function site.new(command)
	local keep = "{ interval = 0.5, lease = 3, listen = false, stop_timeout = 20, restart = { 0.2, 1 } }"
	return setmetatable({ world = world.new { policy = { keep = keep } }, command = command, options = {}, served = {},
		mounts = {} }, Site)
end

return site
