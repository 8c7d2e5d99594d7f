-- Tests the service: its unit, its supervisor and their processes, and lists the supervisor's own problems.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local net = require "core.net"
local advice = require "report.advice"
local attribution = require "report.attribution"
local causes = require "report.causes"
local plan = require "sdk.plan"
local shell = require "util.shell"
local sockets = require "util.sockets"
local step_list = require "util.step_list"
local tables = require "util.tables"

---@class ServiceMeasurement
---@field unit Unit?
---@field suspended {pid: integer, name: string}[]  the processes of the service that a signal has stopped

local service = { name = "service" }

-- The problems whose advice is to start the service, unless they are symptoms.
local STOPPED = { "not-started", "member-down/local", "no-quorum/local", "learner-stuck/local", "too-few-voters/local" }

-- Returns the process that listens at an address if it is one of ours, and stopped.
local function suspended_at(to)
	local pid, name = sockets.owner_at(to, "etcd")
	local stat = pid and fs.read(("/proc/%d/stat"):format(pid)) or ""
	return stat:find "%) T [^)]*$" and { pid = pid, name = name } or nil
end

---@param input CheckInput
---@return ServiceMeasurement
function service.measure(input)
	local me, listen = input.facts.me, input.run.policy.keep.listen
	local peer, suspended = me.peer_urls[1] and net.url(me.peer_urls[1]), {}
	suspended[1] = peer and suspended_at { host = me.own or peer.host, port = peer.port } or nil
	if (input.facts.supervisor or {}).unresponsive and listen then
		local own = suspended_at { host = listen.address, port = listen.port }
		if own and not tables.find(suspended, "pid", own.pid) then table.insert(suspended, own) end
	end
	return { unit = input.unit(), suspended = suspended }
end

local function describe(measured, view)
	local status, parts = view.facts.supervisor or {}, {}
	local unit = measured.unit
	if unit then
		parts[1] = ("%s %s %s%s%s"):format(unit.name, unit.state == "failed" and "has" or "is", unit.state,
			unit.disabled and " and disabled" or "",
			unit.restarts > 0 and (", after %s"):format(plan.count(unit.restarts, "automatic restart")) or "")
	end
	table.insert(parts, status.unresponsive and "the supervisor does not respond"
		or status.running and status.state == "person" and "the supervisor is waiting for an operator"
		or status.running and "the supervisor is in state " .. status.state or "no supervisor is running")
	table.insert(parts, view.standby and "this node is a standby"
		or measured.suspended[1] and ("process %d is suspended"):format(measured.suspended[1].pid)
		or view.running and "etcd is running" or "etcd is not running")
	return table.concat(parts, "; ")
end

local function blame_suspension(measured, view)
	local unit, names, pids = measured.unit or {}, {}, {}
	for i, process in ipairs(measured.suspended) do
		names[i], pids[i] = ("%s (process %d)"):format(process.name, process.pid), process.pid
	end
	if unit.state == "frozen" then
		view.blame { stage = "node", detail = ("the unit %s is frozen"):format(unit.name),
			advice = ("run `systemctl thaw %s`"):format(shell.word(unit.name)) }
	elseif names[1] then
		view.blame { stage = "node", detail = "a signal has suspended " .. table.concat(names, " and "),
			advice = ("run `kill -CONT %s`"):format(table.concat(pids, " ")) }
	end
end

-- Whether a start is the right step is for the problems to say. The unit only shows how, and that none has failed.
local function blame_stopped_unit(unit, view)
	local starts = tables.any(view.problems, function(problem)
		return tables.contains(STOPPED, problem.code) and not problem.symptom
	end)
	local name = shell.word(unit.name)
	if unit.state == "masked" then
		view.blame { stage = starts and "service" or "latent", replaces = starts and STOPPED or nil,
			detail = ("the unit %s is masked, so it cannot start"):format(unit.name),
			advice = step_list.of(("run `systemctl unmask %s`%s"):format(name, starts and ", and start the service" or ""),
				advice.hidden_data(view.facts)) }
	elseif unit.state == "inactive" and starts and not view.facts.host.hand_over then
		view.blame { stage = "service", replaces = STOPPED,
			detail = ("the unit %s is stopped%s"):format(unit.name, unit.disabled and " and disabled" or ""),
			advice = step_list.of(
				("start the service with `systemctl %s %s`"):format(unit.disabled and "enable --now" or "start", name),
				advice.hidden_data(view.facts)) }
	end
end

local function judge_state(measured, view)
	local status, unit = view.facts.supervisor or {}, measured.unit or {}
	local works = (view.running or view.standby) and not (measured.suspended[1] or unit.state == "frozen")
		and not (status.running and (status.unresponsive or (status.last_exit or {}).crash_loop))
	local unreadable, report = view.facts.host.unreadable, works and view.ok or view.fail
	if unreadable and not view.running then return view.skip("service", nil, unreadable) end
	report("service", nil, describe(measured, view))
	blame_suspension(measured, view)
	if unit.name and not view.running and not status.running then blame_stopped_unit(unit, view) end
end

-- Returns whether one of this command's problems is that of the supervisor, or explains it.
local function is_covered(view, theirs)
	return tables.any(view.problems, function(own)
		return own.cause == theirs.cause or tables.any(causes.of(own).explains, function(code)
			return code:match "^[^/]*" == theirs.cause
		end)
	end)
end

-- Returns whether a problem is a reason for this command's own pass not to start etcd. A routine wait is none.
local function is_own_reason(problem)
	local routine = problem.code == "not-ready/peers" and not problem.steps
	return (problem.cause == "not-ready" or problem.cause == "refused") and not (routine or problem.symptom)
end

-- If this command has read the instance list and the data, what holds it up would hold the service up too. The service
-- may stop earlier for lack of rights, with a less exact reason. Otherwise this command may be the one that lacks them.
local function rank_reasons(cause, theirs, view)
	local f, own = view.facts, tables.filter(view.problems, is_own_reason)
	cause.stage, cause.replaces = "service", { "not-started" }
	if not own[1] then
		table.insert(cause.replaces, "not-ready")
	elseif f.inventory and f.data_dir.state ~= "unknown" then
		cause.follows = own
		cause.detail = "the supervisor reports another reason, which may have the same cause: " .. theirs.detail
	end
end

local function is_repeated(view, theirs)
	return tables.any(view.problems, function(own)
		return attribution.without_durations(own.detail) == attribution.without_durations(theirs.detail)
	end)
end

-- The supervisor has other rights, mounts and variables than this command, and only its view decides whether etcd
-- starts. Beside a running etcd, its not-ready only repeats what the probes show.
local function adopt(view, theirs)
	local steps = attribution.steps_of(theirs)
	if steps[1] then steps[#steps] = attribution.without_referral(steps[#steps]) end
	local cause = { stage = "reported", detail = "the supervisor reports: " .. theirs.detail,
		advice = theirs.advice and steps, steps = theirs.steps }
	if theirs.cause == "not-ready" and not view.running then
		if tables.find(view.problems, "cause", "etcd-down") or is_repeated(view, theirs) then return end
		rank_reasons(cause, theirs, view)
	elseif is_covered(view, theirs) or theirs.cause == "not-ready" and view.problems[1] then
		return
	elseif theirs.severity == "critical" and (causes.get(theirs.cause) or {}).external then
		cause.stage = "node"
	end
	if cause.stage == "reported" then cause.detail = "the supervisor saw this in its last pass: " .. theirs.detail end
	view.blame(cause)
end

local function judge_problems(view)
	local status, codes = view.facts.supervisor or {}, {}
	if not status.running then return end
	if not status.problems then return view.skip("supervisor", nil, "its /status is not available") end
	for i, problem in ipairs(status.problems) do
		codes[i] = problem.cause
		adopt(view, problem)
	end
	local fails = tables.any(status.problems, function(problem) return problem.severity ~= "notice" end)
	local report = fails and view.fail or view.ok
	report("supervisor", nil, "it lists " .. (codes[1] and advice.names(codes) or "no problem"))
end

---@param measured ServiceMeasurement
---@param view CheckView
function service.judge(measured, view)
	judge_state(measured, view)
	judge_problems(view)
end

return service
