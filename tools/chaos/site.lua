-- The nodes of one seed of any scenario: their services, network and shared directory, the faults that scenarios share,
-- and a monitor that records every cluster that serves a read.
-- SPDX-License-Identifier: MIT
local cluster = require "spec.integration.cluster"
local crypto = require "core.crypto"
local fs = require "core.fs"
local network = require "tools.chaos.network"
local proc = require "core.proc"
local share = require "tools.chaos.share"
local task = require "core.task"
local world = require "spec.integration.world"

local site = {}

---A scenario writes this key before the disaster. A cluster that lacks it counts as empty.
site.CANARY = "canary"

---@class ChaosSite
---@field world table  see spec/integration/world.lua
---@field network ChaosNetwork
---@field share ChaosShare
---@field paused table<string, string[]>  process IDs by node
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
	world.wait(function() return in_state(run.pid, "DTZX") end, 20, run.name .. " is stopped", 0.002)
	local pids = descendants(run.pid, {})
	proc.run { "kill", "-KILL", table.unpack(pids) }
	local stuck_after = task.now() + 5 -- a child in a hung store outlasts SIGKILL, but never runs again
	for _, pid in ipairs(pids) do
		world.wait(function() return in_state(pid, task.now() < stuck_after and "ZX" or "DZX") end, 20,
			"process " .. pid .. " has exited", 0.002)
	end
	run:exit(20)
end

---Kills every process of each node, as a power failure does.
---@param names string
function Site:kill(names)
	for name in names:gmatch "%S+" do
		self.paused[name] = nil
		for _, run in ipairs(self.world.runs) do
			if run.name == name and not run.done then
				kill_tree(run)
			end
		end
	end
end

local function etcd_or_not(pid)
	local program = (world.read(("/proc/%s/comm"):format(pid)) or ""):match "[^\n]*"
	return (program == "etcd" or program:find "^etcd%-%d") and "etcd" or "supervisor"
end

---Stops processes of each node with SIGSTOP until `resume`.
---@param names string
---@param what? "etcd"|"supervisor"  by default both; "supervisor" is every process but etcd
function Site:pause(names, what)
	for name in names:gmatch "%S+" do
		local pids = self.paused[name] or {}
		for _, run in ipairs(self.world.runs) do
			for _, pid in ipairs(run.name == name and not run.done and descendants(run.pid, {}) or {}) do
				if not what or etcd_or_not(pid) == what then table.insert(pids, pid) end
			end
		end
		self.paused[name] = pids[1] and pids
		if pids[1] then proc.run { "kill", "-STOP", table.unpack(pids) } end
	end
end

---@param names string
function Site:resume(names)
	for name in names:gmatch "%S+" do
		local pids = self.paused[name]
		self.paused[name] = nil
		if pids then proc.run { "kill", "-CONT", table.unpack(pids) } end
	end
end

local function addresses(self, names)
	local list = {}
	for name in names:gmatch "%S+" do table.insert(list, self.world:address(name)) end
	return list
end

---Cuts nodes off from all others, or from those in `to`. ChaosCut explains the options. Returns the cut.
---@param names string
---@param options? {to: string?, one_way: boolean?, inbound: boolean?, ports: integer[]?, reject: boolean?}
---@return ChaosCut
function Site:partition(names, options)
	local cut = addresses(self, names)
	for key, value in pairs(options or {}) do cut[key] = key == "to" and addresses(self, value) or value end
	return self.network:cut(cut)
end

---Ends every partition, pause and outage of the shared directory.
function Site:heal()
	self.network:heal()
	self.share:heal()
	while next(self.paused) do self:resume((next(self.paused))) end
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
	self.share:heal()
	for name in pairs(self.world.machines) do self:kill(name) end
	self.network:close()
	for _, path in ipairs(self.mounts) do world.succeed("umount", "--lazy", path) end
	return self.world:close()
end

---@param command "run"|"supervise"
---@return ChaosSite
function site.new(command)
	local keep = "{ interval = 0.5, lease = 3, listen = false, stop_timeout = 20, restart = { 0.2, 1 } }"
	local w = world.new { policy = { keep = keep } }
	w.network = network.new(w.root, w.net)
	return setmetatable({ world = w, network = w.network, share = share.new(w.root), command = command, options = {},
		paused = {}, served = {}, mounts = {} }, Site)
end

return site
