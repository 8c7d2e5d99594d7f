-- suspended.lua - the state in which a command has taken the node over; see operations/takeover.lua.
-- SPDX-License-Identifier: MIT
local log = require "core.log"
local task = require "core.task"
local exit = require "reconcile.exit"
local finish = require "reconcile.finish"
local machine = require "supervisor.machine"
local order_file = require "standing.order_file"
local reconcile = require "reconcile.reconcile"
local restart = require "supervisor.states.restart"
local runs = require "reconcile.runs"
local stop = require "supervisor.states.stop"
local tables = require "util.tables"
local takeover = require "operations.takeover"

local suspended = {}

local IDLE_POLL, ACTIVE_POLL, PROBE_TIMEOUT = 1, 0.1, 60 -- seconds

local function announce(node, text)
	log.info(text)
	node.services.history:event(text)
end

local function enter(node)
	machine.enter(node, "suspended")
end

---Sends the event "takeover" while a request is pending. Runs until it is cancelled.
---@param node Supervisor
function suspended.listen(node)
	while true do
		task.sleep(IDLE_POLL)
		local request, message = takeover.pending(node.services.policy.state_dir)
		if node.once("takeover", message) then log.warn(tostring(message)) end
		local event = request and (takeover.suspends(request) and "takeover" or request.action .. "_requested")
		if request and event then machine.send(node, event, request.command) end
	end
end

---@param node Supervisor
---@param command string
function suspended.begin(node, command)
	node.worker:cancel() -- or it would acquire the lease again
	node.services.coordinator:resign()
	announce(node, ("supervisor suspended while `etcd-bootstrap %s` runs: no maintenance and no etcd restarts until "
		.. "that command ends"):format(command))
	enter(node)
end

---Returns the public name of this state. Monitoring should not see a change while etcd keeps serving.
---@param node Supervisor
---@return string
function suspended.name(node)
	return not node.services.etcd.child and "pause" or node.state == "run" and "run" or "start"
end

-- Keeps /readyz and the metrics current, without acting on what it sees.
local function observe(node)
	local services = node.services
	local run <close> = runs.maintaining(services.policy, services.state_dir.store, services.etcd.command,
		{ timeout = PROBE_TIMEOUT, propose = finish.decide, observers = node.options.observers })
	runs.warn(run)
	while services.etcd.child do
		task.sleep(services.policy.keep.interval)
		local began = task.now()
		run.deadline = began + PROBE_TIMEOUT
		services.history:pass(assert((reconcile.take(run))), began)
		node.endpoints:publish(node)
	end
end

---@param node Supervisor
---@return string event, TakeoverRequest?
function suspended.work(node)
	local dir = node.services.policy.state_dir
	node.services.state_dir:release()
	local observer = task.spawn(observe, node)
	local _ <close> = setmetatable({}, { __close = function() observer:cancel() end })
	while true do
		local request = takeover.pending(dir)
		if request and takeover.suspends(request) then
			if request.action ~= "suspend" and node.services.etcd.child then return "stop_etcd", request end
			if request.action == "exit" then return "dismissed", request end
			takeover.acknowledge(dir)
		elseif request or not takeover.active(dir) then
			local ok, message, code = node.services.state_dir:acquire()
			if code == "conflict" then message = ("waiting for another process to release %s/lock"):format(dir) end
			if node.once("resume", message) then
				log.warn(("cannot resume supervising etcd yet: %s"):format(message))
			end
			if ok then return "released" end
		end
		task.sleep(ACTIVE_POLL)
	end
end

---@param node Supervisor
---@param request TakeoverRequest
function suspended.on_stop_etcd(node, request)
	announce(node, ("stopping etcd because an operator is running `etcd-bootstrap %s`"):format(request.command))
	local f = node.services.history.facts
	local stop_etcd = f and order_file.binding(node.services.state_dir.store, f.data_dir) and stop.quickly or stop.etcd
	stop_etcd(node, enter)
end

---@param node Supervisor
---@param request TakeoverRequest
function suspended.on_dismissed(node, request)
	log.info(("`etcd-bootstrap %s` has finished; the supervisor is exiting"):format(request.command))
	machine.exit(node, exit.OK)
end

---Handles an exit of etcd, which is not restarted until the command has finished.
---@param node Supervisor
---@param reason EtcdExit
function suspended.on_exit(node, reason)
	restart.record_exit(node, reason)
	announce(node, reason.class == "removed" and "etcd exited because its member was removed from the cluster"
		or reason.why)
	enter(node)
end

---Resumes. An interrupted `leave` may have requested the removal already; if that takes effect, the node must not
---rejoin.
---@param node Supervisor
function suspended.on_released(node)
	local history = node.services.history
	local own = history.facts and history.facts.data_dir.member_id or history.member
	node.leave_requested = tables.find(node.services.state_dir.store:journal().asked_remove, "member_id", own) ~= nil
	announce(node, "supervisor resumed, because the command that suspended it has ended")
	machine.resume(node)
end

return suspended
