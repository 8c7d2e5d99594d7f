-- Gathers everything that `diagnose` reports, in four stages. Each uses only the results of the earlier ones:
--
--	1. the facts, completed by extra_facts.lua
--	2. the recommendation, if data is at stake (recommendation.lua)
--	3. the problems (report/problems.lua), and the tests of this node (checks.lua)
--	4. the steps, which put the advice of 2 and 3 in order (steps.lua)
-- SPDX-License-Identifier: MIT
local attribution = require "report.attribution"
local checks = require "diagnose.checks"
local clusters = require "facts.clusters"
local command_line = require "config.command_line"
local database = require "etcd.storage.database"
local datadir = require "etcd.storage.datadir"
local extra_facts = require "diagnose.extra_facts"
local finish = require "reconcile.finish"
local installer = require "etcd.storage.installer"
local missing_instances = require "report.missing_instances"
local node = require "report.detectors.node"
local ports = require "report.detectors.ports"
local problems = require "report.problems"
local recommendation = require "diagnose.recommendation"
local sample_output = require "launch.sample_output"
local standing = require "standing.standing"
local step_list = require "util.step_list"
local steps = require "diagnose.steps"
local supervised = require "reconcile.supervised"
local survivors = require "restore.recovery.survivors"
local tls = require "report.tls"

---To report something more, add a field here, set it in `examine`, and print it in report.lua and json_report.lua. A
---recording keeps every field by itself, so an older one lacks the new field; see recorded_findings.lua. Whatever needs
---advice is a problem or a test instead.
---@class Findings
---@field turn Turn  what `run` would do
---@field facts SurveyFacts
---@field registered Registered[]
---@field after Plan?  what `finish` would do, if etcd is running
---@field supervisor SupervisorStatus?
---@field damaged boolean  etcd cannot use this node's data
---@field log {term: integer, index: integer, committed: integer?}?  the end of this node's WAL
---@field log_why string?  or why that is unknown
---@field asides integer  the data directories that were moved aside
---@field pause string  the path of the file that pauses changes
---@field recommendation Recommendation
---@field problems Problem[]
---@field checks Check[]?
---@field verdict Verdict
---@field policy_note string?  set by the command

local findings = {}

-- Returns whether etcd cannot use data that passes the checks before a start. Only a supervisor sees etcd's exit.
local function is_damaged(run, f)
	if f.me.running then return false end
	if node.blocker(f.supervisor) and (f.supervisor.last_exit or {}).class == "data" then return true end
	return f.data_dir.state == "member" and not (f.data_dir.locked or run.replay) and run.place.database ~= nil
		and database.unopenable(run.place.database)
end

-- A supervised cluster writes the marker again by itself.
local function is_marker_missing(f)
	local may_write = supervised.healthy(f) and not standing.current().read_only
	return f.marker_configured and not (f.marker or f.marker_unknown) and may_write and not (f.supervisor or {}).running
end

-- Returns the detector of what only `diagnose` takes the time to examine.
---@param recommended Recommendation
---@return Detector
local function own_detector(run, recommended)
	return function(s, add)
		local stopped, doubt, doubt_steps = recommended.stopped_peer, datadir.doubt(run.place)
		if stopped then add("peer-stopped", stopped.detail, stopped.steps) end
		if doubt and not s.facts.data_dir.advice then add("wal-doubtful", doubt, doubt_steps) end
		if is_marker_missing(s.facts) then
			add("marker-missing", "the cluster has quorum, but the bootstrap marker does not exist",
				("run `%s` to write it, and exempt it from any rule that expires objects"):format(
					command_line(run.policy, "finish")))
		end
		for _, warning in ipairs(sample_output.warnings(run.policy)) do add("policy-warning", warning) end
	end
end

-- Returns the cluster that has lost quorum, unless something else explains what this node sees. Only a lost cluster
-- gets a recovery, or the advice to start every node.
---@return LostCluster?
local function find_lost(f)
	if f.electing then return nil end
	if f.successor or f.order then return nil end -- it is being replaced
	if next(f.probes) and clusters.obstacle(f) then return nil end -- the probes fail for a reason on this node
	if ports.hide_quorum(f) or tls.hides_quorum(f) then return nil end
	if node.is_hung(f, f.supervisor) and not f.clusters[1] then return nil end
	local lost = survivors.lost(f)
	if lost and missing_instances.are_scaled_away(f, lost) then return nil end
	return lost
end

-- The policy cannot know whose process has the lock. If TLS fails, its plan already says why etcd does not respond.
local function name_hung_etcd(f, plan)
	local own = plan.action == "wait" and node.is_hung(f, f.supervisor) and (clusters.probe_at(f, f.me.peer_urls[1]) or {})
	local is_hung = own and not (own.code == "tls" or own.peer_tls or own.client_tls)
	return is_hung and { action = "wait", reason = node.HUNG, row = plan.row } or plan
end

-- (waits) Returns the recommendation, or an empty one and the error: the problems are still worth printing.
---@return Recommendation, string?
local function recommend(run, f, situation)
	local ok, result = pcall(function()
		f.unfinished_restore = extra_facts.unfinished_restore(run, f, situation.lost)
		return recommendation.of(run, f, situation)
	end)
	if ok then return result end
	return {}, tostring(result)
end

---(waits) Completes the facts and the plan of `turn`, and returns the findings.
---@param run Run
---@param turn Turn
---@param registered Registered[]
---@return Findings
function findings.examine(run, turn, registered)
	local f = turn.facts --[[@as SurveyFacts]]
	f.marker, f.marker_unknown = extra_facts.marker(run, f)
	turn.plan = name_hung_etcd(f, turn.plan)
	for _, job in ipairs(f.supervisor and f.supervisor.jobs or {}) do
		job.detail, job.error = attribution.without_referral(job.detail), attribution.without_referral(job.error)
	end
	local after = f.me.running and not f.policy_error and finish.decide(f, { established = f.data_dir.used }) or nil
	local damaged, log, log_why = is_damaged(run, f), nil, nil
	if f.data_dir.state == "member" then log, log_why = datadir.extent(run.place) end

	local recommended, raised = recommend(run, f,
		{ lost = find_lost(f), damaged = damaged, waits = turn.plan.action == "wait" })
	if recommended.wait_steps then step_list.attach_hidden(turn.plan, recommended.wait_steps) end

	local listed = problems.of { facts = f, turn = turn, after = after, lost = recommended.lost, damaged = damaged,
		host = f.host, supervisor = f.supervisor, diagnosing = true, error = raised,
		detectors = { own_detector(run, recommended) } }
	local tests, causes = checks.judge(run.replay and {} or checks.measure(run, f),
		{ facts = f, problems = listed, turn = turn })

	local verdict = steps.of { facts = f, turn = turn, after = after, damaged = damaged, recommendation = recommended,
		problems = listed, checks = tests, causes = causes }
	return {
		turn = turn, facts = f, registered = registered, after = after, supervisor = f.supervisor, damaged = damaged,
		log = log, log_why = log_why, asides = installer.asides(run.place), pause = run.policy.state_dir .. "/pause",
		recommendation = recommended, problems = listed, checks = tests, verdict = verdict,
	}
end

return findings
