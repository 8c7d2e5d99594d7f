-- stop.lua - the state "stop": stops etcd for a restart, or for good on SIGTERM and SIGINT.
-- SPDX-License-Identifier: MIT
local log = require "core.log"
local machine = require "supervisor.machine"
local task = require "core.task"

local stop = {}

local SECOND_SIGNAL_TIMEOUT, ORDER_TIMEOUT = 5, 1 -- seconds
local EXIT_KILLED = 137

---Signals etcd, kills it after keep.stop_timeout, and calls `after` once it has exited.
---@param node Supervisor
---@param after fun(node: Supervisor)
---@param signal string?  default "TERM"
function stop.etcd(node, after, signal)
	node.after_stop = after
	node.services.etcd.child:kill(signal or "TERM")
	machine.enter(node, "stop", node.services.policy.keep.stop_timeout)
end

---Stops etcd for an order. Writes are paused meanwhile, and etcd would wait for its watchers and for a new leader.
---@param node Supervisor
---@param after fun(node: Supervisor)
function stop.quickly(node, after)
	local child = assert(node.services.etcd.child)
	stop.etcd(node, after)
	task.spawn(function()
		task.sleep(ORDER_TIMEOUT)
		if node.services.etcd.child == child then child:kill "KILL" end
	end)
end

local function exit(node)
	log.info "etcd stopped; exiting"
	machine.exit(node, node.killed and EXIT_KILLED or 0)
end

---Handles SIGTERM and SIGINT: releases the coordinator lease, stops etcd and exits.
---@param node Supervisor
---@param signal string
function stop.shut_down(node, signal)
	if not node.services.etcd.child then return machine.exit(node, 0) end
	node.endpoints.systemd:stopping()
	node.worker:cancel() -- or it would acquire the lease again
	node.services.fallback:preserve()
	node.services.coordinator:resign()
	node.exiting = true
	local text = ("received SIG%s; stopping etcd"):format(signal)
	log.info(text)
	node.services.history:event(text)
	stop.etcd(node, exit, signal)
end

---Handles a signal while etcd is stopping: a restart becomes a shutdown, and a shutdown gets a shorter timeout.
---@param node Supervisor
function stop.hurry(node)
	machine.enter(node, "stop", node.exiting and SECOND_SIGNAL_TIMEOUT or node.services.policy.keep.stop_timeout)
	node.exiting, node.after_stop = true, exit
end

---@param node Supervisor
---@param seconds number  the timeout that expired
function stop.kill(node, seconds)
	local limit = seconds == node.services.policy.keep.stop_timeout and "(policy key keep.stop_timeout)"
		or "of the second signal"
	log.error(("etcd did not stop within %g s %s; sending SIGKILL"):format(seconds, limit))
	node.killed = true
	node.services.etcd.child:kill "KILL"
end

---Every deliberate stop of etcd ends here. The jobs get its last writes before anything can replace its data.
---@param node Supervisor
function stop.on_exit(node)
	node.services.etcd.child = nil
	node.jobs:call "drain"
	node.after_stop(node)
end

return stop
