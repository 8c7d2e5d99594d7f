-- findings.lua - why nothing happens, and what a person can do: one thorough look told at length, and
-- after a loss of quorum who is left, how far each has come, and how the cluster is made anew.
-- SPDX-License-Identifier: MIT
local attribution = require "report.attribution"
local installer = require "etcd.storage.installer"
local checks = require "diagnose.checks"
local command_line = require "config.command_line"
local database = require "etcd.storage.database"
local datadir = require "etcd.storage.datadir"
local facts = require "facts.clusters"
local finish = require "reconcile.finish"
local marker = require "standing.marker"
local missing_instances = require "report.missing_instances"
local node = require "report.detectors.node"
local ports = require "report.detectors.ports"
local problems = require "report.problems"
local recommendation = require "diagnose.recommendation"
local sample_output = require "launch.sample_output"
local standing = require "standing.standing"
local steps = require "diagnose.steps"
local supervised = require "reconcile.supervised"
local survivors = require "restore.recovery.survivors"
local tls = require "report.tls"

local diagnose = {}

local MARKER_PATIENCE = 5 -- seconds

-- Looking ---------------------------------------------------------------------------------------

-- A look asks for it only where it could matter; here somebody wants to know.
local function look_at_marker(run, f)
	local store = run.policy.marker
	if not store or f.marker or f.marker_unknown then return end
	local seen = marker.look(store, MARKER_PATIENCE)
	f.marker, f.marker_unknown = seen.marker, seen.marker_unknown
end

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
local function own_detector(run)
	return function(s, add)
		local stopped, doubt = recommendation.stopped_peer(run), datadir.doubt(run.place)
		if stopped then add("peer-stopped", stopped) end
		if doubt and not s.facts.data_dir.advice then add("wal-doubtful", doubt) end
		if is_marker_missing(s.facts) then
			add("marker-missing", "the cluster has quorum, but the bootstrap marker does not exist",
				("run `%s` to write it, and exempt it from any rule that expires objects"):format(
					command_line(run.policy, "finish")))
		end
		for _, warning in ipairs(sample_output.warnings(run.policy)) do add("policy-warning", warning) end
	end
end

-- (waits) Everything that is told: what run would do now, what is registered, and what else can be found out.
---@param run Run
---@param turn Turn
---@param registered Registered[]
---@return table
function diagnose.examine(run, turn, registered)
	local f = turn.facts --[[@as SurveyFacts]]
	look_at_marker(run, f)
	local d = { turn = turn, facts = f, registered = registered }
	local hidden = next(f.probes) and facts.obstacle(f) or ports.hide_quorum(f) or tls.hides_quorum(f)
	local hung = node.is_hung(f, f.supervisor)
	local own = hung and facts.probe_at(f, f.me.peer_urls[1]) or {}
	local tls_fails = own.code == "tls" or own.peer_tls or own.client_tls -- the plan already says so
	if hung and not tls_fails and turn.plan.action == "wait" then -- the policy cannot know whose process has the lock
		turn.plan = { action = "wait", reason = node.HUNG, row = turn.plan.row }
	end
	hidden = hidden or hung and not f.clusters[1]
	d.lost = not f.electing and not f.successor and not f.order and not hidden and survivors.lost(f) or nil
	if d.lost and missing_instances.are_scaled_away(f, d.lost) then d.lost = nil end -- nothing needs a recovery
	d.after = f.me.running and not f.policy_error and finish.decide(f, { established = f.data_dir.used }) or nil
	d.supervisor = f.supervisor
	for _, job in ipairs(d.supervisor and d.supervisor.jobs or {}) do
		job.detail, job.error = attribution.without_referral(job.detail), attribution.without_referral(job.error)
	end
	d.damaged = is_damaged(run, f)
	local recommended, raised = pcall(recommendation.add, run, f, d)
	if not recommended then d.lost = nil end -- the list of problems is still worth printing
	if f.data_dir.state == "member" then d.log, d.log_why = datadir.extent(run.place) end
	d.asides = installer.asides(run.place)
	d.pause = run.policy.state_dir .. "/pause"
	d.problems = problems.of { facts = f, turn = turn, after = d.after, lost = d.lost, damaged = d.damaged, host = f.host,
		supervisor = d.supervisor, diagnosing = true, error = not recommended and tostring(raised) or nil,
		detectors = { own_detector(run) } }
	local causes
	d.checks, causes = checks.judge(run.replay and {} or checks.measure(run, f), d)
	d.advice, d.steps, d.nothing = steps.of(d, causes)
	return d
end

return diagnose
