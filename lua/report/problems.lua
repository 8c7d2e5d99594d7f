-- The one list of what is wrong, worst first, each with the next step. Every view renders it. Pure.
--
-- The detectors add whatever they see. One fault is one problem, so an effect is then left out if its cause is listed.
-- That compares codes only; causes.lua declares which code explains which.
-- SPDX-License-Identifier: MIT
local attribution = require "report.attribution"
local causes = require "report.causes"
local step_list = require "util.step_list"
local tables = require "util.tables"

---@class Problem  Its severity, subject, `expected`, `symptom` and `leads` begin as its cause declares them.
---@field cause string  the public code, such as "member-down"
---@field code string  the same, or a variant such as "member-down/local"
---@field severity Severity
---@field subject string  "cluster", "node", or the name of a job or a path
---@field detail string
---@field advice string?  it never names a command that adds or removes a member past the safety gate
---@field steps string[]?  the same as a list. It remains if `advice` is left out because the detail quotes it
---@field because string?  the cause that its evidence names; it is left out while that is listed
---@field expected boolean?
---@field prevents_start boolean?  this instance does, although its cause does not declare that
---@field transient boolean?  it is expected, and the time that other problems have lasted does not count for it
---@field symptom boolean?
---@field leads boolean?
---@field key string?  identifies the fault in the log, if its detail varies
---@field peers table<string, true>?  the peer URLs of the nodes whose failure it explains

---@class Situation  What is known. Each view leaves out what it lacks.
---@field facts Facts?
---@field stale boolean?  the facts describe an etcd that has since stopped
---@field turn Turn?  what `run` would do, or the supervisor's last pass
---@field after Plan?  what `finish` would do
---@field lost Cluster?  the cluster that has lost quorum, by the local data too
---@field damaged boolean?  etcd has found the local data damaged
---@field host Host?
---@field supervisor SupervisorStatus?
---@field diagnosing boolean?  the view is `diagnose`, to which no advice on this node may refer
---@field error string?  what the caller's own examination has raised
---@field detectors Detector[]?  the caller's own, which run first

---@class Evidence : Situation  A situation as the detectors get it.
---@field host Host
---@field etcdctl EtcdctlAccess  empty if an older release has recorded the host
---@field probed Facts?  the facts, if they come from a full and current probe of the cluster
---@field jobs JobReport[]  of a running supervisor
---@field found Problem[]  what the earlier detectors have added

---@alias AddProblem fun(code: string, detail: string, advice: Advice?): Problem
---@alias Detector fun(s: Evidence, add: AddProblem)

local problems = {}

-- The modules whose `detect` is a detector. Causes come before their effects.
local MODULES = {
	require "report.host", require "report.detectors.supervisor", require "report.detectors.addresses",
	require "report.tls", require "report.detectors.quorum", require "report.detectors.data",
	require "report.detectors.ports", require "report.detectors.voters", require "report.detectors.discovery",
	require "report.detectors.pause", require "report.detectors.node", (require "report.detectors.jobs"),
}

local SEVERITIES = { "critical", "warning", "notice" }

---@param situation Situation
---@return Evidence
local function evidence_of(situation)
	local s, f, status = tables.copy(situation), situation.facts, situation.supervisor
	---@cast s Evidence
	s.host, s.jobs, s.found = s.host or {}, status and status.running and status.jobs or {}, {}
	s.etcdctl = s.host.etcdctl or {}
	s.probed = f and not (f.quick or s.stale or s.host.unreadable) and f or nil
	return s
end

---@param s Evidence
---@return Problem[]
local function detect(s)
	---@type AddProblem
	local function add(code, detail, advice)
		local declared = causes.get(code) or error(("report/causes.lua does not declare %s"):format(code), 2)
		if type(detail) ~= "string" then error(("the problem %s has no detail"):format(code), 2) end
		table.insert(s.found, step_list.attach({ cause = declared.cause, code = code, severity = declared.severity,
			subject = declared.subject, expected = declared.expected, leads = declared.leads, symptom = declared.symptom,
			detail = detail }, advice))
		return s.found[#s.found]
	end
	local detectors, errors = tables.copy(s.detectors or {}), tables.copy(s.host.errors or {})
	errors[#errors + 1] = s.error
	for _, module in ipairs(MODULES) do table.insert(detectors, module.detect) end
	for _, detector in ipairs(detectors) do
		local ok, message = pcall(detector, s, add)
		if not ok then table.insert(errors, tostring(message)) end
	end
	if errors[1] then
		add("internal-error", "internal error, so other problems may be missing: " .. table.concat(errors, "; "),
			"etcd is not affected. Report this as a bug")
	end
	return s.found
end

local function explains(cause, effect)
	local codes = causes.of(cause).explains
	return effect.because == cause.cause or tables.contains(codes, effect.code) or tables.contains(codes, effect.cause)
end

-- Returns whether one of the listed problems explains this one. A critical effect makes its cause critical.
local function absorb(listed, effect)
	local found = tables.filter(listed, function(other) return explains(other, effect) end)
	if found[1] and effect.severity == "critical" and not tables.find(found, "severity", "critical") then
		found[1].severity = "critical"
	end
	return found[1] ~= nil
end

-- An earlier problem explains a later one before the reverse, and one that has been dropped explains nothing more.
local function drop_effects(found)
	local forward, kept = {}, {}
	for _, problem in ipairs(found) do
		if not absorb(forward, problem) then table.insert(forward, problem) end
	end
	for i = #forward, 1, -1 do
		if not absorb(kept, forward[i]) then table.insert(kept, 1, forward[i]) end
	end
	return kept
end

local function drop_repeated_advice(list)
	local previous
	for _, problem in ipairs(list) do
		if problem.advice and attribution.repeats_advice(problem) then
			problem.advice = nil
		elseif problem.advice == previous and previous then
			problem.advice, problem.steps = nil, nil
		end
		previous = problem.advice
	end
end

local function by_severity(list)
	for _, problem in ipairs(tables.find(list, "severity", "critical") and list or {}) do
		if causes.of(problem).escalates then problem.severity = "critical" end
	end
	local sorted = {}
	for _, severity in ipairs(SEVERITIES) do
		for _, problem in ipairs(list) do
			if problem.severity == severity then table.insert(sorted, problem) end
		end
	end
	return sorted
end

---Returns the problems, worst first. An error in a detector becomes the problem internal-error.
---@param situation Situation
---@return Problem[]
function problems.of(situation)
	local list = drop_effects(detect(evidence_of(situation)))
	drop_repeated_advice(list)
	return by_severity(list)
end

---Returns a problem and its advice as one line.
---@param problem {detail: string, advice: string?}
---@return string
function problems.line(problem)
	if not problem.advice then return problem.detail end
	return problem.detail .. (problem.advice:find "^%u" and ". " or "; ") .. problem.advice
end

return problems
