-- Lists and signals process trees, through /proc.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local lists = require "tools.chaos.lists"
local proc = require "core.proc"
local task = require "core.task"
local world = require "spec.integration.world"

local processes = {}

local STUCK_AFTER = 5 -- seconds; a process in a hung store outlasts SIGKILL, but never runs again

---Returns one of a process's files in /proc, or "" if it has exited.
---@param pid integer
---@param name string
---@return string
function processes.read(pid, name)
	return world.read(("/proc/%d/%s"):format(pid, name)) or ""
end

---Returns a process and its descendants, parents first.
---@param pid integer
---@param list integer[]?  to append to
---@return integer[]
function processes.tree(pid, list)
	list = list or {}
	table.insert(list, pid)
	for child in processes.read(pid, ("task/%d/children"):format(pid)):gmatch "%d+" do
		processes.tree(tonumber(child) --[[@as integer]], list)
	end
	return list
end

---(waits) Sends a signal to those of the processes that still exist.
---@param name string  such as "STOP"
---@param pids integer[]
function processes.signal(name, pids)
	local argv = { "kill", "-" .. name }
	for i, pid in ipairs(pids) do argv[i + 2] = tostring(pid) end
	if pids[1] then proc.run(argv) end
end

local function in_state(pid, states)
	local stat = processes.read(pid, "stat")
	return stat == "" or stat:find("%) [" .. states .. "] ")
end

---(waits) Kills the processes with one command, and waits until all their threads have exited.
---@param pids integer[]
function processes.kill(pids)
	processes.signal("KILL", pids)
	local stuck = task.now() + STUCK_AFTER
	for _, pid in ipairs(pids) do
		world.wait(function()
			if task.now() > stuck then return in_state(pid, "DZX") end
			return in_state(pid, "ZX") and not (fs.list(("/proc/%d/task"):format(pid)) or {})[2]
		end, 20, ("process %d has exited"):format(pid), 0.002)
	end
end

---(waits) Kills a world's runs and all their descendants at once.
---@param runs table[]
function processes.kill_trees(runs)
	-- Signals take effect later, and a parent must have stopped forking before its children are listed.
	world.wait(function()
		for _, run in ipairs(runs) do run:kill "STOP" end
		return lists.all(runs, function(run) return run.done or in_state(run.pid, "DTZX") end)
	end, 20, "the processes are stopped", 0.002)
	local pids = {}
	for _, run in ipairs(runs) do
		if not run.done then processes.tree(run.pid, pids) end
	end
	processes.kill(pids)
	for _, run in ipairs(runs) do run:exit(20) end
end

return processes
