-- machine.lua - runs the supervisor's state machine. The states are listed in supervise.lua.
--
-- Each state has one worker task. Its return values are the next event, and a change of state cancels it.
-- SPDX-License-Identifier: MIT
local task = require "core.task"
local incomplete_report = require "supervisor.incomplete_report"
local observe = require "reconcile.observe.observe"

---@class SupervisorState
---@field work fun(node: Supervisor, detail: any): string?, any  returns an event and its detail
---@field on table<string, fun(node: Supervisor, detail: any)>  handlers by event; other events are dropped
---@field name? fun(node: Supervisor): string  its public name, if that differs from its key

---@class Supervisor  The state machine. Jobs never see it.
---@field services Services
---@field jobs Jobs
---@field standby StandbyProcess
---@field endpoints Endpoints
---@field options table  of the command line
---@field load fun(options: table): Policy?, string?, function?  reloads the policy; the function undoes that
---@field once fun(key: string, text: any): boolean
---@field states table<string, SupervisorState>
---@field current SupervisorState?
---@field state string  its public name
---@field since number  Unix time
---@field running_since number?  when this etcd first reached "run"; a reload does not change it
---@field worker Task?
---@field queue {event: string, detail: any, from: any}[]
---@field wakeup Event  set when an event is queued
---@field status integer?  the exit status; setting it ends the machine
---@field person string?  what an operator must do
---@field policy_error string?  why the policy file is not in force
---@field policy_changes PolicyChanges
---@field policy_changed string?  which of the policy's files differ from what was loaded, and what to do
---@field after_stop fun(node: Supervisor)?  called when etcd has stopped on request
---@field exiting boolean?  etcd is being stopped for good
---@field killed boolean?  etcd needed SIGKILL
---@field failures integer  consecutive failures, for the restart backoff
---@field left Id?  the local member, if etcd last exited because it was removed
---@field removed boolean?  this node's data was moved aside because its member was removed
---@field misplaced string?  why etcd was last stopped as not belonging to the cluster
---@field leave_requested boolean?  `leave` asked etcd to remove this node's member

local machine = {}

---Queues an event. It is dropped if `from` is a worker or child that has been replaced by then.
---@param node Supervisor
---@param event string
---@param detail any
---@param from Task|Child|nil
function machine.send(node, event, detail, from)
	table.insert(node.queue, { event = event, detail = detail, from = from })
	node.wakeup:set()
end

-- A reload passes through "start", so only the other states stop the jobs altogether.
local function interrupt(node, state)
	if node.worker then node.worker:cancel() end
	node.jobs:cancel()
	if state ~= "start" and state ~= "run" then node.jobs:call "stop" end
	if state ~= "boot" and state ~= "person" then incomplete_report.close(node) end
	if node.services.run then observe.stop(node.services.run) end
end

---Enters a state, or restarts the current one. A worker that raises an error sends the event "broken".
---@param node Supervisor
---@param state string
---@param detail any  passed to the worker
function machine.enter(node, state, detail)
	interrupt(node, state)
	node.current = node.states[state]
	if node.current.name then state = node.current.name(node) end
	if state ~= node.state then node.since = task.time() end
	if state ~= "start" then node.running_since = state == "run" and (node.running_since or node.since) or nil end
	if state ~= "person" then node.person = nil end
	node.state, node.services.etcd.ready = state, state == "run"
	node.endpoints:publish(node)
	local worker = task.spawn(node.current.work, node, detail)
	node.worker = worker
	task.spawn(function()
		local event, result, code = worker:join()
		if event then
			machine.send(node, event, result, worker)
		elseif code ~= "cancelled" then
			machine.send(node, "broken", tostring(result), worker)
		end
	end)
end

---Goes back to watching etcd if it runs, or else to starting it.
---@param node Supervisor
function machine.resume(node)
	machine.enter(node, node.services.etcd.child and "start" or "boot")
end

---Ends the machine after the current event.
---@param node Supervisor
---@param status integer
function machine.exit(node, status)
	node.endpoints.systemd:stopping()
	node.status = status
end

local function next_event(node)
	while not node.queue[1] do
		node.wakeup = task.event()
		node.wakeup:wait()
	end
	return table.remove(node.queue, 1)
end

---Handles events until a handler calls machine.exit.
---@param node Supervisor
---@return integer status
function machine.run(node)
	machine.resume(node)
	while not node.status do
		local item = next_event(node)
		local stale = item.from and item.from ~= node.worker and item.from ~= node.services.etcd.child
		local handler = not stale and node.current.on[item.event]
		if handler then handler(node, item.detail) end
	end
	interrupt(node)
	node.endpoints:publish(node)
	return node.status
end

return machine
