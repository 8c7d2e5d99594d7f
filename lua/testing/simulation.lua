-- simulation.lua - plays random scenarios against a policy until one fails, and sums them up.
-- SPDX-License-Identifier: MIT
local history = require "testing.model.history"
local inventory = require "sdk.inventory"
local kept_state = require "testing.kept_state"
local outage = require "testing.outage"
local samples = require "testing.samples"
local scenario = require "testing.scenario"
local shrink = require "testing.shrink"
local simulated = require "testing.cluster"
local tables = require "util.tables"
local task = require "core.task"

---@class SimulationOptions
---@field runs integer?
---@field seed integer?
---@field nodes integer?
---@field zones string[]?
---@field within number?  seconds
---@field overrides string[]?
---@field source string  a Lua expression for the policy, for the printed spec
---@field progress (fun(text: string))?  called regularly

---@class SimulationFailure
---@field kind "stuck"|"violation"|"outage"
---@field run integer  the run that found it
---@field reason string
---@field events string[]  of the shortest scenario
---@field timeline string[]
---@field spec string

---@class SimulationReport
---@field runs integer  fewer than requested if one failed
---@field seed integer
---@field nodes integer
---@field healed integer
---@field lost integer  runs that lost a majority of their disks, and were only checked for violations
---@field median_seconds integer?  the time to heal
---@field longest_seconds integer?
---@field never_fired string[]  decision rules
---@field refusals table<string, integer>  by safety rule
---@field errors string[]  that the policy raised
---@field state string[]  the variables in which `decide` keeps state
---@field assumes_approval boolean?  the policy has `approve`, which was not called
---@field failure SimulationFailure?

local simulation = {}

local DAY = 86400
local PROGRESS_INTERVAL = 0.1 -- seconds

-- Built-in rules for what no scenario brings about, such as a damaged disk or a restore.
local OUT_OF_REACH = tables.set [[bootstrap.data_elsewhere bootstrap.only_learners bootstrap.probe_errors data.abandoned
	data.damaged data.locked data.other_cluster data.unreadable join.hidden_vote join.missing_vote plan.split_brain
	restore.from_backup restore.resume]]

local function may_fire(policy, rule)
	if rule == "bootstrap.marker" then return policy.marker end
	if rule == "resize.retire" or rule == "data.removed" then return policy.keep.resize end
	return not OUT_OF_REACH[rule]
end

local function failure(setup, outcome, source)
	local cluster, events = outcome.cluster, {}
	for i, event in ipairs(outcome.events) do
		local subject = type(event[2]) == "table" and table.concat(event[2], " ") or event[2]
		events[i] = event[1] .. (subject and " " .. subject or "")
	end
	local voters = table.concat(cluster:voters(), ", ")
	local state = voters == "" and "no cluster was bootstrapped"
		or ("its voters are %s, %s quorum"):format(voters, cluster:has_quorum() and "with" or "without")
	local lost, timeline = outcome.result == "outage" and outcome.outage, history.lines(cluster.world.history)
	local held = lost and ("the cluster has no quorum, because the policy does not start the intact data of %s, "
		.. "as `steady` would"):format(lost.nodes)
	return {
		kind = outcome.result, events = events, timeline = lost and table.move(timeline, 1, lost.entries, 1, {}) or timeline,
		reason = cluster.world.violation or held or ("the cluster does not become whole: %s"):format(state),
		spec = scenario.spec(setup, outcome, source),
	}
end

-- Few random runs stop a majority, so a policy that holds data back only at times is tried when those begin.
local function timed_outage(setup)
	local list = samples.power_failures(setup.policy)
	local free_at = list[1].now - 3600 ---@type integer?  the previous sample's time, unless it was held back
	for _, facts in ipairs(list) do
		local held = outage.holds_back(setup.policy, facts)
		if held == nil then return nil end
		local outcome = held and free_at and scenario.power_failure(setup, facts, facts.now - free_at)
		if outcome and outcome.outage then return outcome end
		free_at = not held and facts.now or nil
	end
end

-- Plays the runs, and fills in the report. Returns the outcome of the first one that fails.
local function play(setup, runs, report)
	local times, errors, fired, failed = {}, {}, {}, nil
	local note_state = kept_state.watch(setup.policy)
	setup.observers = { { decided = function(decision)
		note_state(report.state)
		for _, result in ipairs(decision.rows) do
			local name = result.row.name or result.row[3] or ("row %s"):format(result.row[1])
			fired[name] = fired[name] or result.action ~= nil
		end
	end } }
	while not failed and report.runs < runs do
		report.runs = report.runs + 1
		local outcome = report.runs == 1 and timed_outage(setup) or scenario.random(setup, report.seed, report.runs)
		for _, entry in ipairs(outcome.cluster.world.history) do
			if entry.rule then report.refusals[entry.rule] = (report.refusals[entry.rule] or 0) + 1 end
			if entry.kind == "error" then errors[entry.reason] = true end
		end
		times[#times + 1] = outcome.seconds
		if outcome.result == "lost" then report.lost = report.lost + 1 elseif not outcome.seconds then failed = outcome end
	end
	table.sort(times)
	report.healed, report.median_seconds, report.longest_seconds = #times, times[(#times + 1) // 2], times[#times]
	for _, name in ipairs(tables.sorted(fired)) do
		if not fired[name] and may_fire(setup.policy, name) then table.insert(report.never_fired, name) end
	end
	table.sort(report.state)
	report.errors = tables.sorted(errors)
	return failed
end

---Returns the report, or nil and why the policy cannot be simulated.
---@param policy Policy
---@param options SimulationOptions
---@return SimulationReport?, string?
function simulation.run(policy, options)
	local unsupported = simulated.unsupported(policy)
	if unsupported then return nil, unsupported end
	local setup = {
		policy = policy, nodes = options.nodes or policy.size or inventory.fixed_size(policy.discover) or 3,
		zones = options.zones or { "a" }, within = options.within or DAY, overrides = options.overrides or {},
	}
	local report = {
		runs = 0, seed = options.seed or 1, nodes = setup.nodes, lost = 0, never_fired = {}, refusals = {}, state = {},
		assumes_approval = policy.approve and true,
	}
	local runs, failed, shown = options.runs or 100, nil, -math.huge
	setup.on_tick = options.progress and function()
		if task.now() < shown + PROGRESS_INTERVAL then return end
		shown = task.now()
		options.progress((failed and "run %d failed; shortening it" or "run %d of %d"):format(report.runs, runs))
	end
	failed = play(setup, runs, report)
	if failed then
		setup.observers = nil
		report.failure = failure(setup, shrink(setup, failed), options.source)
		report.failure.run = report.runs
	end
	return report
end

return simulation
