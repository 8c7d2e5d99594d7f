-- findings.lua - why nothing happens, and what a person can do: one thorough look told at length, and
-- after a loss of quorum who is left, how far each has come, and how the cluster is made anew.
-- SPDX-License-Identifier: MIT
local etcd = require "core.etcd"
local etcdutl = require "restore.etcdutl"
local installer = require "etcd.storage.installer"
local causes = require "report.causes"
local check = require "util.check"
local command_line = require "config.command_line"
local datadir = require "etcd.storage.datadir"
local facts = require "facts.clusters"
local exchange = require "restore.order.exchange"
local finish = require "reconcile.finish"
local marker = require "standing.marker"
local overview = require "report.status"
local problems = require "report.problems"
local restore = require "restore.restore_commands"
local sample_output = require "launch.sample_output"
local survivors = require "restore.recovery.survivors"
local tables = require "util.tables"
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

-- Who is to make up the cluster that is restored: the listed machines, else the members that were.
local function founders(f, lost)
	if f.founding then return f.founding.list end
	local list = {}
	for _, member in ipairs(lost.members) do
		local name = member.name ~= "" and member.name or "id-" .. etcd.hex(member.id)
		table.insert(list, { name = name, peer_urls = member.advertised or member.peer_urls })
	end
	return list
end

-- The manual equivalent of a recovery, for the JSON field `restore`.
local function remedy(run, f, lost, ranking)
	local list = founders(f, lost)
	if not list[1] then return nil end
	local best = ranking[1] and ranking[1].revision and ranking[1] or nil
	if run.policy.etcd.user then best = nil end -- a login stands in the log, so without quorum nobody is let in
	local version = f.me.etcd_version or overview.version(f, lost)
	return restore.commands {
		lost = lost.id, best = best, founders = list, etcd = run.policy.etcd, token = f.me.token or "etcd-cluster",
		version = version, wal_dir = run.place.wal_dir, etcdutl = etcdutl.find(version),
	}
end

-- Returns whether a recovery would be refused because there is nothing to recover from, or a backup is better.
local function needs_restore(run, f, d, backup)
	for _, one in ipairs(d.survivors) do
		local most = one.mine and f.data_dir.state ~= "unknown" and survivors.ceiling(run.place)
			or one.revision or math.huge
		local usable = not (one.mine and (d.damaged or survivors.is_corrupt(run, f)))
		if usable and (not backup or most >= backup.needed) then return false end
	end
	return true
end

-- Returns the other nodes that may have data, but have not reported its revision.
local function not_compared(f, d)
	local names = {}
	for _, key in ipairs(check.sorted(f.probes)) do
		local probe = f.probes[key]
		local survivor = tables.find(d.survivors, "name", probe.name or key)
		local unknown = survivor and not survivor.revision or not survivor and not facts.is_etcd(probe)
			and probe.verdict ~= "waiting"
		if unknown and probe.peer_url ~= f.me.peer_urls[1] then names[#names + 1] = probe.name or key end
	end
	if not f.inventory then names[#names + 1] = "any node that the failed discovery would have listed" end
	return names
end

-- Returns what the recommended command may lose.
local function risk(f, d)
	local text = d.recover and "A recovery loses every write that the chosen node has not received."
		or ("A restore loses every write after %s, and with --aside it has no dry run.")
			:format(d.backup and "backup " .. tostring(d.backup.name) or "the snapshot")
	local names = not_compared(f, d)
	return not names[1] and text or ("%s Not compared: %s. They may have newer data, so first run `etcd-bootstrap "
		.. "diagnose` on each that still exists."):format(text, table.concat(names, ", "))
end

local function recommend(run, f, d)
	local backup = survivors.backup(run, d.lost.id)
	d.backup, d.store_problem = backup, select(2, survivors.history(run))
	if f.policy_error then d.store_problem = "the backup store cannot be read until the policy is corrected" end
	if not needs_restore(run, f, d, backup) then
		d.recover = command_line(run.policy, "recover")
	else
		d.restore_command = backup and backup.command
			or command_line(run.policy, "restore", "/path/to/snapshot.db", "--aside")
	end
	d.risk = risk(f, d)
	if not (d.supervisor or {}).running then return end
	d.cluster_command = d.recover and command_line(run.policy, "recover", "--cluster")
		or backup and backup.cluster_command or command_line(run.policy, "restore", "/path/to/snapshot.db", "--cluster")
end

-- To a probe, a node that has stopped for an order looks like a foreign server.
local function stopped_peer(run, f)
	for _, key in ipairs(not f.order and not f.cluster and check.sorted(f.probes) or {}) do
		local probe = f.probes[key]
		local order = exchange.may_serve(probe) and (exchange.fetch(run, probe.peer_url) or {}).order
		if order then
			return ("node %s has stopped for `%s --cluster` on node %s. If that was interrupted, repeat it there, or run "
				.. "`%s` on %s (or, if %s is gone, on %s)"):format(probe.name or key, order.command, order.node,
				command_line(run.policy, "restore", "--cancel"), order.node, order.node, probe.name or key)
		end
	end
end

local function notes(run, f)
	local list = {}
	local function note(severity, cause, detail)
		list[#list + 1] = detail and { severity = severity, subject = "node", cause = cause, detail = detail } or nil
	end
	note("critical", "peer-stopped", not run.replay and stopped_peer(run, f))
	note("notice", "wal-doubtful", datadir.doubt(run.place))
	for _, warning in ipairs(sample_output.warnings(run.policy)) do note("notice", "policy-warning", warning) end
	return list
end

-- Returns whether this node's data would start, and no node shows any sign of a running service.
local function is_stopped_everywhere(f, d)
	return d.lost and d.turn.action == "start" and not d.damaged and not f.data_dir.locked
		and not (d.supervisor or {}).running
		and not tables.any(f.probes, function(probe) return probe.verdict ~= "refused" end)
end

-- The lines under "what to do", of which there is at least one.
local function advice(f, d)
	local lines = {}
	for i, problem in ipairs(d.problems) do lines[i] = problems.line(problem) end
	if is_stopped_everywhere(f, d) then
		table.insert(lines, 1, "start the service on every node: this node still has its data, and starting loses nothing")
	end
	if d.problems[1] and d.problems[1].severity ~= "notice" or tables.find(d.problems, "cause", "not-started") then
		return lines
	end
	table.insert(lines, 1, d.after and d.after.action == "start" and "nothing: etcd on this node is healthy"
		or d.supervisor and d.supervisor.running and not f.me.running and "wait: the supervisor is about to start etcd"
		or "nothing: no problem is visible from this node")
	return lines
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
	local hidden = next(f.probes) and facts.obstacle(f) or causes.hide_quorum(f) or tls.hides_quorum(f)
	local hung = problems.is_hung(f, f.supervisor)
	local own = hung and facts.probe_at(f, f.me.peer_urls[1]) or {}
	local tls_fails = own.code == "tls" or own.peer_tls or own.client_tls -- the plan already says so
	if hung and not tls_fails and turn.plan.action == "wait" then -- the policy cannot know whose process has the lock
		turn.plan = { action = "wait", reason = problems.HUNG, row = turn.plan.row }
	end
	hidden = hidden or hung and not f.clusters[1]
	d.lost = not f.electing and not f.successor and not f.order and not hidden and survivors.lost(f) or nil
	d.after = f.me.running and not f.policy_error and finish.decide(f, { established = f.data_dir.used }) or nil
	d.supervisor = f.supervisor
	d.damaged = not f.me.running and problems.blocker(d.supervisor) and (d.supervisor.last_exit or {}).class == "data"
	if d.lost then
		d.survivors = survivors.rank(run, f, d.lost)
		d.restore = d.survivors[1] and remedy(run, f, d.lost, d.survivors)
		recommend(run, f, d)
	end
	if f.data_dir.state == "member" then d.log, d.log_why = datadir.extent(run.place) end
	d.asides = installer.asides(run.place)
	d.pause = run.policy.state_dir .. "/pause"
	d.problems = problems.of { facts = f, turn = turn, after = d.after, lost = d.lost, damaged = d.damaged, host = f.host,
		supervisor = d.supervisor, notes = notes(run, f) }
	d.advice = advice(f, d)
	return d
end

return diagnose
