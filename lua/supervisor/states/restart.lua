-- restart.lua - the state "pause": backs off before restarting an etcd that exited or could not start.
-- SPDX-License-Identifier: MIT
local log = require "core.log"
local task = require "core.task"
local backoff = require "util.backoff"
local history = require "supervisor.history"
local intervention = require "supervisor.states.intervention"
local machine = require "supervisor.machine"
local upgrade = require "supervisor.upgrade"

local restart = {}

local RESET_AFTER = 600 -- seconds of uptime that reset the backoff

local function next_delay(node)
	local base, cap = table.unpack(node.policy.keep.restart)
	if node.started and task.now() - node.started >= RESET_AFTER then node.failures, node.started = 0, nil end
	node.failures = node.failures + 1
	return backoff.delay(node.failures, { base = base, cap = cap, jitter = 0.5 })
end

---Logs a failure and schedules the next attempt.
---@param node Supervisor
---@param message string
function restart.later(node, message)
	local seconds = next_delay(node)
	log.warn(("%s. Retrying in %.1f s"):format(message, seconds))
	history.event(node, message)
	machine.enter(node, "pause", seconds)
end

---Forgets the child process and counts its exit.
---@param node Supervisor
---@param class string
function restart.record_exit(node, class)
	node.child = nil
	node.counts.restarts[class] = (node.counts.restarts[class] or 0) + 1
	node.left = class == "removed" and node.member or nil
end

---Handles an unexpected exit of etcd.
---@param node Supervisor
---@param reason {class: string, answer: string, why: string}  from exit_reasons.read
function restart.on_exit(node, reason)
	restart.record_exit(node, reason.class)
	if reason.answer == "person" and not upgrade.outdated(node, reason.class) then
		return intervention.request(node, reason.why, intervention.watch_inputs(node))
	end
	restart.later(node, reason.why)
end

---@param seconds number
---@return string event
function restart.work(_, seconds)
	task.sleep(seconds)
	return "retry"
end

return restart
