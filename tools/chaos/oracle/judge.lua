-- Compares what the nodes report with the truth, and returns the false causes, the missed faults and the noise. Pure.
-- SPDX-License-Identifier: MIT
local causes = require "tools.chaos.oracle.causes"
local evidence = require "tools.chaos.oracle.evidence"
local lists = require "tools.chaos.lists"

local judge = {}

judge.FALSE, judge.MISSED, judge.NOISE, judge.DEAD = "false causes", "missed faults", "noise", "dead advice"

---@class Finding
---@field kind string  one of the four above
---@field key string  the same for every node and view that makes this error
---@field text string
---@field certain boolean?  no delay in a report can explain it

---@class Threat  A fault that threatens quorum, data or backups.
---@field what string
---@field witness string?  the only node that can know of it
---@field shown_by fun(problem: Problem, view: ChaosView): any

local function is_warning(problem)
	return problem.severity ~= "notice"
end

local function finding(kind, reason, view, problems)
	local codes, lines = {}, { ("%s on %s: %s"):format(view.source, view.node, reason) }
	for i, problem in ipairs(problems) do
		codes[i] = problem.cause
		lines[i + 1] = ("%s [%s] %s%s"):format(problem.severity, problem.cause, problem.detail,
			problem.advice and " => " .. problem.advice or "")
	end
	local key = ("%s: %s"):format(reason:gsub(" %b()", ""), table.concat(codes, " "))
	return { kind = kind, key = key, text = table.concat(lines, "\n      ") }
end

---Returns each problem of a view as noise, for a cluster that must report nothing.
---@param view ChaosView
---@param situation string  such as "on a healthy cluster"
---@return Finding[]
function judge.quiet(view, situation)
	local found = {}
	for i, problem in ipairs(view.problems) do
		found[i] = finding(judge.NOISE, "a problem " .. situation, view, { problem })
	end
	return found
end

---Returns the false causes and the noise in one view.
---@param truth Truth
---@param view ChaosView
---@return Finding[]
function judge.view(truth, view)
	local me, faults, found = truth.nodes[view.node], evidence.faults(truth), {}
	local names_fork = lists.any(view.problems, function(problem)
		return problem.cause == "split-brain" or problem.subject == "fork"
			or problem.subject == "registration" and problem.detail:find "belong to cluster"
	end)
	local stopped_side = names_fork and truth.forked and evidence.clusters(truth) < 2 -- its backups and its name remain
	if stopped_side then table.insert(faults, "an earlier fork") end
	local both_unmounted = me.faults.unmounted
		and lists.any(truth.nodes, function(node) return node ~= me and node.faults.unmounted end)
	if both_unmounted then table.insert(faults, "another node's volume") end -- this node sees only that it is down
	if not faults[1] then return judge.quiet(view, "on a healthy cluster") end
	for _, problem in ipairs(view.problems) do
		local reason = causes.refute(truth, me, problem)
		if reason then table.insert(found, finding(judge.FALSE, reason, view, { problem })) end
	end
	local reason = view.recover and causes.refute_recover(truth, me)
	if reason then table.insert(found, finding(judge.FALSE, reason, view, {})) end
	if view.failure and me.serves then
		table.insert(found, { kind = judge.MISSED, key = "no report",
			text = ("%s on %s: no report, although etcd serves: %s"):format(view.source, view.node, view.failure) })
	end
	local warnings = lists.filter(view.problems, is_warning)
	if #warnings > #faults then
		reason = ("more problems than faults (%s)"):format(table.concat(faults, ", "))
		table.insert(found, finding(judge.NOISE, reason, view, warnings))
	end
	return found
end

local function with_cause(...)
	local codes = { ... }
	return function(problem) return lists.contains(codes, problem.cause) end
end

local shows_outage = with_cause("member-down", "no-quorum", "port-closed", "port-filtered", "probe-failed",
	"split-brain")

local function add_local_threats(threats, node)
	local faults = node.faults
	for cause, present in pairs {
		["certificate-expiring"] = faults.certificate == "expiring",
		["certificate-invalid"] = faults.certificate and faults.certificate ~= "expiring",
		["permission-denied"] = faults.unreadable,
		["disk-full"] = node.disk_full,
		["policy-invalid"] = faults.mistake == "invalid policy",
		["member-unlisted"] = faults.partial and node.serves and node.listed
			and not lists.all(node.voters, function(name) return node.listed[name] end),
		["alarm"] = faults.alarm and node.serves and node.unhealthy,
	} do
		threats[#threats + 1] = present
			and { what = ("%s on %s"):format(cause, node.name), witness = node.name, shown_by = with_cause(cause) } or nil
	end
end

local function add_voter_threat(threats, serving, node)
	local peers = lists.filter(serving, function(peer)
		return lists.contains(peer.voters, node.name) and peer.copy_of ~= node.name
	end)
	local blocked = lists.any(peers, function(peer) return next(peer.blocked[node.name]) end)
	if not peers[1] or node.serves and not blocked then return end
	table.insert(threats, { what = ("voter %s is %s"):format(node.name, blocked and "cut off" or "down"),
		shown_by = function(problem, view) return shows_outage(problem) or view.node == node.name end })
end

---Returns the faults that some node must report if they last.
---@param truth Truth
---@return Threat[]
function judge.threats(truth)
	local threats, serving = {}, lists.filter(truth.nodes, function(node) return node.serves end)
	local managed = lists.filter(serving, function(node) return node.service end)
	for _, node in ipairs(truth.nodes) do
		add_local_threats(threats, node)
		add_voter_threat(threats, managed, node)
	end
	if not serving[1] then table.insert(threats, { what = "no member serves", shown_by = is_warning }) end
	-- Backups continue as long as one member can use the store.
	if truth.backups and managed[1] and lists.all(managed, function(node) return node.faults.store end) then
		table.insert(threats, { what = "the store fails", shown_by = with_cause("job-failed", "job-waiting") })
	end
	return threats
end

---Returns a finding if no view shows the threat, although one could.
---@param threat Threat
---@param views ChaosView[]
---@return Finding?
function judge.missed(threat, views)
	local able, others = lists.filter(views, function(view) return view.node == (threat.witness or view.node) end), {}
	if not able[1] then return nil end
	for _, view in ipairs(able) do
		for _, problem in ipairs(view.problems) do
			if is_warning(problem) and threat.shown_by(problem, view) then return nil end
			table.insert(others, problem)
		end
	end
	local where = { source = able[1].source, node = threat.witness or "every node" }
	local missed = finding(judge.MISSED, "not reported: " .. threat.what, where, others)
	missed.key = threat.what
	return missed
end

---Returns the warnings in a part of a log that were logged before, apart from their durations.
---@param node string
---@param log string
---@param logged table<string, true>  the warnings since the faults last changed; the new ones are added
---@return Finding[]
function judge.log(node, log, logged)
	local found = {}
	for level, line in log:gmatch "etcd%-bootstrap: (%l+): ([^\n]*)" do
		local key = line:gsub("%f[%w][%d.]+ ?m?[sm]%f[%W]", "N s")
		local warns = level == "warn" or level == "error"
		if warns and logged[key] then
			table.insert(found, { kind = judge.NOISE, key = key, text = ("%s logged again: %s"):format(node, line) })
		end
		logged[key] = warns or nil
	end
	return found
end

---Returns the warnings that blame the firewall, in a part of a log that was written while no port was blocked.
---@param node string
---@param log string
---@return Finding[]
function judge.unfiltered_log(node, log)
	local found = {}
	for line in log:gmatch "etcd%-bootstrap: warn: ([^\n]*)" do
		found[#found + 1] = causes.leads_with_firewall(line) and { kind = judge.FALSE, key = "firewall in the log",
			text = ("%s logged, although no port is blocked: %s"):format(node, line) } or nil
	end
	return found
end

return judge
