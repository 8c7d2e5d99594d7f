-- Orders the problems and the causes that the tests have found into the numbered steps of `diagnose`. Pure.
-- SPDX-License-Identifier: MIT
local advice = require "report.advice"
local attribution = require "report.attribution"
local clusters = require "facts.clusters"
local declared = require "report.causes"
local health = require "report.health"
local problems = require "report.problems"
local step_list = require "util.step_list"
local tables = require "util.tables"

---@class VerdictInput
---@field facts SurveyFacts
---@field turn Turn
---@field after Plan?
---@field damaged boolean
---@field recommendation Recommendation
---@field problems Problem[]
---@field checks Check[]
---@field causes FoundCause[]

---@class Verdict
---@field advice string[]  one line for each problem or cause
---@field steps string[]?  the same as steps; a recording from before 0.8.0 has none
---@field nothing string?  says that there is nothing to do; it is also the first line of `advice`
---@field runbook string?  the page below docs/ for the first step, if there is something to do

local steps = {}

local NODE_RUNBOOK = "runbooks/node-will-not-join.md"
local START_ALL = "start the service on every node: this node still has its data, and starting loses nothing"

-- Returns whether this node's data would start, and every node exists but shows no sign of a running service.
local function is_stopped_everywhere(f, d)
	return d.recommendation.lost and d.turn.action == "start" and not d.damaged and not f.data_dir.locked
		and not (f.supervisor or {}).running and not (f.host or {}).unit
		and not tables.any(f.probes, function(probe) return probe.verdict ~= "refused" or probe.incomplete end)
		and not tables.find(f.inventory and f.inventory.instances, "state", "dead")
end

-- Returns whether this node's data is damaged, stopped by an order, replaced, or no longer a member's.
local function is_data_at_stake(f, d)
	local data = f.data_dir
	local departed = f.cluster and data.member_id and not clusters.listed(f.cluster, data.member_id)
	return d.recommendation.first_steps or d.damaged or data.state == "damaged" or data.incomplete or departed
		or f.successor or f.superseded_by or f.order or f.fork or f.twin
end

-- Returns how many of the first problems keep their place, because one of them is about the data.
local function count_leading(d)
	local count, at_stake = 0, is_data_at_stake(d.facts, d)
	for i, problem in ipairs(d.problems) do
		local leads = problem.leads or at_stake and problem.severity ~= "notice"
		if leads and not problem.symptom then count = i end
	end
	return count
end

-- A fault of this node explains why its service does not start etcd, and that explains what the network shows.
local RANKS = { node = 1, exact = 2, service = 3, critical = 4, environment = 5, warning = 6, latent = 7, reported = 8,
	alert = 9, notice = 10 }

local function is_active(cause)
	return RANKS[cause.stage] < RANKS.latent
end

local function without_inferences(causes)
	local proven = tables.any(causes, function(cause) return is_active(cause) and not cause.inferred end)
	return tables.filter(causes, function(cause) return not (proven and cause.inferred) end)
end

local function is_explained(problem, causes)
	return tables.any(causes, function(cause)
		return problem.symptom and is_active(cause) or tables.contains(cause.replaces, problem.code)
			or tables.contains(cause.replaces, problem.cause)
	end)
end

-- Returns the problems and the causes that are worth a step, in the order in which to take them.
local function order(d, causes)
	local leading, list, ranked = count_leading(d), {}, {}
	for _, cause in ipairs(causes) do table.insert(ranked, { RANKS[cause.stage], cause }) end
	for i, problem in ipairs(d.problems) do
		if i <= leading then
			table.insert(list, problem)
		elseif not is_explained(problem, causes) then
			local exact = tables.any(causes, function(cause) return tables.contains(cause.follows, problem) end)
			table.insert(ranked, { RANKS[exact and "exact" or problem.severity], problem })
		elseif problem.cause == "no-quorum" then -- its advice gives way, but it must still be said
			table.insert(ranked, { RANKS.warning, { detail = problem.detail, runbook = declared.of(problem).runbook } })
		end
	end
	for rank = 1, RANKS.notice do
		for _, entry in ipairs(ranked) do list[#list + 1] = entry[1] == rank and entry[2] or nil end
	end
	return list
end

-- For a report in which only alerts may need a step: returns a step after all, or else that there is none.
local function conclude(f, d)
	local failed, status = {}, f.supervisor or {}
	for _, check in ipairs(d.checks) do
		local is_new = check.name ~= "alert" and not tables.contains(failed, check.name)
		if check.result == "failed" and is_new then table.insert(failed, check.name) end
	end
	if status.running and not f.me.running and d.turn.plan.action ~= "standby" then
		return "wait: the supervisor is about to start etcd"
	elseif failed[1] then
		return ("the test%s %s failed; %s"):format(failed[2] and "s" or "", advice.names(failed), advice.READ_LOG)
	elseif (status.problems or {})[1] or tables.find(d.checks, "result", "failed") then
		return nil
	end
	return nil, d.after and d.after.action == "start" and "nothing: etcd on this node is healthy"
		or "nothing: no problem is visible from this node"
end

-- The first step stays with the description of its problem.
local function split(entry)
	if not entry.advice then return attribution.cut(entry.detail, entry.steps) end
	local parts = step_list.from(entry)
	parts[1] = problems.line { detail = entry.detail, advice = parts[1] }
	return parts
end

local function needs_step(entry)
	return (entry.severity or entry.stage) ~= "notice" or entry.cause == "not-started"
end

local function is_present_fault(entry)
	return needs_step(entry) and entry.stage ~= "alert"
end

-- Returns the runbook of the first entry that needs a step.
local function runbook_of(entries)
	local entry = tables.filter(entries, needs_step)[1] or entries[1] or {}
	return entry.runbook or entry.code and declared.of(entry).runbook
		or entry.stage and NODE_RUNBOOK .. "#faults-outside-etcd" or NODE_RUNBOOK
end

---@param d VerdictInput
---@return Verdict
function steps.of(d)
	local f, recommended, first, nothing = d.facts, d.recommendation.first_steps, nil, nil
	local entries = order(d, without_inferences(d.causes))
	local runbook = d.recommendation.first_runbook or runbook_of(entries)
	if is_stopped_everywhere(f, d) and not (health.is_single_node(f) and tables.find(d.causes, "stage", "node")) then
		first = START_ALL
	elseif not recommended and not tables.any(entries, is_present_fault) then
		first, nothing = conclude(f, d)
	end
	if first then table.insert(entries, 1, { detail = first }) end
	local lines, list = { recommended and step_list.text(recommended) or nothing }, step_list.of(recommended)
	for _, entry in ipairs(entries) do
		table.insert(lines, problems.line(entry))
		for _, step in ipairs(split(entry)) do table.insert(list, step) end
	end
	return { advice = lines, steps = list, nothing = nothing, runbook = not nothing and runbook or nil }
end

---Leaves out the steps that repeat. A command that has been given is replaced by the number of its step. The second
---result does the same to the rest of the report.
---@param list string[]
---@return string[], fun(text: string): string
function steps.distinct(list)
	local lines, seen, given = {}, {}, {}
	local function reference(command)
		return given[command] and ("the command of step %d"):format(given[command])
	end
	for _, step in ipairs(list) do
		local number = not seen[step] and #lines + 1
		seen[step] = true
		if number then
			lines[number] = attribution.replace_commands(step, function(command)
				local earlier = given[command] == number and "that command" or reference(command)
				given[command] = given[command] or number
				return earlier
			end)
		end
	end
	return lines, function(text) return attribution.replace_commands(text, reference) end
end

return steps
