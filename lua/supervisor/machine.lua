-- machine.lua - runs the supervisor's state machine. The states are listed in supervise.lua.
--
-- Each state has one worker task. Its return values are the next event, and a change of state cancels it.
-- SPDX-License-Identifier: MIT
local task = require "core.task"
local endpoints = require "supervisor.endpoints"
local maintenance = require "supervisor.maintenance"

---@class SupervisorState
---@field work fun(node: Supervisor, detail: any): string?, any  returns an event and its detail
---@field on table<string, fun(node: Supervisor, detail: any)>  handlers by event; other events are dropped
---@field name? fun(node: Supervisor): string  its public name, if that differs from its key

---@class Supervisor : Kept
---@field states table<string, SupervisorState>
---@field current SupervisorState?
---@field worker Task?
---@field queue {event: string, detail: any, from: any}[]
---@field wakeup Event  set when an event is queued
---@field status integer?  the exit status; setting it ends the machine
---@field after_stop fun(node: Supervisor)?  called when etcd has stopped on request
---@field exiting boolean?  etcd is being stopped for good
---@field killed boolean?  etcd needed SIGKILL
---@field started number?  when etcd was started, on the monotonic clock
---@field failures integer  consecutive failures, for the restart backoff
---@field removed boolean?  this node's data was moved aside because its member was removed
---@field misplaced string?  why etcd was last stopped as not belonging to the cluster
---@field leave_requested boolean?  `leave` asked etcd to remove this node's member
---@field presence Lock?  tells commands that a supervisor is running
---@field noted fun(step: Step)  counts a membership change or refusal
---@field seen fun(turn: Turn, seconds: number)  records a reconcile pass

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

---Enters a state, or restarts the current one. A worker that raises an error sends the event "broken".
---@param node Supervisor
---@param state string
---@param detail any  passed to the worker
function machine.enter(node, state, detail)
	if node.worker then node.worker:cancel() end
	maintenance.stop(node, { keep_backups = state == "start" or state == "run" })
	node.current = node.states[state]
	if node.current.name then state = node.current.name(node) end
	if state ~= node.state then node.since = task.time() end
	if state ~= "person" then node.person = nil end
	node.state = state
	endpoints.tell(node)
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
	machine.enter(node, node.child and "start" or "boot")
end

---Ends the machine after the current event.
---@param node Supervisor
---@param status integer
function machine.exit(node, status)
	endpoints.stopping(node)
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
		local stale = item.from and item.from ~= node.worker and item.from ~= node.child
		local handler = not stale and node.current.on[item.event]
		if handler then handler(node, item.detail) end
	end
	node.worker:cancel()
	maintenance.stop(node)
	return node.status
end

return machine
