-- running.lua - the states "start" and "run": reconcile passes beside a running etcd.
-- SPDX-License-Identifier: MIT
local log = require "core.log"
local task = require "core.task"
local coordinator = require "supervisor.coordinator"
local endpoints = require "supervisor.endpoints"
local hung = require "supervisor.hung"
local intervention = require "supervisor.states.intervention"
local machine = require "supervisor.machine"
local maintenance = require "supervisor.maintenance"
local reconcile = require "cluster.reconcile"
local restart = require "supervisor.states.restart"
local state_dir = require "supervisor.state_dir"
local stop = require "supervisor.states.stop"
local tasks = require "util.task"

local running = {}

local PASS_TIMEOUT = 300 -- seconds

local function hung_reason(node, turn)
	if not node.policy.keep.restart_hung then return hung.reset(node) end
	local reason, message = tasks.within(PASS_TIMEOUT, hung.check, node, turn)
	if node.once("hung", message) then
		log.error("cannot check for a hung etcd (policy key keep.restart_hung): " .. message)
	end
	return reason
end

-- Runs passes until one yields an event. A failed pass is logged and never stops etcd.
local function loop(node, sleep, event_for)
	while true do
		local turn, result = tasks.within(PASS_TIMEOUT, maintenance.round, node)
		if node.once("round", not turn and result or nil) then
			log.error(("the periodic cluster check failed: %s. etcd keeps running, and the check will be repeated. "
				.. "If it keeps failing, run `etcd-bootstrap diagnose`"):format(result))
		end
		if state_dir.check(node) then return "retry" end
		endpoints.tell(node)
		if turn and turn.plan.action == "fail" then return "misplaced", turn.plan.reason end
		local reason = turn and hung_reason(node, turn)
		if reason then return "hung", reason end
		local event = event_for(turn)
		if event then return event end
		if not turn or not result then sleep() end
	end
end

---The worker of "start": returns when the local etcd is a voter with quorum.
---@param node Supervisor
---@return string event, string? detail
function running.until_healthy(node)
	node.run = maintenance.begin(node)
	return loop(node, function() reconcile.pause(node.run) end,
		function(turn) return turn and turn.healthy and "healthy" end)
end

---The worker of "run".
---@param node Supervisor
---@return string event, string? detail
function running.maintain(node)
	local election = task.spawn(coordinator.campaign, node)
	local _ <close> = setmetatable({}, { __close = function() election:cancel() end })
	return loop(node, function() task.sleep(node.policy.keep.interval * (0.9 + 0.2 * math.random())) end,
		function() return node.switch and "upgrade" end)
end

---@param node Supervisor
function running.on_healthy(node)
	node.misplaced = nil
	machine.enter(node, "run")
end

---Handles an etcd that is not a member of the working cluster. Its data can only be read reliably once it is stopped.
---The same result twice needs an operator, but is retried later: the provider or the peers may have been unreachable.
---@param node Supervisor
---@param reason string
function running.on_misplaced(node, reason)
	if node.misplaced == reason then
		node.misplaced = nil
		return intervention.request(node, reason, function() return true end)
	end
	-- The advice after the semicolon is to restart, which happens here without an operator.
	log.warn("stopping etcd to check whether this node must rejoin the cluster: " .. reason:match "^[^;]*")
	node.misplaced = reason
	stop.etcd(node, machine.resume)
end

---@param node Supervisor
function running.on_upgrade(node)
	log.info(node.snapshot == "wanted" and "restarting etcd to force a Raft snapshot before the upgrade"
		or "restarting etcd with the new version")
	stop.etcd(node, machine.resume)
end

---A hung etcd would not act on SIGTERM.
---@param node Supervisor
---@param reason string
function running.on_hung(node, reason)
	log.warn(("%s; killing and restarting etcd (policy key keep.restart_hung)"):format(reason))
	stop.etcd(node, function()
		restart.record_exit(node, "hung")
		machine.resume(node)
	end, "KILL")
end

return running
