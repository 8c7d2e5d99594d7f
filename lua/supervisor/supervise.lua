-- supervise.lua - the supervisor's entry point and its table of states and events.
-- SPDX-License-Identifier: MIT
local proc = require "core.proc"
local task = require "core.task"
local boot = require "supervisor.states.boot"
local coordinator = require "supervisor.coordinator"
local endpoints = require "supervisor.endpoints"
local episodes = require "supervisor.episodes"
local etcd_process = require "supervisor.etcd_process"
local exec_sessions = require "supervisor.exec_sessions"
local exit = require "reconcile.exit"
local fallback = require "supervisor.fallback"
local history = require "supervisor.history"
local intervention = require "supervisor.states.intervention"
local jobs = require "supervisor.jobs"
local launch_hook = require "supervisor.launch_hook"
local machine = require "supervisor.machine"
local once = require "util.once"
local operations = require "operations.operations"
local ordered = require "supervisor.states.ordered"
local policy_changes = require "supervisor.policy_changes"
local problem_log = require "report.log"
local reload = require "supervisor.reload"
local restart = require "supervisor.states.restart"
local rolling = require "operations.rolling"
local running = require "supervisor.states.running"
local standby = require "supervisor.standby"
local state_dir = require "supervisor.state_dir"
local stop = require "supervisor.states.stop"
local suspended = require "supervisor.states.suspended"

local supervise = {}

-- Handlers that apply unless a state has its own, or drops the event with `false`.
local DEFAULTS = {
	term = stop.shut_down, hup = reload.and_resume, exited = restart.on_exit, retry = machine.resume,
	takeover = suspended.begin, restart = running.on_restart, restart_requested = reload.for_restart,
	reload_requested = reload.on_request, recheck = reload.recheck, order = ordered.begin,
}

---@return SupervisorState
local function state(work, on, name)
	return { work = work, on = setmetatable(on, { __index = DEFAULTS }), name = name }
end

-- The worker of a state that only waits.
local function timer(_, seconds)
	task.sleep(seconds)
	return "timeout", seconds
end

local STATES = {
	-- etcd is not running yet: the node waits, joins or bootstraps.
	boot = state(boot.work, {
		started = machine.resume, port_in_use = restart.later, failed = boot.on_failed, plaintext = boot.on_plaintext,
		bad_tls = boot.on_bad_tls, stale_data = boot.on_stale_data, retired = boot.on_retired, broken = boot.on_broken,
		unprepared = boot.on_unprepared, obsolete = boot.on_obsolete,
	}),
	-- etcd is running, but is not yet a voter with quorum.
	start = state(running.until_healthy, { healthy = running.on_healthy, misplaced = running.on_misplaced }),
	-- etcd has been a voter with quorum since it started.
	run = state(running.maintain, { misplaced = running.on_misplaced }),
	-- Restart backoff.
	pause = state(timer, { timeout = machine.resume }),
	-- etcd was signalled and has not exited yet.
	stop = state(timer, {
		timeout = stop.kill, exited = stop.on_exit, term = stop.hurry, hup = reload.in_place, takeover = false,
		restart = false, restart_requested = false, reload_requested = false, recheck = false, order = false,
	}),
	-- etcd is stopped for `restore --cluster` or `recover --cluster`. To monitoring, the node is waiting to join.
	ordered = state(ordered.work, { broken = restart.later }, function() return "boot" end),
	-- Manual intervention is required.
	person = state(intervention.work, { fixed = reload.and_resume, broken = machine.resume }),
	-- A command such as `leave` has taken the node over.
	suspended = state(suspended.work, {
		stop_etcd = suspended.on_stop_etcd, dismissed = suspended.on_dismissed, released = suspended.on_released,
		exited = suspended.on_exit, hup = reload.in_place, takeover = false, restart = false,
		restart_requested = false, reload_requested = false, recheck = false, order = false,
	}, suspended.name),
}

---Runs etcd as a child process, restarts it when it exits, and maintains the cluster.
---@param policy Policy
---@param options table  the command-line options
---@param load fun(options: table): Policy?, string?  reloads the policy
---@param policy_error string?  why `policy` is that of the last good launch
---@return integer status
function supervise.run(policy, options, load, policy_error)
	proc.ignore_stray_signals()
	local services = { policy = reload.with_defaults(policy), state_dir = state_dir.new(policy), history = history.new() }
	local ok, message = services.state_dir:acquire()
	if not ok then
		problem_log.causes(policy, nil, { message })
		return exit.failed(message)
	end
	services.history.episodes = episodes.new(services.state_dir.store:recall "supervise")
	local node = {
		services = services, endpoints = endpoints.new(), options = options, load = load, once = once.new(),
		states = STATES, since = task.time(), queue = {}, wakeup = task.event(), failures = 0,
		policy_error = policy_error, policy_changes = policy_changes.new(),
	}
	services.etcd, services.progress = etcd_process.new(function(...) machine.send(node, ...) end), task.event()
	services.operations, services.coordinator = operations.new(services), coordinator.new(services)
	services.fallback, services.rolling = fallback.new(services), rolling.new(services)
	node.jobs, node.standby = jobs.new(services), standby.new(services)
	local terminated
	function options.signal(name)
		terminated = terminated or name ~= "HUP"
		machine.send(node, name == "HUP" and "hup" or "term", name)
	end
	local unit = node.endpoints.systemd
	local systemd = task.spawn(unit.attend, unit, options.policy, function() machine.send(node, "hup") end)
	local listener = task.spawn(suspended.listen, node)
	local watcher = task.spawn(reload.watch, node)
	local holder = task.spawn(launch_hook.hold, services)
	local heartbeat = task.spawn(node.jobs.termination.keep_alive, node.jobs.termination)
	local status = machine.run(node)
	heartbeat:cancel()
	holder:cancel()
	watcher:cancel()
	node.standby:stop()
	systemd:cancel()
	listener:cancel()
	node.endpoints:close()
	services.state_dir:close() -- a command may be waiting for that
	exec_sessions.await(function() return terminated end)
	return status
end

return supervise
