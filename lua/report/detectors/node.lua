-- Detects why the local etcd is not a voter with quorum, from the plans and from the supervisor's state. Pure.
-- SPDX-License-Identifier: MIT
local advice = require "report.advice"
local attribution = require "report.attribution"
local causes = require "report.causes"
local clusters = require "facts.clusters"
local health = require "report.health"
local plan = require "sdk.plan"
local shell = require "util.shell"
local step_list = require "util.step_list"
local tables = require "util.tables"

local node = {}

node.HUNG = "the supervisor's etcd is running, but does not respond"

---Returns why the supervisor does not keep etcd running, if it knows.
---@param status SupervisorStatus?
---@return string?
function node.blocker(status)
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
function node.is_hung(f, status)
	local has_child = status and status.running and (status.state == "run" or status.state == "start")
	return has_child and f.data_dir.locked and not f.me.running
end

local function describe_refusal(refusal)
	return ("%s [%s]"):format(refusal.message, refusal.rule)
end

-- A wait that warns or has advice has a cause of its own, unless it lists the nodes that it waits for.
local function code_of_wait(f, step)
	local own_cause = step.warn or step.advice and (not step.waiting_for or f.previous_cluster)
	return own_cause and "not-ready/waiting" or "not-ready/peers"
end

local function add_plan(s, step, add, code)
	local because = attribution.of(s, step.cause, step.reason, step.advice)
	local problem = add(step.action == "wait" and code_of_wait(s.facts, step) or code or "not-ready", step.reason,
		attribution.steps_of(step))
	problem.because = because ~= "paused" and because or nil -- the pause names only the jobs that wait for it
	problem.symptom = step.symptom
	return problem
end

-- The supervisor is held up by a plan, by etcd's last exit, or else by an error of its own.
local function add_blocked(s, status, detail, add, code)
	local person, exit = status.person, status.last_exit
	local step = s.turn and s.turn.plan.reason == person and s.turn.plan or {}
	local exited = exit and (not person or person == exit.reason)
	local problem = add(code, detail,
		step.advice and attribution.steps_of(step) or exited and advice.hidden_data(s.facts) or nil)
	problem.because = step.cause or exited and attribution.of_exit(s.host, exit)
		or attribution.of_file_error(s.host, detail)
	return problem
end

local function add_not_started(s, add)
	add("not-started", "etcd is not running on this node", advice.start_here(s))
end

-- The supervisor's own view ----------------------------------------------------------------------

-- Every start passes through such a state. It is a fault at once if the plan warns, or if a healthy member has failed.
local function add_in_progress(s, status, add)
	local unready, turn = status.unready, s.turn
	local problem
	if unready.planned then
		problem = add_plan(s, turn.plan, add, "not-ready/starting")
		if turn.refusal then problem.detail = describe_refusal(turn.refusal) end
	else
		problem = add("not-ready/starting", unready.reason)
		problem.because = unready.cause or attribution.of_file_error(s.host, unready.reason)
	end
	local down = tables.find(s.found, "code", "member-down/local") or tables.find(s.found, "code", "no-quorum/local")
	local failed = status.state == "pause" or status.state == "run" and down and not down.expected
	problem.expected = not (failed or turn and turn.plan.warn and turn.plan.action == "wait")
	return step_list.attach(problem, problem.steps or "if this persists, run `etcd-bootstrap diagnose` on this node")
end

local function of_own_state(s, status, add)
	if status.person then
		add_blocked(s, status, status.person, add, "not-ready").severity = "critical"
		return
	end
	local f = s.facts
	local booting = status.state == "boot" and not (s.turn and s.turn.final or f and f.supervised)
	local exit = not booting and (s.stale or not (f and f.me.running)) and node.blocker(status)
	local problem = exit and add_blocked(s, status, exit, add, "not-ready/starting") or add_in_progress(s, status, add)
	if not booting and f and health.is_single_node(f) then problem.severity = "critical" end
end

-- The view of a command --------------------------------------------------------------------------

local function is_supervised(s)
	return s.supervisor and (s.supervisor.running or node.blocker(s.supervisor))
end

local function of_finish(s, step, add)
	if step.action == "fail" or step.action == "wait" and step.advice and not s.facts.fork then
		add_plan(s, step, add)
	elseif step.action == "promote" and not is_supervised(s) then
		add("not-ready", "this node is still a learner", "run etcd-bootstrap finish")
	end
end

-- Returns whether another detector has the whole story, whatever `run` would do.
local function is_reported_elsewhere(s, step)
	local f, partial = s.facts, s.facts.partial_list or {}
	local data = f.data_dir
	local lost = s.lost and not (data.state == "damaged" or data.incomplete or data.locked or f.me.running)
	local split = step.action == "fail" and f.me.running and clusters.two_with_quorum(f)
	local deleted = data.state == "empty" and (tables.find(s.jobs, "name", "membership") or {}).critical
	local moved = f.me.uncovered and step.advice == f.me.uncovered and tables.find(s.found, "code", "peer-url-stale/local")
	return lost or split or deleted or moved or s.host.damage
		or partial.foreign or partial.doubt and step.action == "remove"
end

local function of_refusal(f, turn, add)
	local problem = add("refused", describe_refusal(turn.refusal))
	if turn.refusal.rule == "previous-cluster" then problem.steps = (f.previous_cluster or {}).steps end -- it quotes them
	local previous = not f.rebootstrap and turn.refusal.rule ~= "previous-cluster" and f.previous_cluster
	if previous and (turn.plan.action == "claim" or turn.plan.action == "new") then
		add("refused", "a cluster may have existed before: " .. previous.evidence, step_list.from(previous))
	end
end

local function of_run(s, turn, add)
	local f, step = s.facts, turn.plan
	if is_reported_elsewhere(s, step) then return end
	if turn.refusal then
		of_refusal(f, turn, add)
	elseif step.action == "wait" or step.action == "fail" or step.advice and not f.fork then
		add_plan(s, step, add)
	elseif not (f.me.running or step.action == "standby" or is_supervised(s)) then
		add_not_started(s, add)
	end
end

-- `status` does not call the policy.
local function without_plan(s, f, add)
	local replaced = plan.replaced(f)
	if replaced then add("not-ready", replaced.reason, step_list.from(replaced)).severity = "critical" end
	if s.found[1] or f.clusters[1] or (s.supervisor or {}).running then return end
	local own = clusters.probe_at(f, (f.me.peer_urls or {})[1])
	if own and own.verdict == "refused" then add_not_started(s, add) end
end

local function add_hung(s, f, add)
	local problem = add("not-ready/hung", node.HUNG,
		advice.READ_LOG .. (s.host.damage and "" or ". Unless etcd is still starting, restart the service"))
	problem.expected = s.supervisor.state == "start"
	if health.is_single_node(f) then problem.severity = "critical" end
end

-- A waiting supervisor rechecks rarely. Unless etcd's exit holds it up, a plan that fails now is more current.
local function current_status(s)
	local status, step = tables.copy(s.supervisor or {}), s.turn and not s.facts.policy_error and s.turn.plan or {}
	local outdated = status.person and status.person ~= (status.last_exit or {}).reason and step.action == "fail"
	if outdated then status.person = step.reason end
	return status
end

local function add_failed_unit(s, unit, add)
	local detail = unit.exit and ("the unit %s has failed: %s"):format(unit.name, unit.exit.reason)
		or ("etcd is not running, and the unit %s has failed. The cause is unknown%s"):format(unit.name,
			unit.error and ("; etcd's last error, possibly of an earlier start, was \"%s\""):format(unit.error) or "")
	local steps = { ("The log is in `journalctl -u %s`"):format(shell.word(unit.name)),
		"Once the fault is fixed, run `systemctl daemon-reload` and restart the service", advice.hidden_data(s.facts) }
	local problem = add("etcd-down", detail, steps)
	problem.because = unit.exit and attribution.of_exit(s.host, unit.exit)
	problem.symptom = unit.retrying and (not unit.exit or unit.exit.class == "crash") or nil
end

-- Returns whether a listed problem, or the plan, is a reason for `run` to fail or wait before etcd starts.
local function is_held_up(s)
	return s.turn and (s.turn.refusal or s.turn.plan.action == "wait" or s.turn.plan.action == "fail")
		or tables.any(s.found, function(problem) return causes.of(problem).external and problem.severity == "critical" end)
end

local function of_command(s, f, add)
	local status = current_status(s)
	local blocker = not f.me.running and node.blocker(status)
	if blocker then add_blocked(s, status, blocker, add, "etcd-down") end
	if s.host.unreadable then return end
	local unit = not blocker and s.host.unit
	local damaged = s.turn and (f.data_dir.state == "damaged" or f.data_dir.incomplete) -- the plan says why etcd exits
	if unit and (unit.exit and not (damaged and unit.exit.class == "crash") or not is_held_up(s)) then
		add_failed_unit(s, unit, add)
	end
	if node.is_hung(f, s.supervisor) then
		add_hung(s, f, add)
	elseif s.turn then
		of_finish(s, s.after or {}, add)
		of_run(s, s.turn, add)
	elseif not blocker then
		without_plan(s, f, add)
	end
end

---@type Detector
function node.detect(s, add)
	local status = s.supervisor or {}
	if status.unready then
		of_own_state(s, status, add)
	elseif s.facts and not status.own then
		of_command(s, s.facts, add)
	end
end

return node
