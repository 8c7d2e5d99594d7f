-- intervention.lua - the state "person": waits for an operator to fix a problem that retrying cannot.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local log = require "core.log"
local task = require "core.task"
local etcd_version = require "etcd.version"
local incomplete_report = require "supervisor.incomplete_report"
local lost_access = require "report.lost_access"
local machine = require "supervisor.machine"
local ordered = require "supervisor.states.ordered"
local stop = require "supervisor.states.stop"
local tasks = require "util.task"

local intervention = {}

local CHECK_INTERVAL = 30 -- seconds
local EXIT_INTERVENTION = 4

-- Returns a string that changes when the file is modified or replaced.
local function fingerprint(path)
	local stat = fs.stat(path, { follow = true })
	if not stat then return path end
	return ("%s %d %d %d %d %d %.6f"):format(path, stat.size, stat.inode, stat.mode, stat.uid, stat.gid, stat.mtime)
end

-- Fingerprints the policy, the binary, the data directory, and every path in etcd's arguments and environment. Any
-- value may be a relative path.
local function fingerprint_inputs(node)
	local command, data_dir, lines = node.services.etcd.command, node.services.policy.etcd.data_dir, {}
	local paths = { node.services.policy.path, etcd_version.path(command.argv[1]) }
	if data_dir then
		for suffix in ("/ /member /member/wal /member/snap /member/snap/db /fixtures/peer /fixtures/client"):gmatch "%S+" do
			paths[#paths + 1] = data_dir .. suffix
		end
	end
	for _, value in pairs(command.env) do paths[#paths + 1] = value ~= "" and value or nil end
	for _, argument in ipairs(command.argv) do
		paths[#paths + 1] = argument:match "^[^/=]*=(.+)" or argument:match ".+"
	end
	for i, path in ipairs(paths) do lines[i] = fingerprint(path) end
	return table.concat(lines, "\n") .. "\n" .. lost_access.fingerprint(node.services.policy)
end

---Returns a function that reports whether a file that etcd was started with has changed since this call.
---@param node Supervisor
---@return fun(): boolean
function intervention.watch_inputs(node)
	local before = fingerprint_inputs(node)
	return function() return fingerprint_inputs(node) ~= before end
end

---Reports a problem and waits until `fixed` returns true or the policy changes. Exits if keep.person is "exit".
---@param node Supervisor
---@param message string
---@param fixed (fun(): boolean?)?  nil if only a reload or a policy change ends the wait
function intervention.request(node, message, fixed)
	node.services.history:event(message)
	if node.services.policy.keep.person == "wait" then
		local recheck = fixed and (", and rechecking every %d s"):format(CHECK_INTERVAL) or ""
		log.error(("%s. Waiting for an operator%s"):format(message, recheck))
		node.person = message
		return machine.enter(node, "person", fixed)
	end
	log.error(message)
	local function exit()
		node.person = message
		machine.exit(node, EXIT_INTERVENTION)
	end
	if node.services.etcd.child then stop.etcd(node, exit) else exit() end
end

---@param node Supervisor
---@param fixed (fun(): boolean?)?
---@return string event
function intervention.work(node, fixed)
	local path = node.services.policy.path
	local before = fingerprint(path)
	local function await_fix()
		incomplete_report.update(node)
		repeat
			task.sleep(CHECK_INTERVAL)
			if node.services.history.facts then node.jobs:call("idle", node.services.history.facts) end
			incomplete_report.update(node)
			node.endpoints:publish(node)
		until fingerprint(path) ~= before or fixed and fixed()
		return "fixed"
	end
	return tasks.race(await_fix, function() return ordered.await(node) end)
end

return intervention
