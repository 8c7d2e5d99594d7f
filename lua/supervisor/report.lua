-- report.lua - everything that the supervisor and its jobs know, as one value. The status page, /status, /readyz, the
-- metrics and `diagnose` are views of it.
-- SPDX-License-Identifier: MIT
local json = require "core.json"
local proc = require "core.proc"
local clusters = require "facts.clusters"
local exit_reasons = require "supervisor.exit_reasons"
local health = require "report.health"
local host = require "report.host"
local lost_access = require "report.lost_access"
local plan_report = require "report.plan"
local problems = require "report.problems"
local step_list = require "util.step_list"
local steps = require "reconcile.apply.history"
local supervised = require "reconcile.supervised"
local tables = require "util.tables"
local task = require "core.task"

---@class SupervisorReport
---@field version string
---@field policy Policy
---@field policy_error string?  why the policy file is not in force
---@field policy_changed string?  which of its files differ from what was loaded, and what to do
---@field state string
---@field since number  Unix time
---@field running_since number?  see Supervisor
---@field unready string?  why the local etcd is not a voter with quorum
---@field unready_cause string?
---@field planned boolean?  `unready` is the reason of the last plan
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
---@field episodes Episode[]
---@field stale boolean  in this state no further pass updates the facts
---@field host Host
---@field found Problem[]  including those that are still in their grace period
---@field problems Problem[]

local report = {}

---@return Unready?
local function unready(node)
	local history = node.services.history
	local turn, last = history.turn, history.events[#history.events]
	if node.person then return { reason = node.person } end
	if not turn then
		return { reason = "etcd-bootstrap has just started, and the first cluster check has not finished" }
	end
	local f, planned = turn.facts, { reason = turn.plan.reason, planned = true }
	if turn.final and turn.plan.action == "standby" and node.state == "boot" then
		local problem = node.standby:problem()
		return problem and { reason = problem }
	end
	if not supervised.healthy(f) or clusters.two_with_quorum(f) and not f.cluster then return planned end
	if clusters.divergence({ id = f.me.running.member_id }, f.probes) == "outvoted" then
		return { cause = "data-diverged",
			reason = "the local data differs from the majority's; run `etcd-bootstrap repair` on this node" }
	end
	local blocked = health.blocked_clients(f)
	if blocked then return { cause = blocked.cause, reason = blocked.reason } end
	local unsupervised = node.state == "boot" and f.now > node.since -- an etcd that is left alone
	if node.state == "run" or node.state == "start" or unsupervised then return nil end
	return last and { reason = last.text } or planned -- the event came after that pass
end

local function inspect_host(r)
	local f, turn = r.history.facts, r.history.turn
	local errors = { unready = r.unready, obstacle = r.obstacle, state_dir = r.state_dir_error,
		backups = f and f.backups and f.backups.unknown }
	for i, job in ipairs(r.jobs) do errors[i] = job.condition == "failed" and job.error or nil end
	return host.inspect { policy = r.policy, facts = f, errors = errors, failure = r.person,
		ready = not r.unready or turn and turn.plan.action == "standby",
		tls = assert(tables.find(r.jobs, "name", "renewal")).status }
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
	local why = r.unready and { reason = r.unready, cause = r.unready_cause, planned = r.planned }
	return problems.of {
		facts = r.history.facts, stale = r.stale, turn = r.history.turn, host = r.host,
		supervisor = { running = true, own = true, state = r.state, unready = why, person = r.person, jobs = r.jobs,
			policy_error = r.policy_error, last_good = r.policy.last_good ~= nil, state_dir_error = r.state_dir_error,
			last_exit = exit_object(r) },
	}
end

---@param node Supervisor
---@param hold_back Grace?
---@return SupervisorReport
function report.of(node, hold_back)
	local services, why = node.services, unready(node) or {}
	local turn, coordinator = services.history.turn, services.coordinator
	local r = {
		version = proc.version(), policy = services.policy, state = node.state, since = node.since, person = node.person,
		unready = why.reason, unready_cause = why.cause, planned = why.planned, running_since = node.running_since,
		obstacle = why.reason and not node.person and turn
			and (turn.refusal and plan_report.refusal(turn.refusal) or steps.obstacle(services.run)) or nil,
		policy_error = node.policy_error, exit_classes = exit_reasons.CLASSES,
		policy_changed = node.policy_changed,
		crash_loop = services.etcd:is_crash_looping(),
		stale = node.state ~= "boot" and node.state ~= "start" and node.state ~= "run",
		exits = services.etcd.exits, last_exit = services.etcd.last_exit, state_dir_error = services.state_dir.error,
		coordinator = { held = coordinator:held(), holder = coordinator.seat.holder }, history = services.history,
		operations = services.operations.trackers, jobs = node.jobs:reports(services.history.facts),
	}
	r.host, r.episodes = inspect_host(r), services.history.episodes:review(r, task.time())
	r.found = report.problems(r)
	r.problems = hold_back and hold_back(r.found, r.history.facts, task.now()) or r.found
	return r
end

---Returns the object `supervise` of /status, without secrets.
---@param r SupervisorReport
---@return table
function report.object(r)
	local restarts, jobs, deleted = 0, json.list {}, lost_access.deleted()
	local backup = assert(tables.find(r.jobs, "name", "backup")).status
	for _, count in pairs(r.exits) do restarts = restarts + count end
	for i, job in ipairs(r.jobs) do
		jobs[i] = { name = job.name, condition = job.condition, detail = clean(job.detail), error = clean(job.error),
			advice = clean(job.advice), critical = job.critical or nil, suspended = job.suspended, part_of = job.part_of,
			queued = job.queued, cause = job.cause, waits_for = job.waits_for,
			steps = job.advice and plan_report.clean_list(step_list.from(job)) }
	end
	return {
		state = r.state, since = math.floor(r.since), restarts = restarts, keeper = r.coordinator.held,
		last_backup = backup and backup.taken or json.null, person = clean(r.person) or json.null,
		state_dir = clean(r.policy.state_dir), state_dir_error = clean(r.state_dir_error), jobs = jobs,
		policy_error = clean(r.policy_error), policy_changed = clean(r.policy_changed),
		last_good = r.policy.last_good and true,
		denied = (r.host.denied or {})[1] and json.list { table.unpack(r.host.denied) },
		deleted = deleted[1] and json.list(deleted), last_exit = exit_object(r), episodes = r.episodes,
	}
end

return report
