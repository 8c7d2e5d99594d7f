-- The tests of `diagnose`: what etcd needs, from the bottom up. Each module measures, and then judges without I/O.
--
-- A test that fails for a listed problem leaves the advice to that problem. A test adds a cause only for what it has
-- seen itself, and steps.lua puts the two in order.
-- SPDX-License-Identifier: MIT
local proc = require "core.proc"
local clusters = require "facts.clusters"
local step_list = require "util.step_list"
local tables = require "util.tables"
local task = require "util.task"
local tls = require "report.tls"
local unit = require "diagnose.unit"

---@class Check  One line of the report.
---@field name string
---@field subject string?
---@field result "ok"|"failed"|"not tested"
---@field detail string  the measurement, or why there is none
---@field stands_out boolean?  it has passed, but with an unusual measurement

---@alias CauseStage
---| "node"  a fault of this node
---| "service"  the service does not start etcd
---| "environment"  a fault between the nodes, or an extreme measurement beside a symptom
---| "latent"  it explains nothing that is wrong now
---| "reported"  only the supervisor lists it, perhaps from an earlier pass
---| "alert"  the condition of an alert holds, perhaps for something that is over
---| "notice"  it needs no step

---@class FoundCause  A fault that a test has found.
---@field stage CauseStage
---@field inferred boolean?  other faults can give the same measurement, so it counts only if no other cause is found
---@field detail string
---@field advice Advice?  `blame` turns it into a string, and sets `steps`
---@field steps string[]?  as in a Problem
---@field replaces string[]?  the codes of problems whose advice would be wrong or repeat its own
---@field follows Problem[]?  for the service's reason not to start etcd, the more exact ones, which come first

---@class CheckInput
---@field run Run
---@field facts SurveyFacts
---@field timeout number  seconds, for one request or write
---@field left fun(): number  seconds until every test must have ended
---@field unit fun(): Unit?  (waits)

---@class CheckView  What a module judges.
---@field facts SurveyFacts
---@field problems Problem[]
---@field running boolean  the local etcd responds, or has its database open
---@field standby boolean  this node is not to run etcd
---@field tls_error fun(peer_url: string?, port: "peer"|"client"): string?  of the probe, unless this user caused it
---@field ok fun(name: string, subject: string?, detail: string)
---@field unusual fun(name: string, subject: string?, detail: string)  passes the test, but lets it stand out
---@field fail fun(name: string, subject: string?, detail: string)
---@field skip fun(name: string, subject: string?, detail: string)
---@field blame fun(cause: FoundCause)
---@field suspect fun(detail: string, advice: Advice)  blames an extreme measurement, which may have done no harm yet

local checks = {}

local TIMEOUT = 2.5 -- seconds
local DEADLINE = 2.7 -- seconds; each module limits its own waits, so that it can still report what has timed out

---@type {name: string, measure: (fun(input: CheckInput): table), judge: fun(measured: table, view: CheckView)}[]
local MODULES = {
	require "diagnose.checks.service",
	require "diagnose.checks.program",
	require "diagnose.checks.disk",
	require "diagnose.checks.ports",
	require "diagnose.checks.peers",
	require "diagnose.checks.inbound",
	require "diagnose.checks.cpu",
	require "diagnose.checks.member",
	(require "diagnose.checks.alerts"),
}

---(waits) Measures side by side. Returns the results by module, and a message in place of one that has none.
---@param run Run
---@param f SurveyFacts
---@return table<string, table|string>
function checks.measure(run, f)
	local lookup, measured = task.spawn(task.within, TIMEOUT, unit.of, run.policy, f.supervisor ~= nil), {}
	local deadline = task.now() + DEADLINE
	local input = { run = run, facts = f, timeout = TIMEOUT, unit = function() return (lookup:join()) end,
		left = function() return math.max(0, deadline - task.now()) end }
	task.map(MODULES, function(module)
		local ok, result = pcall(module.measure, input)
		measured[module.name] = ok and result or "internal error: " .. tostring(result)
		return true
	end)
	lookup:cancel()
	return measured
end

---Returns the lines of the report, and the causes that the tests have found, from the bottom up.
---@param measured table<string, table|string>
---@param d {facts: SurveyFacts, problems: Problem[], turn: Turn}
---@return Check[], FoundCause[]
function checks.judge(measured, d)
	local list, causes, f = {}, {}, d.facts
	local function adder(result, stands_out)
		return function(name, subject, detail)
			table.insert(list, { name = name, subject = subject, result = result, detail = detail, stands_out = stands_out })
		end
	end
	local view = { facts = f, problems = d.problems,
		running = (f.me.running or f.data_dir.locked) and true or false, standby = d.turn.plan.action == "standby",
		ok = adder "ok", unusual = adder("ok", true), fail = adder "failed", skip = adder "not tested",
		tls_error = function(peer_url, port)
			local failure = tls.failure_at(clusters.probe_at(f, peer_url), port)
			return failure and not (f.host or {}).unreadable and not (failure.kind == "failed" and proc.uid() ~= 0)
				and failure.why or nil
		end,
		blame = function(cause)
			table.insert(causes, cause.advice and step_list.attach(cause, cause.advice) or cause)
		end }
	function view.suspect(detail, advice)
		view.blame { stage = tables.find(d.problems, "symptom", true) and "environment" or "latent", inferred = true,
			detail = detail, advice = advice }
	end
	for _, module in ipairs(MODULES) do
		local result = measured[module.name] or "the recording has no measurement"
		local judged, message = true, nil
		if type(result) == "table" then judged, message = pcall(module.judge, result, view) end
		if not judged then result = "internal error: " .. tostring(message) end
		if type(result) == "string" then view.skip(module.name, nil, result) end
	end
	return list, causes
end

return checks
