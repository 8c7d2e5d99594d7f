-- problems.lua - the one list of what is wrong, worst first, each with the next step. `status`, `diagnose`, the status
-- page, /readyz and the log render it. Pure.
--
-- Advice follows what was seen, and never names a command that adds or removes a member past the safety gate.
-- SPDX-License-Identifier: MIT
local alarms = require "report.alarms"
local causes = require "report.causes"
local clusters = require "facts.clusters"
local data_sets = require "facts.data_sets"
local divergence = require "report.divergence"
local health = require "report.health"
local members = require "report.members"
local plan = require "sdk.plan"
local stale_urls = require "facts.stale_urls"
local tables = require "util.tables"

---@class Problem
---@field severity "critical"|"warning"|"notice"  critical: clients are affected, or only an operator can help
---@field subject string  "cluster", "node", or the name of a job or a path
---@field cause string  a code, such as "port-filtered"
---@field detail string
---@field advice string?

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
---@field last_exit {class: string, reason: string, at: integer}?
---@field jobs JobReport[]
---@field denied Denial[]?

---@alias AddProblem fun(severity: string, subject: string, cause: string, detail: string, advice: string?)

local problems = {}

local MAX_NAMES = 5
local RESUME = "etcd-bootstrap resume" -- whatever waits for the pause names this command

local function contains(text, part)
	return text ~= nil and text:lower():find(part:lower(), 1, true) ~= nil
end

local function names(list)
	table.sort(list)
	return table.concat(list, ", ", 1, math.min(#list, MAX_NAMES)) .. (#list > MAX_NAMES and ", and others" or "")
end

-- The cluster ------------------------------------------------------------------------------------

local function discards_writes(f)
	return (clusters.probe_at(f, f.me.peer_urls and f.me.peer_urls[1]) or {}).passed_over
end

-- Returns the other voters that do not respond, those whose node is up without data, and how many do respond.
local function missing_voters(f, voters)
	local silent, empty, reached = {}, {}, 0
	for _, member in ipairs(voters) do
		local mine = clusters.at_my_address(member, f.me)
		local waits = (clusters.probe_at(f, member.peer_urls[1]) or {}).verdict == "waiting"
		if not clusters.silent(member, f.probes) then
			reached = reached + 1
		elseif waits or mine and f.data_dir.state == "empty" then
			table.insert(empty, plan.who(member))
		elseif not mine then
			table.insert(silent, plan.who(member))
		end
	end
	return silent, empty, reached
end

local function quorum_advice(s, cluster, count, empty)
	local f = s.facts
	local alone = s.damaged and not cluster.members[2] and (f.desired or 1) == 1
	local explained = s.after and s.after.action == "wait" and s.after.advice
	if alone or explained or f.successor or f.order or discards_writes(f) then return nil end
	local more = s.lost and "" or ". If the data is lost, run `etcd-bootstrap diagnose`, which shows how to recover"
	if empty > 0 and count - empty < clusters.majority(count) then
		return "Too few members have their data to regain quorum. If their volumes are only unmounted, mount them" .. more
	elseif f.electing then
		return "retry in a few seconds: the cluster may be electing a leader"
			.. (s.turn and "" or ". If this persists, start etcd on the stopped members, or run `etcd-bootstrap diagnose`")
	elseif count == 1 then
		return "Start etcd on that node; no restore is needed while the node still has its data" .. more
	end
	return "Start etcd on the stopped members; no restore is needed while a majority still has its data. If they are "
		.. "running, check the network and the firewall between the nodes" .. more
end

-- Returns the detail and the advice.
local function describe_quorum(s, cluster)
	local voters = clusters.voters(cluster)
	local count, silent, empty, reached = #voters, missing_voters(s.facts, voters)
	local needed = count == 0 and "a majority of its voters" or count == 1 and "its only voter"
		or ("%d of its %d voters"):format(clusters.majority(count), count)
	return ("no quorum: %scluster %s needs %s for quorum%s%s"):format(
		count > 0 and ("this node reaches %d of %s, and "):format(reached, plan.count(count, "voter")) or "",
		plan.hex(cluster.id), needed, silent[1] and "; unreachable: " .. names(silent) or "",
		empty[1] and "; without data: " .. names(empty) or ""), quorum_advice(s, cluster, count, #empty)
end

-- A rejected probe or a blocked client port is no evidence of lost quorum.
local function of_quorum(s, state, add)
	local f, unseen = s.facts, nil
	for _, cluster in ipairs(f.clusters) do
		local probe = not cluster.quorum and clusters.unseen(f, cluster.id)
		if probe then
			unseen = true
			add("warning", "cluster", "probe-failed", ("cluster %s may have quorum, but this node cannot verify it. The probe "
				.. "failed: %s"):format(plan.hex(cluster.id), probe.why))
		end
	end
	local lost, separate = s.lost or state.cluster, {}
	for key, probe in pairs(not clusters.two_with_quorum(f) and f.probes or {}) do
		separate[#separate + 1] = probe.data_set and key or nil
	end
	if separate[1] then
		add("critical", "cluster", "split-brain",
			("split brain: etcd on %s has this node's cluster ID, but separate data"):format(names(separate)), data_sets.ADVICE)
	end
	if f.fork then
		add("critical", "cluster", "split-brain", f.fork.text .. " (split brain)", f.fork.advice)
	elseif clusters.two_with_quorum(f) and f.clusters[1].id == f.clusters[2].id then
		local split = assert(plan.split_brain(f))
		add("critical", "cluster", "split-brain", split.reason:match "^(.-)%. %u", split.advice)
	elseif clusters.two_with_quorum(f) then
		add("critical", "cluster", "split-brain", "split brain: two clusters have quorum",
			"find out which one the clients use, stop the other one and keep its data")
	elseif not s.lost and (state.quorum or unseen) then
		return
	elseif next(f.probes) and clusters.obstacle(f) then
		add("critical", "cluster", "probe-failed", plan.no_cluster(f))
	elseif causes.hide_quorum(f) then
		add("critical", "cluster", "probe-failed", "cannot tell whether the cluster has quorum: etcd responds on its peer "
			.. "port, but this node cannot connect to its client port")
	elseif lost then
		add("critical", "cluster", "no-quorum", describe_quorum(s, lost))
	end
end

local function of_data(f, add)
	if discards_writes(f) then
		add("critical", "node", "writes-discarded", "stop client writes: etcd reports healthy but discards them",
			not f.cluster and "stop etcd on every node and run etcd-bootstrap recover"
				or ("run etcd-bootstrap diagnose on the other nodes too. If only this node discards writes, stop its etcd and "
					.. "move %s/member away so that it rejoins. If several do, stop etcd on every node and run etcd-bootstrap "
					.. "recover on this one"):format(f.data_dir.path or "DATA_DIR"))
	end
	for _, cluster in ipairs(f.clusters) do
		for i, alarm in ipairs(cluster.alarms) do
			local last = alarm.alarm ~= (cluster.alarms[i + 1] or {}).alarm -- they are sorted by kind
			add("critical", "cluster", "alarm", alarms.line(cluster, alarm), last and alarms.remedy(cluster, alarm) or nil)
		end
	end
	for _, line in ipairs(divergence.lines(f)) do add("warning", "cluster", "data-diverged", line) end
end

local function where_to_start(f)
	local idle = {}
	for _, instance in ipairs(f.inventory and f.inventory.instances or {}) do
		if clusters.counts_in(instance) and not instance.member then table.insert(idle, instance.id) end
	end
	return idle[1] and "start the service on " .. names(idle) or "start a new node"
end

local function of_members(f, state, add)
	local down, others = {}, {}
	for i, status in ipairs(state.down) do
		local member = status.member
		down[i] = ("%s is %s"):format(member.name ~= "" and member.name or plan.hex(member.id), status.health)
		others[#others + 1] = not clusters.at_my_address(member, f.me) and not status.alarms[1] and not status.divergence
			and plan.who(member) or nil
	end
	local margin = state.healthy > clusters.majority(state.voters) and "" or ". One more failure loses quorum"
	if down[1] then
		local advice = others[2] and "find out why voters %s are unhealthy: run `etcd-bootstrap diagnose` on their nodes. %s"
			or "find out why voter %s is unhealthy: run `etcd-bootstrap diagnose` on its node. %s"
		add("warning", "cluster", "member-down", ("only %d of %d voters %s healthy: %s%s"):format(state.healthy, state.voters,
			state.healthy == 1 and "is" or "are", names(down), margin),
			others[1] and advice:format(names(others), members.REPLACE))
	elseif state.voters < (f.desired or 0) then
		add("warning", "cluster", "too-few-voters",
			("the cluster has only %d of %d desired voters%s"):format(state.voters, f.desired, margin),
			where_to_start(f) .. ". If a node is running but does not join, run `etcd-bootstrap diagnose` on it")
	end
	local learner, advice = members.stuck_learner(f)
	if learner then add("warning", "cluster", "learner-stuck", learner, advice) end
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
	local detail = waiting[1] and "paused: this node makes no changes, and these jobs wait for it: " .. names(waiting)
		or "paused: this node makes no membership changes, and does not renew certificates, repair data or upgrade"
	add(waiting[1] and "warning" or "notice", "node", "paused", detail,
		("run `%s`, or remove %s"):format(RESUME, s.host and s.host.pause or "the file `pause` in the state directory"))
end

local function of_supervisor(status, f, add)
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
	if status.state_dir_error then
		add("warning", "node", "state-dir-unusable", "the state directory is unusable, so this node cannot remove members: "
			.. status.state_dir_error, "make it writable for the service's user")
	end
end

local function of_jobs(jobs, add, listed)
	for _, job in ipairs(jobs) do
		local failed, paused = job.condition == "failed", contains(job.detail, RESUME)
		if failed and not job.suspended and not listed(job.error) then
			add(job.critical and "critical" or "warning", job.name, "job-failed",
				job.critical and job.error or ("job %s: failed: %s"):format(job.name, job.error),
				paused and ("run `%s`"):format(RESUME) or job.advice)
		elseif job.condition == "waiting" and job.detail and not paused and not listed(job.detail) then
			add(job.advice and "warning" or "notice", job.name, "job-waiting",
				job.advice and job.detail or ("job %s: waiting: %s"):format(job.name, job.detail), job.advice)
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
	local retrying = status.running and status.last_exit and status.state ~= "run" and status.state ~= "stop"
	return retrying and "the supervisor is restarting etcd: " .. status.last_exit.reason or nil
end

-- What `run` and `finish` would do, for `diagnose`. `explained`: another problem has the right advice.
local function of_plans(s, add, explained, blocked)
	local f, wanted, refusal, after = s.facts, s.turn.plan, s.turn.refusal, s.after or {}
	local supervised = s.supervisor and (s.supervisor.running or problems.blocker(s.supervisor))
	if after.action == "fail" or after.action == "wait" and after.advice and not f.fork then
		add("warning", "node", "not-ready", after.reason, after.advice)
	elseif after.action == "promote" and not supervised then
		add("warning", "node", "not-ready", "this node is still a learner", "run etcd-bootstrap finish")
	end
	if s.lost and not (f.data_dir.state == "damaged" or f.data_dir.locked or f.me.running) then return end
	local split = wanted.action == "fail" and f.me.running and clusters.two_with_quorum(f)
	if split or (f.partial_list or {}).foreign then return end -- already listed
	if refusal then
		add("warning", "node", "refused", ("%s [%s]"):format(refusal.message, refusal.rule))
		local previous = not f.rebootstrap and refusal.rule ~= "previous-cluster" and f.previous_cluster
		if previous and (wanted.action == "claim" or wanted.action == "new") then
			add("warning", "node", "refused", "a cluster may have existed before: " .. previous.evidence, previous.advice)
		end
	elseif wanted.action == "wait" or wanted.action == "fail" or wanted.advice and not f.fork then
		add("warning", "node", "not-ready", wanted.reason, not explained and wanted.advice or nil)
	elseif not (wanted.action == "start" and f.me.running or wanted.action == "standby" or supervised) then
		local root_only = (s.host or {}).root_only
		local proviso = root_only and (". Only root can write to %s: if the service runs as another user, as the packaged "
			.. "unit does, make that user the owner"):format(table.concat(root_only, ", "))
		add("notice", "node", "not-started", "etcd has not been started on this node",
			"start the service (etcd-bootstrap run or supervise)" .. (blocked and "" or proviso or ": nothing blocks this node"))
	end
end

local function of_node(s, add, list)
	local status, explained, blocked = s.supervisor or {}, false, false
	local blocker = s.facts and not s.facts.me.running and problems.blocker(s.supervisor)
	for _, problem in ipairs(list) do
		explained = explained or problem.cause == "address-not-local"
		blocked = blocked or problem.severity == "critical" or problem.cause == "paused"
			or problem.cause == "state-unknown"
	end
	if status.unready then -- the supervisor's own view
		local advice = s.turn and s.turn.plan.advice
			or not blocked and "if this persists, run `etcd-bootstrap diagnose` on this node"
		return add(status.person and "critical" or "warning", "node", "not-ready", status.unready,
			not status.person and not explained and advice or nil)
	elseif blocker then
		add("critical", "node", "etcd-down", blocker)
	end
	if s.turn and not status.own and not (s.host or {}).unreadable then of_plans(s, add, explained, blocked) end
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
	local function listed(text)
		return tables.any(list, function(problem) return problems.line(problem):find(text, 1, true) end)
	end
	---@type AddProblem
	local function add(severity, subject, cause, detail, advice)
		if cause == "not-ready" and not status.unready and not advice and listed(detail) then return end
		if advice and (contains(detail, advice) or advice == (list[#list] or {}).advice) then advice = nil end
		table.insert(list, { severity = severity, subject = subject, cause = cause, detail = detail, advice = advice })
	end
	causes.of_host(s.host or {}, s.facts, add)
	of_supervisor(status, s.facts or {}, add)
	local known = not (s.host or {}).unreadable and s.facts
	local f = not s.stale and known
	if f then
		local state = health.of(f)
		of_quorum(s, state, add)
		of_data(f, add)
		for _, stale in ipairs(stale_urls.of(f)) do
			add("warning", "cluster", "peer-url-stale", stale.detail, stale.advice)
		end
		if not (s.host or {}).foreign then causes.of_ports(f, add) end
		if f.partial_list and f.partial_list.foreign then
			add("critical", "node", "foreign-cluster", f.partial_list.foreign:match "^(.*)%. (Remove .*)$")
		elseif state.quorum and state.cluster.id ~= (f.clusters[2] or {}).id then -- nothing can join such a split brain
			of_members(f, state, add)
		end
		if not f.inventory and not status.own then -- a supervisor's job reports it once it persists
			add("warning", "node", "discovery-failed", "discovery failed: " .. (f.inventory_why or "no instance list"),
				"check the provider in the policy key `discover`")
		end
	end
	if known then of_pause(s, add) end
	of_node(s, add, list)
	of_jobs(status.jobs, add, listed)
	return by_severity(list)
end

---Returns a problem and its advice as one line.
---@param problem Problem
---@return string
function problems.line(problem)
	if not problem.advice then return problem.detail end
	return problem.detail .. (problem.advice:find "^%u" and ". " or "; ") .. problem.advice
end

return problems
