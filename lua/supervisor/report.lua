-- report.lua - everything that the supervisor and its jobs know, as one value. The status page, /status, /readyz, the
-- metrics and `diagnose` are views of it.
-- SPDX-License-Identifier: MIT
local json = require "core.json"
local proc = require "core.proc"
local clusters = require "facts.clusters"
local exit_reasons = require "supervisor.exit_reasons"
local host = require "report.host"
local plan_report = require "report.plan"
local problems = require "report.problems"
local steps = require "reconcile.apply.history"
local supervised = require "reconcile.supervised"
local tables = require "util.tables"
local task = require "core.task"

---@class SupervisorReport
---@field version string
---@field policy Policy
---@field policy_error string?  why the policy file is not in force
---@field state string
---@field since number  Unix time
---@field unready string?  why the local etcd is not a voter with quorum
---@field obstacle string?  the safety rule or the error that keeps it from becoming one
---@field person string?  what an operator must do
---@field exits table<string, integer>  unexpected exits of etcd, by class
---@field exit_classes string[]
---@field last_exit EtcdExit?
---@field crash_loop boolean?
---@field coordinator {held: boolean, holder: string?}
---@field state_dir_error string?
---@field history History
---@field operations table<string, Tracker>
---@field jobs JobReport[]
---@field stale boolean  in this state no further pass updates the facts
---@field denied Denial[]
---@field tls TlsFiles
---@field full_disk string?
---@field found Problem[]  including those that are still in their grace period
---@field problems Problem[]

local report = {}

local function unready(node)
	local history = node.services.history
	local turn, last = history.turn, history.events[#history.events]
	if node.person then return node.person end
	if not turn then return "etcd-bootstrap has just started, and the first cluster check has not finished" end
	if turn.final and turn.plan.action == "standby" and node.state == "boot" then return node.standby:problem() end
	if not supervised.healthy(turn.facts) then return turn.plan.reason end
	if clusters.two_with_quorum(turn.facts) and not turn.facts.cluster then return turn.plan.reason end
	if clusters.divergence({ id = turn.facts.me.running.member_id }, turn.facts.probes) == "outvoted" then
		return "the local data differs from the majority's; run `etcd-bootstrap repair` on this node"
	end
	local unsupervised = node.state == "boot" and turn.facts.now > node.since -- an etcd that is left alone
	if node.state == "run" or node.state == "start" or unsupervised then return nil end
	return last and last.text or turn.plan.reason -- the event came after that pass
end

local function denials(r)
	local f = r.history.facts
	local errors = { unready = r.unready, obstacle = r.obstacle, state_dir = r.state_dir_error,
		backups = f and f.backups and f.backups.unknown }
	for i, job in ipairs(r.jobs) do errors[i] = job.condition == "failed" and job.error or nil end
	return host.with_tls(host.explain(r.policy, errors), r.policy, r.tls, "service")
end

local function clean(text)
	return text and plan_report.clean(text) or nil
end

local function exit_object(r)
	local exit = r.last_exit
	return exit and { class = exit.class, reason = clean(exit.why), at = exit.at, recovered = exit.recovered,
		crash_loop = r.crash_loop or nil }
end

---Returns the problems that a report shows.
---@param r SupervisorReport
---@return Problem[]
function report.problems(r)
	local f, turn = r.history.facts, r.history.turn
	local joins = r.unready and not (turn and turn.plan.action == "standby")
	return problems.of {
		facts = f, stale = r.stale, turn = turn,
		host = { pause = r.policy.state_dir .. "/pause", denied = r.denied, full = r.full_disk, tls = r.tls,
			foreign = joins and host.foreign_address(r.policy, f, r.person) or nil },
		supervisor = { running = true, own = true, state = r.state, unready = r.unready, person = r.person, jobs = r.jobs,
			policy_error = r.policy_error, last_good = r.policy.last_good ~= nil, state_dir_error = r.state_dir_error,
			last_exit = exit_object(r) },
	}
end

---@param node Supervisor
---@param hold_back Grace?
---@return SupervisorReport
function report.of(node, hold_back)
	local services, reason = node.services, unready(node)
	local turn, coordinator = services.history.turn, services.coordinator
	local r = {
		version = proc.version(), policy = services.policy, state = node.state, since = node.since, person = node.person,
		unready = reason, obstacle = reason and not node.person and turn
			and (turn.refusal and plan_report.refusal(turn.refusal) or steps.obstacle(services.run)) or nil,
		policy_error = node.policy_error, exit_classes = exit_reasons.CLASSES,
		crash_loop = services.etcd:is_crash_looping(),
		stale = node.state ~= "boot" and node.state ~= "start" and node.state ~= "run",
		exits = services.etcd.exits, last_exit = services.etcd.last_exit, state_dir_error = services.state_dir.error,
		coordinator = { held = coordinator:held(), holder = coordinator.seat.holder }, history = services.history,
		operations = services.operations.trackers, jobs = node.jobs:reports(services.history.facts),
	}
	r.tls = assert(tables.find(r.jobs, "name", "renewal")).status
	r.denied, r.full_disk = denials(r), host.full_disk(r.policy)
	r.found = report.problems(r)
	r.problems = hold_back and hold_back(r.found, r.history.facts, task.now()) or r.found
	return r
end

---Returns the object `supervise` of /status, without secrets.
---@param r SupervisorReport
---@return table
function report.object(r)
	local restarts, jobs = 0, json.list {}
	local backup = assert(tables.find(r.jobs, "name", "backup")).status
	for _, count in pairs(r.exits) do restarts = restarts + count end
	for i, job in ipairs(r.jobs) do
		jobs[i] = { name = job.name, condition = job.condition, detail = clean(job.detail), error = clean(job.error),
			advice = clean(job.advice), critical = job.critical or nil, suspended = job.suspended, part_of = job.part_of,
			queued = job.queued }
	end
	return {
		state = r.state, since = math.floor(r.since), restarts = restarts, keeper = r.coordinator.held,
		last_backup = backup and backup.taken or json.null, person = clean(r.person) or json.null,
		state_dir = clean(r.policy.state_dir), state_dir_error = clean(r.state_dir_error), jobs = jobs,
		policy_error = clean(r.policy_error), last_good = r.policy.last_good and true,
		denied = r.denied[1] and json.list { table.unpack(r.denied) },
		last_exit = exit_object(r),
	}
end

return report
