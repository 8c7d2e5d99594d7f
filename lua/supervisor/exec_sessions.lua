-- exec_sessions.lua - lets the commands of `docker exec`, `kubectl exec` and lifecycle hooks finish.
--
-- When a container's main process exits, everything else in the container is killed. That would include a command such
-- as `leave`, whose success is what makes the supervisor exit.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local log = require "core.log"
local proc = require "core.proc"
local tables = require "util.tables"
local task = require "core.task"

local exec_sessions = {}

local TIMEOUT, POLL_INTERVAL = 5, 0.05 -- seconds

local function read(pid, file)
	return fs.read(("/proc/%s/%s"):format(pid, file)) or ""
end

-- The parent of a process that the container runtime has started is outside the PID namespace, and is shown as 0.
local function parent_of(pid)
	return tonumber(read(pid, "stat"):match "^.*%) %S (%d+)")
end

-- Kernel threads and zombies have no command line. The other containers of a pod have other cgroups.
local function is_session(pid)
	return pid:find "^%d+$" and pid ~= "1" and tonumber(pid) ~= proc.pid() and parent_of(pid) == 0
		and read(pid, "cmdline") ~= "" and read(pid, "cgroup") == read(proc.pid(), "cgroup")
end

local function any_open()
	return tables.any(fs.list "/proc" or {}, is_session)
end

---(waits) Waits a few seconds at most for the sessions, if this is a container's main process or the child of its init.
---@param interrupted fun(): boolean?  ends the wait
function exec_sessions.await(interrupted)
	local parent, deadline = parent_of(proc.pid()), task.now() + TIMEOUT
	if parent ~= 0 and parent ~= 1 or interrupted() or not any_open() then return end
	log.info(("waiting up to %g s for the commands that were executed in this container"):format(TIMEOUT))
	repeat task.sleep(POLL_INTERVAL) until interrupted() or task.now() > deadline or not any_open()
end

return exec_sessions
