-- restart.lua - the state "pause": backs off before restarting an etcd that exited or could not start.
-- SPDX-License-Identifier: MIT
local log = require "core.log"
local backoff = require "util.backoff"
local intervention = require "supervisor.states.intervention"
local machine = require "supervisor.machine"
local root_state = require "etcd.storage.root_state"
local statuses = require "reconcile.exit"

local restart = {}

local RESET_AFTER = 600 -- seconds of uptime that reset the backoff

---Logs a failure and schedules the next attempt.
---@param node Supervisor
---@param message string
function restart.later(node, message)
	local base, cap = table.unpack(node.services.policy.keep.restart)
	node.failures = node.failures + 1
	local seconds = backoff.delay(node.failures, { base = base, cap = cap, jitter = 0.5 })
	local level = node.once("failure", (message:gsub("%x*%d%x*", ""))) and "warn" or "info" -- without times and IDs
	log[level](("%s. Retrying in %.1f s"):format(message, seconds))
	node.services.history:event(message)
	machine.enter(node, "pause", seconds)
end

---Forgets the child process and counts its exit.
---@param node Supervisor
---@param exit EtcdExit
function restart.record_exit(node, exit)
	node.services.etcd:record_exit(exit)
	node.services.history.episodes:add({ alert = "EtcdKeepsEnding", detail = exit.cause or exit.why }, exit.at)
	if exit.uptime >= RESET_AFTER then
		node.failures = 0
		node.once("failure", nil)
	end
	node.left = exit.class == "removed" and node.services.history.member or nil
end

---Handles an unexpected exit of etcd.
---@param node Supervisor
---@param exit EtcdExit
function restart.on_exit(node, exit)
	restart.record_exit(node, exit)
	if node.services.fallback:exited(exit) then exit.answer = "again" end
	if root_state.dropped and exit.class ~= "removed" then -- etcd or its wrapper may need root
		return machine.exit(node, statuses.failed(exit.why .. ". Exiting, so that the service is restarted as root"))
	end
	if not node.jobs:call("exited", exit) and exit.answer == "person" then
		return intervention.request(node, exit.why, intervention.watch_inputs(node))
	end
	restart.later(node, exit.why)
end

return restart
