-- problems.lua - the one list of what is wrong, worst first, each with the next step. `status`, `diagnose`, the status
-- page, /readyz and the log render it. Pure.
--
-- One fault is one problem: an effect is left out if its cause is listed.
-- Advice follows what was seen, and never names a command that adds or removes a member past the safety gate.
-- SPDX-License-Identifier: MIT
local causes = require "report.causes"
local cluster_problems = require "report.cluster_problems"
local clusters = require "facts.clusters"
local plan = require "sdk.plan"
local tables = require "util.tables"
local tls = require "report.tls"

---@class Problem
---@field severity "critical"|"warning"|"notice"  critical: clients are affected, or only an operator can help
---@field subject string  "cluster", "node", or the name of a job or a path
---@field cause string  a code, such as "port-filtered"
---@field detail string
---@field advice string?
---@field expected boolean?  it also occurs while all is going well, so it counts only if it lasts; see report/grace.lua
---@field transient boolean?  it is expected, and the time that other problems have lasted does not count for it
---@field handshake boolean?  of probe-failed: a certificate is the cause
---@field key string?  identifies the fault in the log, if its detail varies
---@field backups boolean?  it concerns only the backup directory, and so explains no failure of etcd
---@field only_here boolean?  of member-down and no-quorum: only the local member is down

---@class Situation  What is known. Each view leaves out what it lacks.
---@field facts Facts?
---@field stale boolean?  the facts describe an etcd that has since stopped
---@field turn Turn?  what `run` would do, or the supervisor's last pass
---@field after Plan?  what `finish` would do
---@field lost Cluster?  the cluster that has lost quorum, by the local data too
---@field damaged boolean?  etcd has found the local data damaged
---@field host Host?
---@field supervisor SupervisorStatus?
---@field notes Problem[]?  what the caller has found by itself

---@class SupervisorStatus  The object `supervise` of /status.
---@field running boolean  otherwise this is the last report that it saved
---@field own boolean?  this process is the supervisor
---@field unready string?  only then: why the local etcd is not a voter with quorum
---@field state string
---@field person string?
---@field policy_error string?
---@field last_good boolean?  etcd runs as it last did
---@field state_dir_error string?
---@field last_exit {class: string, reason: string, at: integer, recovered: boolean?, crash_loop: boolean?}?
---@field unresponsive boolean?  its /status timed out, so this is the last report that it saved
---@field quiet boolean?  it has just responded, with an empty list of problems
---@field jobs JobReport[]
---@field denied Denial[]?

---@alias AddProblem fun(severity: string, subject: string, cause: string, detail: string, advice: string?): Problem

local problems = {}

problems.HUNG = "the supervisor's etcd is running, but does not respond"

local NOT_RUNNING = "etcd is not running on this node"
local RESUME = "etcd-bootstrap resume" -- whatever waits for the pause names this command

-- Causes that explain why the local member is down.
local LOCAL_CAUSES = tables.set "etcd-down crash-loop permission-denied disk-full address-not-local certificate-invalid"
-- Causes that explain why this node cannot use the cluster.
local OUTAGES = tables.set "no-quorum probe-failed certificate-invalid etcd-down not-ready"
-- Causes that explain why this node waits for the others.
local PEER_CAUSES = tables.set "no-quorum probe-failed port-closed port-filtered"
local WRONG_CLUSTER = tables.set "split-brain foreign-cluster"

local function has_cause(list, codes)
	return tables.any(list, function(problem) return codes[problem.cause] and not problem.backups end)
end

-- A failed handshake with one peer is no outage while the others have quorum.
local function has_outage(list)
	return has_cause(tables.filter(list, function(problem)
		return not problem.handshake or problem.severity == "critical"
	end), OUTAGES)
end

-- Returns whether a listed problem quotes this text, or the reverse.
local function is_listed(list, text)
	return tables.any(list, function(problem)
		return problems.line(problem):find(text, 1, true) or problem.detail ~= "" and text:find(problem.detail, 1, true)
	end)
end

local function contains(text, part)
	return text ~= nil and text:lower():find(part:lower(), 1, true) ~= nil
end

-- This node --------------------------------------------------------------------------------------

-- A pause is only a notice until something waits for it.
local function of_pause(s, add)
	local f, waiting = s.facts, {}
	if f.pause_unknown then return add("warning", "node", "state-unknown", f.pause_unknown) end
	if not f.paused then return end
	if s.turn and s.turn.refusal and s.turn.refusal.rule == "paused" then waiting[1] = "membership" end
	for _, job in ipairs(s.supervisor and s.supervisor.jobs or {}) do
		if contains(job.detail, RESUME) and job.name ~= waiting[1] then table.insert(waiting, job.name) end
	end
	local detail = waiting[1]
		and "paused: this node makes no changes, and these jobs wait for it: " .. causes.names(waiting)
		or "paused: this node makes no membership changes, and does not renew certificates, repair data, upgrade or "
			.. "restart a hung etcd"
	add(waiting[1] and "warning" or "notice", "node", "paused", detail,
		("run `%s`, or remove %s"):format(RESUME, s.host and s.host.pause or "the file `pause` in the state directory"))
end

-- Returns whether the text is an error that a full disk or a denied path explains.
local function is_file_error(s, text)
	local host = s.host or {}
	if host.unreadable and contains(text, "permission denied") then return true end
	return host.full and contains(text, "no space left") or tables.any(host.denied or {}, function(denial)
		return contains(text, denial.directory or denial.path)
			and contains(text, denial.read_only and "read-only" or "permission denied")
	end)
end

local function of_supervisor(s, status, add)
	local f = s.facts or {}
	if f.policy_error and f.policy_error ~= status.policy_error then
		add("warning", "node", "policy-invalid",
			"the policy is invalid, so this report uses the settings with which etcd last ran: " .. f.policy_error,
			"correct the policy")
	elseif status.policy_error then
		add("warning", "node", "policy-invalid",
			(status.last_good and "the policy is invalid, so etcd runs as it last did, without maintenance: "
				or "the policy was rejected, and the previous one stays in force: ") .. status.policy_error,
			status.last_good and "correct the policy; this node then takes it up by itself"
				or "correct the policy, and reload the service")
	end
	local exit = status.last_exit or {}
	if exit.crash_loop and not is_file_error(s, exit.reason) then
		add("warning", "node", "crash-loop", "etcd keeps exiting soon after it starts. The last time, " .. exit.reason,
			"read the service's log for etcd's errors")
	end
	if status.unresponsive then
		add("warning", "node", "supervisor-unresponsive", "the supervisor is running, but its /status does not respond",
			"check whether this node is overloaded. Otherwise restart the service")
	end
	if status.state_dir_error and not is_file_error(s, status.state_dir_error) then
		add("warning", "node", "state-dir-unusable", "the state directory is unusable, so this node cannot remove members: "
			.. status.state_dir_error, "make it writable for the service's user")
	end
end

-- Jobs that fail for one fault are one problem: that of the job which they name in `part_of`, or else of the first.
local function of_failed_jobs(s, jobs, add, list)
	local failed = tables.filter(jobs, function(job) return job.condition == "failed" and not job.suspended end)
	local denied = (s.host or {}).unreadable or tls.denied(s.host or {})
	local listed = { backup = denied or has_outage(list), cluster = denied or has_cause(list, OUTAGES),
		fork = has_cause(list, WRONG_CLUSTER) }
	for _, job in ipairs(failed) do
		local main = job.part_of and (tables.find(failed, "name", job.part_of) or tables.find(failed, "part_of", job.part_of))
		local effect = main and (main ~= job or listed[job.part_of])
		if not (effect or is_listed(list, job.error) or is_file_error(s, job.error)) then
			add(job.critical and "critical" or "warning", job.name, "job-failed",
				job.critical and job.error or ("job %s: failed: %s"):format(job.name, job.error),
				contains(job.detail, RESUME) and ("run `%s`"):format(RESUME) or job.advice)
		end
	end
end

-- Maintenance waits for a healthy cluster, which is no further problem unless the job has advice of its own.
local function of_waiting_jobs(jobs, add, list)
	local unhealthy = tables.find(list, "subject", "cluster") or has_outage(list)
	for _, job in ipairs(jobs) do
		local waits = job.condition == "waiting" and job.detail and not job.queued and not contains(job.detail, RESUME)
		if waits and (job.advice or not unhealthy) and not is_listed(list, job.detail) then
			local problem = add(job.advice and "warning" or "notice", job.name, "job-waiting",
				job.advice and job.detail or ("job %s: waiting: %s"):format(job.name, job.detail), job.advice)
			problem.expected = not job.advice or job.name == "membership" -- it waits in every replacement
		end
	end
end

---Returns why the supervisor does not keep etcd running, if it knows.
---@param status SupervisorStatus?
---@return string?
function problems.blocker(status)
	if not status then return nil end
	if status.person then
		return (status.running and "the supervisor is waiting for an operator: %s"
			or "fix this, then start the service: %s"):format(status.person)
	end
	local exit = status.running and status.state ~= "run" and status.state ~= "stop" and status.last_exit
	return exit and not exit.recovered and "the supervisor is restarting etcd: " .. exit.reason or nil
end

---Returns whether the supervisor's etcd has the database open, but does not respond.
---@param f Facts
---@param status SupervisorStatus?
---@return boolean?
function problems.is_hung(f, status)
	local has_child = status and status.running and (status.state == "run" or status.state == "start")
	return has_child and f.data_dir.locked and not f.me.running
end

-- Nothing shows whether another unit has tried to start etcd, so the advice covers both cases.
local function start_advice(s)
	local root_only = (s.host or {}).root_only
	return "start the service (etcd-bootstrap run or supervise). If it has been started, read its log and etcd's to see "
		.. "why etcd is not running" .. (root_only and (". Only root can write to %s: if the service runs as "
		.. "another user, as the packaged unit does, make that user the owner"):format(table.concat(root_only, ", ")) or "")
end

-- Returns whether the listed problems explain a wait. A plan with its own advice has its own cause, unless it only
-- waits for other nodes.
local function explains_wait(s, list, wanted)
	if is_listed(list, wanted.advice or wanted.reason) or is_file_error(s, wanted.reason) then return true end
	if tables.find(list, "cause", "address-not-local") or tables.find(list, "cause", "certificate-invalid")
		or tls.denied(s.host or {}) then
		return wanted.action == "wait"
	end
	local own_cause = wanted.warn or wanted.advice and (not wanted.waiting_for or s.facts.previous_cluster)
	return wanted.action == "wait" and not own_cause and has_cause(list, PEER_CAUSES)
end

-- What `run` and `finish` would do, for `diagnose`.
local function of_plans(s, add, list)
	local f, wanted, refusal, after = s.facts, s.turn.plan, s.turn.refusal, s.after or {}
	local supervised = s.supervisor and (s.supervisor.running or problems.blocker(s.supervisor))
	local function not_ready(step)
		if not explains_wait(s, list, step) then add("warning", "node", "not-ready", step.reason, step.advice) end
	end
	if after.action == "fail" or after.action == "wait" and after.advice and not f.fork then
		not_ready(after)
	elseif after.action == "promote" and not supervised then
		add("warning", "node", "not-ready", "this node is still a learner", "run etcd-bootstrap finish")
	end
	if s.lost and not (f.data_dir.state == "damaged" or f.data_dir.locked or f.me.running) then return end
	local split = wanted.action == "fail" and f.me.running and clusters.two_with_quorum(f)
	local deleted = (tables.find((s.supervisor or {}).jobs, "name", "membership") or {}).critical
		and f.data_dir.state == "empty"
	local partial = f.partial_list or {}
	local neighbour = partial.foreign or partial.doubt and wanted.action == "remove"
	if split or deleted or neighbour then return end -- listed elsewhere
	if refusal then
		add("warning", "node", "refused", ("%s [%s]"):format(refusal.message, refusal.rule))
		local previous = not f.rebootstrap and refusal.rule ~= "previous-cluster" and f.previous_cluster
		if previous and (wanted.action == "claim" or wanted.action == "new") then
			add("warning", "node", "refused", "a cluster may have existed before: " .. previous.evidence, previous.advice)
		end
	elseif wanted.action == "wait" or wanted.action == "fail" or wanted.advice and not f.fork then
		not_ready(wanted)
	elseif not (f.me.running or wanted.action == "standby" or supervised or tables.find(list, "only_here", true)) then
		add("notice", "node", "not-started", NOT_RUNNING, start_advice(s))
	end
end

-- The supervisor's own view of why its etcd is not a voter with quorum.
local function of_unready(s, add, list)
	local status, f, turn = s.supervisor, s.facts, s.turn or { plan = {} }
	local booting = status.state == "boot" and not (turn.final or (f or {}).supervised)
	local exited = not booting and (s.stale or not (f and f.me.running)) and problems.blocker(status)
	local detail = status.person or exited or status.unready
	local planned = detail == turn.plan.reason
	if is_file_error(s, detail) or planned and not status.person and explains_wait(s, list, turn.plan) then return end
	if not status.person and has_cause(list, WRONG_CLUSTER) then return end
	if status.state == "run" and not planned and tables.find(list, "cause", "data-diverged") then return end
	if planned and turn.refusal then detail = ("%s [%s]"):format(turn.refusal.message, turn.refusal.rule) end
	local advice = not status.person and not exited
		and (planned and turn.plan.advice or "if this persists, run `etcd-bootstrap diagnose` on this node")
	local critical = status.person or not booting and f and cluster_problems.is_single_node(f)
	local problem = add(critical and "critical" or "warning", "node", "not-ready", detail, advice or nil)
	local stuck = turn.plan.warn and turn.plan.action == "wait"
	problem.expected = not (status.person or exited or stuck or status.state == "pause")
end

local function of_node(s, add, list)
	local status, f = s.supervisor or {}, s.facts
	if status.own then return status.unready and of_unready(s, add, list) end
	local blocker = f and not f.me.running and problems.blocker(s.supervisor)
	if blocker and not is_file_error(s, blocker) then add("critical", "node", "etcd-down", blocker) end
	if (s.host or {}).unreadable then return end
	if f and problems.is_hung(f, s.supervisor) then
		if has_cause(list, LOCAL_CAUSES) or tables.find(list, "cause", "probe-failed") then return end
		add(cluster_problems.is_single_node(f) and "critical" or "warning", "node", "not-ready", problems.HUNG,
			"read the service's log. Unless etcd is still starting, restart the service").expected = status.state == "start"
		return
	end
	if s.turn then return of_plans(s, add, list) end
	local replaced = f and not blocker and plan.replaced(f)
	if replaced then add("critical", "node", "not-ready", replaced.reason, replaced.advice) end
	local own = f and not (list[1] or f.clusters[1] or status.running) and clusters.probe_at(f, (f.me.peer_urls or {})[1])
	if own and own.verdict == "refused" then add("notice", "node", "not-started", NOT_RUNNING, start_advice(s)) end
end

-- Replaces the failure of the local member with its cause, or else says how to find that.
local function explain_local_member(s, list)
	local down, unready = tables.find(list, "only_here", true), tables.find(list, "cause", "not-ready")
	if not down then return list end
	if unready and (s.supervisor or {}).state == "run" then unready.expected = unready.expected and down.expected end
	if unready and down.severity == "critical" then unready.severity = "critical" end
	if unready or has_cause(list, LOCAL_CAUSES) then
		return tables.filter(list, function(problem) return problem ~= down end)
	end
	if down.cause == "no-quorum" then return list end
	local started = s.facts.me.running or s.facts.data_dir.locked or (s.supervisor or {}).running
	down.advice = started and "read the service's log on this node for etcd's errors" or start_advice(s)
	return list
end

-- The list ---------------------------------------------------------------------------------------

-- An invalid policy may be the cause of any other problem, so it is as severe as the worst.
local function by_severity(list)
	local sorted, invalid = {}, tables.find(list, "cause", "policy-invalid")
	if invalid and tables.find(list, "severity", "critical") then invalid.severity = "critical" end
	for _, severity in ipairs { "critical", "warning", "notice" } do
		for _, problem in ipairs(list) do sorted[#sorted + 1] = problem.severity == severity and problem or nil end
	end
	return sorted
end

---Returns the problems, worst first. Within one severity, a cause comes before its effects.
---@param s Situation
---@return Problem[]
function problems.of(s)
	local list, status = {}, s.supervisor and s.supervisor.running and s.supervisor or { jobs = {} }
	for i, note in ipairs(s.notes or {}) do list[i] = note end
	---@type AddProblem
	local function add(severity, subject, cause, detail, advice)
		if advice and (contains(detail, advice) or advice == (list[#list] or {}).advice) then advice = nil end
		table.insert(list, { severity = severity, subject = subject, cause = cause, detail = detail, advice = advice })
		return list[#list]
	end
	causes.of_host(s.host or {}, s.facts, add)
	of_supervisor(s, status, add)
	local f = not (s.host or {}).unreadable and s.facts
	tls.problems(s.host or {}, not s.stale and f or nil, add, tables.find(status.jobs, "name", "renewal"))
	if f and not s.stale and not f.quick then
		cluster_problems.add(s, add)
		if not f.inventory and not status.own then -- a supervisor's job reports it once it persists
			add("warning", "node", "discovery-failed", "discovery failed: " .. (f.inventory_why or "no instance list"),
				"check the provider in the policy key `discover`")
		end
	end
	if f then of_pause(s, add) end
	of_node(s, add, list)
	of_failed_jobs(s, status.jobs, add, list)
	of_waiting_jobs(status.jobs, add, list)
	return by_severity(explain_local_member(s, list))
end

---Returns a problem and its advice as one line.
---@param problem Problem
---@return string
function problems.line(problem)
	if not problem.advice then return problem.detail end
	return problem.detail .. (problem.advice:find "^%u" and ". " or "; ") .. problem.advice
end

return problems
