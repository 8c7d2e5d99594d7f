-- running.lua - the states "start" and "run": reconcile passes beside a running etcd.
-- SPDX-License-Identifier: MIT
local log = require "core.log"
local task = require "core.task"
local follower = require "restore.order.follower"
local intervention = require "supervisor.states.intervention"
local machine = require "supervisor.machine"
local maintenance = require "supervisor.maintenance"
local reconcile = require "reconcile.reconcile"
local restart = require "supervisor.states.restart"
local runs = require "reconcile.runs"
local stop = require "supervisor.states.stop"
local supervised = require "reconcile.supervised"
local tasks = require "util.task"

local running = {}

-- Runs passes until one yields an event. A failed pass is logged and never stops etcd.
local function loop(node, sleep)
	while true do
		local turn, result = tasks.within(runs.LONG_PASS_TIMEOUT, maintenance.pass, node)
		if node.once("round", not turn and result or nil) then
			log.error(("the periodic cluster check failed: %s. etcd keeps running, and the check will be repeated. "
				.. "If it keeps failing, run `etcd-bootstrap diagnose`"):format(result))
		end
		if node.services.state_dir:check() then return "retry" end
		local outdated = turn and result -- by the pass's own change; the next pass starts at once
		if not outdated then node.endpoints:publish(node) end
		local misplaced = turn and turn.plan.action == "fail"
		if turn and (turn.facts.order or misplaced) and follower.must_stop(node.services.run, turn.facts) then
			return "order"
		end
		if turn and misplaced then return "misplaced", turn.plan end
		if node.state == "start" and turn and supervised.healthy(turn.facts) then return "healthy" end
		if not outdated then sleep(turn) end
	end
end

---The worker of "start": returns when the local etcd is a voter with quorum.
---@param node Supervisor
---@return string event, Plan? detail
function running.until_healthy(node)
	node.services.run = maintenance.begin(node)
	return loop(node, function(turn) reconcile.pause(node.services.run, turn) end)
end

---The worker of "run".
---@param node Supervisor
---@return string event, Plan? detail
function running.maintain(node)
	local services = node.services
	local election = task.spawn(services.coordinator.campaign, services.coordinator)
	local _ <close> = setmetatable({}, { __close = function() election:cancel() end })
	return loop(node, function()
		tasks.race(function()
			local approvals, interval = services.run.approvals, services.policy.keep.interval * (0.9 + 0.2 * math.random())
			if approvals then approvals:sleep(interval) else task.sleep(interval) end
		end, function()
			services.progress:wait()
			services.progress = task.event()
		end)
	end)
end

---@param node Supervisor
function running.on_healthy(node)
	local exit = node.services.etcd.last_exit
	if exit then exit.recovered = true end
	node.misplaced = nil
	machine.enter(node, "run")
end

---Handles an etcd that is not a member of the working cluster. Its data can only be read reliably once it is stopped.
---The same result twice needs an operator, but is retried later: the provider or the peers may have been unreachable.
---@param node Supervisor
---@param plan Plan
function running.on_misplaced(node, plan)
	local reason = plan.reason
	if node.misplaced == reason then
		node.misplaced = nil
		return intervention.request(node, reason, function() return true end)
	end
	-- The reason advises to restart, which happens here without an operator.
	log.warn("stopping etcd to check whether this node must rejoin the cluster: " .. (plan.fault or reason))
	node.misplaced = reason
	stop.etcd(node, machine.resume)
end

---Handles a job's request to restart etcd.
---@param node Supervisor
---@param hang string?  why etcd counts as hung
function running.on_restart(node, hang)
	if not hang then return stop.etcd(node, machine.resume) end
	log.warn(("%s; killing and restarting etcd (policy key keep.restart_hung)"):format(hang))
	stop.etcd(node, function()
		restart.record_exit(node, { class = "hung", answer = "again", why = "etcd was killed: " .. hang })
		machine.resume(node)
	end, "KILL")
end

return running
