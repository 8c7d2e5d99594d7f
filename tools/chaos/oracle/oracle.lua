-- Checks in every scenario that what the nodes report is true. It collects the findings of judge.lua and
-- dead_advice.lua over a whole seed, and fails the seed at its end.
-- SPDX-License-Identifier: MIT
local dead_advice = require "tools.chaos.oracle.dead_advice"
local fleet = require "tools.chaos.fleet"
local judge = require "tools.chaos.oracle.judge"
local lists = require "tools.chaos.lists"
local task = require "core.task"
local truths = require "tools.chaos.oracle.truth"
local views = require "tools.chaos.oracle.views"

local oracle = {}

local LAG = 25 -- seconds that a report may take to follow the truth; a supervisor holds some problems back for 15
local INTERVAL = 0.25 -- seconds
-- An etcd without quorum costs a whole timeout, but a slow etcd that passes for faulty could excuse a false report.
local SHORT_TIMEOUT, LONG_TIMEOUT = 0.5, 2 -- seconds
local COUNTS = "reports"

---@class ChaosOracle
---@field thorough ChaosNode[]  `status` and `diagnose` run on these too. With any, every fault counts as lasting
---@field private trial ChaosTrial
---@field private findings Finding[]  also by key
---@field private threatened table<string, number>  since when each threat has been observed
local Oracle = {}
Oracle.__index = Oracle

---Counts a finding, unless the seed already has one with its key.
---@param finding Finding
function Oracle:record(finding)
	local trial = self.trial
	if self.findings[finding.key] then return end
	self.findings[#self.findings + 1], self.findings[finding.key] = finding, finding
	trial:count(COUNTS, finding.kind)
	trial:note("%s at step %d (%s); faults: %s\n    %s", finding.kind, #trial.played,
		trial.played[#trial.played] or "start", trial.fleet:describe_faults(), finding.text)
end

local function judge_reports(self, truth, reported)
	local found, threatened = dead_advice.find(truth, reported), {}
	for _, view in ipairs(reported) do found = lists.concat(found, judge.view(truth, view)) end
	for _, threat in ipairs(judge.threats(truth)) do
		threatened[threat.what] = self.threatened[threat.what] or task.now()
		if self.thorough[1] or task.now() - threatened[threat.what] > LAG then
			found[#found + 1] = judge.missed(threat, reported)
		end
	end
	self.threatened = threatened
	return found
end

local function judge_advice(_, truth, reported)
	return dead_advice.find(truth, reported)
end

-- Returns the last views, and the truth at that time.
local function compare(self, read, assess)
	local began, since, timeout = task.now(), {}, self.thorough[1] and LONG_TIMEOUT or SHORT_TIMEOUT
	local reported, truth
	self.trial:await(function()
		local reading = task.spawn(read, self.trial.fleet)
		truth = truths.observe(self.trial.fleet, timeout)
		reported = assert(reading:join())
		local found = lists.filter(assess(self, truth, reported), function(one) return not self.findings[one.key] end)
		local pending, overdue = {}, task.now() - began > 3 * LAG -- one mismatch keeps replacing another
		for _, finding in ipairs(found) do
			if not since[finding.key] and not pending[finding.key] then self.trial:log("mismatch: %s", finding.text) end
			pending[finding.key] = since[finding.key] or task.now()
			if overdue or finding.certain or task.now() - pending[finding.key] > LAG then
				self.trial:log("observed: %s", truths.describe(truth))
				self:record(finding)
			end
		end
		since, timeout = pending, LONG_TIMEOUT
		return overdue or not found[1]
	end, math.huge, 2 * INTERVAL)
	return reported, truth
end

---(waits) Returns as soon as the reports agree with the truth. Otherwise it records the mismatches that persist.
function Oracle:check()
	local began = task.now()
	compare(self, views.of_services, judge_reports)
	for _, command in ipairs(self.thorough[1] and { "status", "diagnose" } or {}) do
		compare(self, function(all) return views.of_command(all, self.thorough, command) end, judge_reports)
	end
	self.trial:log("-- reports checked in %.2f s", task.now() - began)
end

---(waits) Runs `diagnose` on the nodes until none gives dead advice, or that is recorded. Returns what they printed.
---@param nodes ChaosNode[]
---@return ChaosView[], Truth
function Oracle:consult(nodes)
	local reported, truth = compare(self, function(all) return views.of_advice(all, nodes) end, judge_advice)
	for _, view in ipairs(reported) do
		self.trial:log("%s$ diagnose: %s", view.node, (view.output:match "what to do:%s*(.*)\n" or ""):gsub("\n%s*", " | "))
	end
	return reported, truth
end

---(waits) Raises a violation for a printed command that was refused, unless its node has stopped printing it.
---@param step ChaosTask
---@param refusal string
function Oracle:refused(step, refusal)
	local reported, truth = self:consult { step.adviser }
	local finding = dead_advice.refused(truth, reported[1], step, refusal)
	if not finding then return end
	self:record(finding)
	self.trial:fail(("12 (%s)"):format(judge.DEAD), "`%s` is refused", step.line or step.clause)
end

---(waits) Calls a function, and records every problem that a supervisor reports meanwhile.
---@param situation string  such as "during a rollout"
---@param body fun()
function Oracle:expect_quiet(situation, body)
	local sampler = self.trial:background(function()
		while true do
			for _, node in ipairs(self.trial.fleet:select(fleet.running)) do
				local view = views.page(node)
				for _, finding in ipairs(view and judge.quiet(view, situation) or {}) do self:record(finding) end
			end
			task.sleep(INTERVAL)
		end
	end)
	body()
	sampler:cancel()
end

-- Returns a string that changes whenever a node has reason to warn again. Its own etcd's restarts are no such reason.
local function circumstances(trial, me)
	local parts = { #trial.played, #trial.world.runs, trial.fleet:describe_faults() }
	for _, node in ipairs(trial.fleet.nodes) do
		table.insert(parts, ("%s %s"):format(node.signals, node ~= me and fleet.etcd(node)))
	end
	return table.concat(parts, " ")
end

local function read_new_lines(run, offsets)
	local file <close> = assert(io.open(run.err, "rb"))
	local offset = assert(file:seek("set", offsets[run] or 0))
	local text = file:read("a"):match "^.*\n" or ""
	offsets[run] = offset + #text
	return text
end

local function watch_logs(self)
	local offsets, logged, before, last_cut = {}, {}, {}, -math.huge
	while true do
		if next(self.trial.fleet.network.cuts) then last_cut = task.now() end
		for _, node in ipairs(self.trial.fleet:select(fleet.running)) do
			local text, now = read_new_lines(node.service, offsets), circumstances(self.trial, node)
			local found = task.now() - last_cut > LAG and judge.unfiltered_log(node.name, text) or {}
			if now ~= before[node] then logged[node], text = {}, "" end -- these lines may be from before the change
			found = lists.concat(found, judge.log(node.name, text, logged[node]))
			for _, finding in ipairs(found) do self:record(finding) end
			before[node] = now
		end
		task.sleep(INTERVAL)
	end
end

---Returns a violation if there is any finding.
---@return Violation?
function Oracle:violation()
	local first = self.findings[1]
	return first and { kind = ("12 (%s)"):format(first.kind), message = "the reports listed above differ from the truth" }
end

---Creates the oracle of a trial, which watches the services' logs from now on.
---@param trial ChaosTrial
---@return ChaosOracle
function oracle.start(trial)
	local self = setmetatable({ trial = trial, thorough = {}, findings = {}, threatened = {} }, Oracle)
	for _, kind in ipairs { judge.FALSE, judge.MISSED, judge.NOISE, judge.DEAD } do trial:count(COUNTS, kind, 0) end
	trial:background(watch_logs, self)
	return self
end

return oracle
