-- Finds the form of a recovery or a restore that its own checks accept, for `diagnose`. It writes nothing, and so
-- leaves out the checks that need a download, a replay of the WAL or a query through the store.
-- SPDX-License-Identifier: MIT
local advice = require "restore.advice"
local candidates = require "restore.recovery.candidates"
local checks = require "restore.checks"
local clusters = require "facts.clusters"
local evidence = require "restore.evidence"
local gate = require "core.gate"
local plan = require "sdk.plan"
local rebuild = require "restore.recovery.rebuild"
local request = require "restore.request"
local scope = require "restore.order.scope"
local succession = require "standing.succession"
local survey = require "restore.recovery.survey"
local survivors = require "restore.recovery.survivors"
local tables = require "util.tables"

local precheck = {}

precheck.TIMEOUT = 20 -- seconds that a caller allows for the checks

---@class Precheck
---@field kind "recovery"|"restore"
---@field node string?  on which the command must run; nil if that is this one
---@field command string?  without --cluster, if that passes once the service is stopped
---@field cluster_attempt string?  with --cluster, if that passes
---@field cluster_command string?  the same, if nothing suggests that it would then wait for a node in vain
---@field refusal string?  if neither passes
---@field stop boolean?  an etcd without a supervisor must be stopped first
---@field stop_all boolean?  so must every etcd, because they discard writes although a majority runs
---@field occupied boolean?  `command` passes only once this node's data is out of the way
---@field rolled_back RolledBack?  which the recovery would undo
---@field revision integer?  of the survivor; an upper bound if its etcd reports none
---@field revisions table<string, integer>?  that the survivors have reported, by name
---@field undecided string?  the nodes that may have the newest log, if there are several; `node` is one of them
---@field repeats_rollback boolean?  `latest` stands for a recorded rollback

local function with(base, fields)
	local copy = tables.copy(base)
	for key, value in pairs(fields) do copy[key] = value or nil end
	return copy
end

local function new_job(run, f, form, arguments)
	local options = { backup = arguments[1], to_index = math.tointeger(tonumber(arguments[3] or "")), given = {},
		cluster = form ~= "node" }
	if options.to_index then table.insert(options.given, { name = "to-index", text = arguments[3] }) end
	if options.cluster then table.insert(options.given, { name = "cluster" }) end
	return { form = form, run = run, facts = f, options = options, advisory = true,
		scope = options.cluster and scope.of(run, f) or nil }
end

local function command_of(job, without)
	return advice.command(job.run.policy, job.options, { without = without })
end

-- A node whose etcd is down shows no supervisor. The command tries it, but the first advice must not depend on it.
local function silent_majority(job)
	return scope.minority(job.facts, job.scope, { certain = true })
end

-- Recovery -------------------------------------------------------------------------------------

-- Returns a copy of the facts as `recover --cluster` gathers them.
local function surveyed(run, f, cluster_id)
	local copy = with(f, { order = false, superseded_by = succession.recorded(run.state, cluster_id) or false,
		data_dir = with(f.data_dir, { cluster_id = cluster_id }), ancestry = tables.copy(f.ancestry or {}),
		recovery = { progress = {}, preliminary = true }, probes = {} })
	for key, probe in pairs(f.probes) do copy.probes[key] = tables.copy(probe) end
	survey.progress(run, copy)
	survey.history(run, copy)
	return copy
end

local function revisions(f)
	local by_name = {}
	for key, probe in pairs(f.probes) do
		if clusters.of_data(probe) == f.data_dir.cluster_id then by_name[probe.name or key] = probe.progress.revision end
	end
	return by_name
end

-- Returns the facts that a peer would gather, as far as they show from here. If this node's data is usable, it counts
-- although its etcd may be stopped.
local function seen_from(f, peer, usable)
	local me = { name = peer.name or peer.key, peer_urls = { peer.peer_url }, running = {}, etcd_version = peer.version }
	local member = tables.filter(peer.members or {}, function(one) return clusters.is_mine(one, me) end)[1] or {}
	local id, probes, own = f.data_dir.cluster_id, tables.copy(f.probes), clusters.probe_at(f, f.me.peer_urls[1])
	if usable and own and not f.data_dir.incomplete then
		probes[own.key] = with(own, { verdict = "no-quorum", cluster_id = id, members = peer.members,
			progress = peer.progress })
	end
	return with(f, { me = me, probes = probes, paused = false,
		data_dir = { state = "member", why = "", cluster_id = id, member_id = peer.member_id or member.id },
		recovery = with(f.recovery, { progress = peer.progress, corrupt = false, newer_original = false,
			ceiling = peer.progress.revision or math.maxinteger }) })
end

-- Returns the facts once etcd is stopped on the other nodes.
local function alone(f)
	local own = clusters.probe_at(f, f.me.peer_urls[1])
	return with(f, { probes = own and { [own.key] = own } or {} })
end

-- The gate also offers to skip a check that cannot be made. The advice is to make it possible.
local function gate_refusal(f)
	local _, message, rule = gate.check(f, plan.of("recover", "recommended"))
	if rule == "marker" and f.marker_unknown then
		return "repair access to the bootstrap marker first: " .. f.marker_unknown
	elseif rule == "survivors" and not f.inventory then
		return "repair discovery first, so that the other nodes can be compared: " .. tostring(f.inventory_why)
	end
	return rule == "paused" and f.pause_unknown or message
end

-- Returns the facts of the first candidate that responds, unless a backup loses less. The gate refuses a node that
-- cannot show that it has another's commits, so one that it accepts is preferred.
local function first_survivor(f, list, usable)
	local first
	for _, one in ipairs(list) do
		local there = one.mine and f or one.probe and seen_from(f, one.probe, usable)
		if there and there.recovery.ceiling >= (f.recovery.backup or { needed = 0 }).needed then
			if select(3, gate.check(there, plan.of("recover", "recommended"))) ~= "survivors" then return there end
			first = first or there
		end
	end
	return first
end

---(waits) Checks a recovery on a survivor that may be the best. Returns nil if there is none, or a backup is newer.
---@param run Run
---@param f SurveyFacts
---@param cluster_id Id
---@param usable boolean?  this node has intact data of that cluster
---@return Precheck?
function precheck.recovery(run, f, cluster_id, usable)
	local here = surveyed(run, f, cluster_id)
	local list = candidates.find(run, here, usable)
	local best = first_survivor(here, list, usable)
	if not best then return nil end
	local stop_all = tables.any(f.probes, function(probe) return probe.passed_over end) or nil
	local result = { kind = "recovery", node = best ~= here and best.me.name or nil, stop_all = stop_all,
		rolled_back = best.recovery.rolled_back, revision = best.recovery.progress.revision or best.recovery.ceiling,
		refusal = gate_refusal(stop_all and alone(best) or best), revisions = revisions(here),
		undecided = not stop_all and candidates.undecided(list) or nil }
	if not result.refusal and best == here then
		local binary, message = rebuild.tools(run)
		result.refusal = not binary and message or evidence.unreadable(run.state, "recovery")
	end
	if result.refusal then return result end
	local job = new_job(run, best, "recovery", {})
	local refusal = checks.refusal(job, "observed")
	result.cluster_attempt = not (refusal or stop_all and gate_refusal(best)) and command_of(job) or nil
	refusal = refusal or silent_majority(job)
	result.cluster_command = not (refusal or scope.may_stall(job.scope) or stop_all) and command_of(job) or nil
	result.command = not job.scope.pending and command_of(job, "cluster") or nil
	result.refusal = not result.command and refusal or nil
	result.stop = (best.me.running or best.data_dir.locked) and not (f.supervisor or {}).running or nil
	return result
end

-- Restore --------------------------------------------------------------------------------------

local function restore_refusal(job)
	local run, message = job.run, checks.refusal(job, "observed")
	if message then return message end
	local history = survivors.history(run)
	job.choice = { history = history } -- a file, which the operator has yet to name
	if not request.is_path(run.policy, job.options.backup) then
		job.choice, message = request.resolve(run, job.facts, job.options, history)
	end
	return message or checks.refusal(job, "chosen")
end

-- Returns the facts of this node once its etcd is stopped, and its data is out of the way.
local function emptied(f)
	local probes = {}
	for key, probe in pairs(f.probes) do probes[key] = probe.peer_url ~= f.me.peer_urls[1] and probe or nil end
	return with(f, { me = with(f.me, { running = false }), probes = probes,
		data_dir = f.data_dir.state == "unknown" and f.data_dir or { state = "empty", path = f.data_dir.path, why = "" } })
end

---(waits) Checks both forms of a restore. The caller has found this node's data, if any, unusable or older.
---@param run Run
---@param f Facts
---@param arguments string[]  the operand, and possibly --to-index with its value
---@return Precheck
function precheck.restore(run, f, arguments)
	local cluster = new_job(run, f, "cluster", arguments)
	local refusal = restore_refusal(cluster)
	local result = { kind = "restore", cluster_attempt = not refusal and command_of(cluster) or nil }
	refusal = refusal or silent_majority(cluster)
	result.cluster_command = not refusal and command_of(cluster) or nil
	result.repeats_rollback = arguments[1] == "latest" and (cluster.choice or {}).chosen or nil
	if not cluster.scope.pending then
		local node = new_job(run, emptied(f), "node", arguments)
		refusal = restore_refusal(node)
		result.command, result.occupied = not refusal and command_of(node) or nil, f.data_dir.state ~= "empty" or nil
	end
	result.refusal = not result.cluster_command and refusal or nil
	return result
end

return precheck
