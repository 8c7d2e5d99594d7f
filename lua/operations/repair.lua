-- repair.lua - rebuilds this node's member from the others, for keep.repair and the `repair` command.
--
-- Invariant: data is only renamed, never deleted, and only while etcd is stopped here, every other member is a running
-- voter, and a majority of the voters has just shown the same hash. The safety gate checks that; see src/gate/repair.c.
-- An etcd that could not start again is stopped only if the node could rejoin, since a later refusal cannot bring it
-- back. It also needs the lock, unless an alarm rules that out and it is outvoted. An override lifts only the gate's
-- rule of that name.
--
-- The caller runs `review`, takes the operation lock, calls `hand_over`, stops etcd and calls `move`. The node is then
-- empty and joins like any node that lost its disk. `conclude` clears the alarm. The move is the only step that commits
-- anything: a process that is killed before it leaves the old member as it was, and one that is killed after it leaves
-- an empty node and a record of what remains to be done.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local gate = require "core.gate"
local log = require "core.log"
local task = require "core.task"
local backend = require "etcd.backend"
local backoff = require "util.backoff"
local clusters = require "facts.clusters"
local comparison = require "reconcile.observe.comparison"
local disruption = require "operations.disruption"
local etcd_version = require "etcd.version"
local former_list = require "reconcile.observe.former_list"
local gateway = require "etcd.gateway"
local guarded = require "script.guarded"
local installer = require "etcd.storage.installer"
local known_members = require "reconcile.observe.known_members"
local live_damage = require "report.live_damage"
local maintenance = require "config.maintenance"
local missing_files = require "etcd.storage.missing_files"
local observe = require "reconcile.observe.observe"
local pending = require "launch.pending"
local plan = require "sdk.plan"
local reprobe = require "reconcile.observe.reprobe"
local restart_check = require "report.restart_check"
local snapshot = require "etcd.snapshot"
local succession = require "standing.succession"

local repair = {}

local STATE_KEY, AHEAD_KEY = "repair", "repair_ahead"
local DATABASE_MARGIN, WAL_BYTES = 1.1, 128000000 -- etcd preallocates two WAL segments
local SETTLE_TIMEOUT, RETRY_INTERVAL = 10, 0.5 -- seconds; stopping etcd may cause a leader election
local MAY_BE_COPIED = "a member that joined later may only have copied another's data"
local WAS_AHEAD = "this node's database was ahead of the other members at an earlier check, so they may have "
	.. "lost writes that it still holds; to copy their data anyway, run `etcd-bootstrap repair --yes --override "
	.. "survivors` [survivors]"

---@class RepairRequest
---@field cause "damaged"|"outvoted"|"alarm"|"operator"
---@field reason string
---@field stopped boolean?  etcd was running, and is stopped for this repair
---@field irreversible boolean?  etcd is running, but could not start again
---@field unanimous boolean?  the data only differs from some member's, so all the others must agree
---@field manual boolean?  an operator asked, so policies.rules.repair is not consulted

---@class RepairFacts
---@field cluster_id Id?  that the data belongs to, even if it is damaged
---@field cause string
---@field stopped boolean?
---@field irreversible boolean?
---@field unanimous boolean?
---@field preliminary boolean?  etcd may still be running
---@field unlisted boolean?  nothing would lead the emptied node back to its cluster
---@field spare number  bytes that stay free after the copy

---@class RepairRecord  the last repair of this node, in the state directory
---@field at number  Unix time
---@field cluster_id Id
---@field member_id Id?  the member whose data was moved; nil if the cluster no longer listed it
---@field done boolean?

---Returns the cluster's entry for this node's data.
---@param f Facts
---@return Member?
function repair.member(f)
	for _, member in ipairs(f.cluster and f.cluster.members or {}) do
		if member.id == f.data_dir.member_id or not f.data_dir.member_id and clusters.is_mine(member, f.me) then
			return member
		end
	end
end

local function own_id(f)
	local member = repair.member(f)
	return f.data_dir.member_id or member and member.id
end

local function damage_of(run, f)
	local data = f.data_dir
	if data.misconfigured then return nil end
	if f.me.running then return (live_damage.find(run.place, f) or {}).why end
	if data.state == "damaged" then return data.why end
	if data.incomplete then return data.incomplete end
	if data.state ~= "member" or data.locked then return nil end
	local why, database_only = missing_files.find(run.place)
	return not database_only and why
end

---Returns a request if this node's files show that etcd must not start on them, whether or not it is running.
---@param run Run
---@param f Facts
---@return RepairRequest?
function repair.damaged(run, f)
	local why, running = damage_of(run, f), f.me.running ~= nil
	if not why then return nil end
	local reason = ("the local data is %s: %s"):format(f.data_dir.incomplete and "incomplete" or "damaged", why)
	return { cause = "damaged", reason = reason, stopped = running, irreversible = running }
end

---Returns a request if this node's data is wrong or damaged.
---@param run Run
---@param f Facts
---@return RepairRequest?
function repair.needed(run, f)
	local data, running = f.data_dir, f.me.running ~= nil
	local member = (data.state == "member" or data.state == "damaged" and running) and repair.member(f)
	local request = repair.damaged(run, f) or { stopped = running }
	if member and clusters.divergence(member, f.probes) == "outvoted" then
		request.cause, request.reason = "outvoted", "the local data differs from the majority's"
	elseif member and clusters.has_alarm(f.cluster, "CORRUPT", member.id) then
		request.cause, request.reason = "alarm", "alarm CORRUPT names the local member"
	end
	return request.cause and request
end

---@param state State
---@return RepairRecord?
function repair.last(state)
	local record = state:recall(STATE_KEY)
	return type(record) == "table" and type(record.at) == "number" and record or nil
end

-- Deciding ----------------------------------------------------------------------------------------

local function spare_bytes(run, f)
	local database = 0
	for _, probe in pairs(f.probes) do
		if probe.verdict == "quorum" and not probe.outvoted then database = math.max(database, probe.db_size or 0) end
	end
	local spare = (run.place.path and fs.available(run.place.path) or 0) - DATABASE_MARGIN * database - WAL_BYTES
	local wal_volume = run.place.wal_dir and fs.available(run.place.wal_dir)
	return wal_volume and math.min(spare, wal_volume - WAL_BYTES) or spare
end

-- Lost writes show only until the other members have applied as many new entries, so the refusal is recorded. The
-- first probe may have read a member's index while it was still catching up.
local function note_ahead(run, f, asked, member_id)
	local _, _, rule = gate.check(reprobe(run, f), asked, run.overrides)
	if rule ~= "survivors" or f.data_dir.locked then return end
	run.state:remember(AHEAD_KEY, { cluster_id = f.repair.cluster_id, member_id = member_id })
	run.state:save()
end

local function was_ahead(run, f, member_id)
	local record = not run.overrides.survivors and run.state:recall(AHEAD_KEY)
	return type(record) == "table" and record.cluster_id == f.repair.cluster_id and record.member_id == member_id
end

-- Hashing reads the whole keyspace, so it is done only if the hashes could lift the refusal.
local function authorize(run, f, request, preliminary)
	local cluster_id = succession.cluster_of(run, f.data_dir)
	f.repair = { cluster_id = cluster_id, cause = request.cause, stopped = request.stopped, preliminary = preliminary,
		irreversible = request.irreversible, unanimous = request.unanimous, spare = spare_bytes(run, f),
		unlisted = f.cluster and not former_list.can_lead(run, f) }
	f.superseded_by = succession.recorded(run.state, cluster_id)
	local asked, member_id = plan.of("repair", request.reason), own_id(f)
	local permit, message, rule = gate.check(f, asked, run.overrides)
	if rule == "survivors" then
		note_ahead(run, f, asked, member_id)
	elseif f.cluster and was_ahead(run, f, member_id) then
		return nil, WAS_AHEAD
	end
	local must_be_wrong = f.cluster
		and (rule == "repair-needed" or rule == "one-repair" and request.irreversible and f.cluster.alarms[1])
	if rule == "agreement" or must_be_wrong then
		comparison.hashes(run, f)
		f.paused = run.state:paused()
		permit, message, rule = gate.check(f, asked, run.overrides)
	end
	return permit, not permit and ("%s [%s]"):format(message, rule) or nil
end

local function consult_rule(run, f, request)
	if run.state.readonly then return plan.wait "the state directory is not writable" end
	if installer.asides(run.place) >= installer.ASIDES_KEPT then
		return plan.of("refuse", ("%s already has %d member.aside-* directories of old data; delete those that you no "
			.. "longer need"):format(run.place.path, installer.ASIDES_KEPT))
	end
	local last = repair.last(run.state)
	local interrupted = last and not last.done and last.member_id == own_id(f)
	local decision, message = maintenance.decide(run.policy, "repair", f, {
		cause = request.cause, reason = request.reason,
		since_last = last and not interrupted and math.abs(f.now - last.at) or nil,
	})
	return decision or plan.of("refuse", message or "policies.rules.repair does not ask for a repair")
end

-- Returns why a difference from all the other members would not show that the local data is the wrong one.
local function doubt_about_others(run, f)
	if comparison.may_be_copied(run, f) then return MAY_BE_COPIED end
	local own = f.me.etcd_version -- the policy may give it without the patch number
	for _, probe in pairs(own and f.probes or {}) do
		if probe.verdict == "quorum" and ("%s."):format(probe.version):find(own .. ".", 1, true) ~= 1 then
			return "the members run different etcd versions, which can compute different hashes for the same data"
		end
	end
end

-- The new member starts from today's policy, so it would apply a change that a rollout refuses.
local function unfit_change(run, f)
	local changes, running = pending.of(run, f) or {}, (clusters.probe_at(f, f.me.peer_urls[1]) or {}).version
	if changes.identity or changes.http_port then
		return "the member's name, URLs or HTTP port have changed since etcd started; undo that until it is repaired"
	end
	if not changes.program then return nil end
	local installed = etcd_version.ask(run):join()
	if installed and (run.configured or run.policy).upgrade then return nil end -- the older binary is started
	if etcd_version.minor(installed) == etcd_version.minor(running) then return nil end
	return ("etcd %s is running, but the installed version is %s; reinstall the running one until the member is repaired")
		:format(running, installed or "unknown")
end

---(waits) Returns why the local member must stay in service. Outvoted members count as healthy, since they still vote.
---@param run Run
---@param f Facts
---@return string?
local function obstacle_to_stop(run, f)
	local view = guarded.copy(f)
	for _, probe in pairs(view.probes) do probe.outvoted = nil end
	return (disruption.obstacle(run, view, "a repair", own_id(f)))
end

-- Returns why no new member could take the place of the running one. Any of the others may have to send it a snapshot,
-- which some versions cannot do once their database file is deleted.
local function obstacle_to_rejoin(run, f)
	local own = own_id(f)
	local obstacle = obstacle_to_stop(run, f) or unfit_change(run, f)
		or restart_check.obstacle(run.configured or run.policy, run.state, f, { except = "cannot-restart" })
	if obstacle then return obstacle end
	for _, member in ipairs(f.cluster.members) do
		local probe = member.id ~= own and clusters.answered(member, f.probes, "quorum")
		if probe then
			local _ <close>, message = snapshot.open(gateway.via(run, f.cluster), probe.client_url, member.client_urls)
			if message then return ("%s; run `etcd-bootstrap diagnose` on that node"):format(message) end
		end
	end
end

---(waits) Decides whether the repair may begin. Changes no data, and etcd may be running.
---@param run Run  thorough
---@param f Facts  of the caller alone, because the comparison adds to them
---@param request RepairRequest
---@return MaintenancePlan|Plan  "repair"; "wait"; or "refuse" if an operator has to act
function repair.review(run, f, request)
	local decision = request.manual and plan.of("repair", request.reason) or consult_rule(run, f, request)
	if decision.action ~= "repair" then return decision end
	local _, refusal = authorize(run, f, request, true)
	local only_named = request.cause == "alarm" and not request.manual -- a wrong leader names the intact member
	refusal = refusal or request.unanimous and doubt_about_others(run, f)
		or only_named and comparison.may_be_copied(run, f) and MAY_BE_COPIED
		or request.irreversible and obstacle_to_rejoin(run, f) or nil
	return refusal and plan.wait(refusal, { cause = f.paused and "paused" or nil }) or decision
end

-- Acting ------------------------------------------------------------------------------------------

---(waits) Transfers leadership to a member of the majority, if the local etcd leads. Call it after `review`.
---@param run Run
---@param f Facts
---@param request RepairRequest
---@param lock OperationLock
---@return string? obstacle  why etcd must not be stopped
function repair.hand_over(run, f, request, lock)
	local obstacle = disruption.step_down(run, f, own_id(f), "before the repair")
	if obstacle or not request.irreversible then return obstacle end
	-- Without the lock, the order of repairs depends on which member leads, and that may just have changed.
	return f.cluster.alarms[1] and select(2, authorize(run, reprobe(run, f), request, true))
		or obstacle_to_stop(run, reprobe(run, f)) -- hashing may have taken minutes
		or not lock:may_start() and "the cluster-wide maintenance lock has expired" or nil
end

local function await_permit(run, request)
	return backoff.retry(task.now() + SETTLE_TIMEOUT, function()
		run.deadline = task.now() + run.timeout
		local f = observe.look(run)
		local permit, refusal = authorize(run, f, request, nil)
		return not permit and not f.paused and RETRY_INTERVAL, f, permit, refusal
	end)
end

local function save(run, record)
	run.state:remember(STATE_KEY, record)
	return run.state:save()
end

---(waits) Observes the cluster again, and moves the data of the stopped etcd aside if the gate permits it.
---@param run Run  thorough, with the state directory locked
---@param request RepairRequest
---@param lock OperationLock
---@return Facts?  what was observed before the move
---@return string? message
---@return Code?  "conflict" if the repair was refused
function repair.move(run, request, lock)
	local f, permit, refusal = await_permit(run, request)
	if not permit then return nil, refusal, "conflict" end
	if not lock:held() then return nil, "the cluster-wide maintenance lock has expired", "conflict" end
	permit:take "repair"
	former_list.accept(run, f)
	known_members.keep(run, f.cluster)
	local ok, message = save(run, { at = f.now, cluster_id = f.cluster.id, member_id = own_id(f) })
	if not ok then return nil, "the state directory is not writable: " .. message, "io" end
	local path, move_error = installer.aside(run.place, f.now)
	if not path then return nil, move_error, "io" end
	lock:relax()
	log.warn(("%s. Moved it to %s; this node rejoins as a new member"):format(request.reason, path))
	table.insert(run.state:journal().asides, { path = path, why = request.reason, at = f.now })
	run.state:save()
	return f
end

-- Concluding --------------------------------------------------------------------------------------

-- etcd 3.4 and 3.5 raise CORRUPT without naming a member. That alarm is over once all that remain agree.
local function all_agree(run, f, old_id)
	comparison.hashes(run, f)
	local digest
	for _, voter in ipairs(clusters.voters(f.cluster)) do
		local probe = clusters.answered(voter, f.probes, "quorum")
		if voter.id ~= old_id then
			digest = digest or probe and probe.digest
			if not probe or not digest or probe.digest ~= digest or clusters.divergence(voter, f.probes) then return false end
		end
	end
	return true
end

---(waits) Clears the CORRUPT alarm of the member whose data was moved, and records that the repair is done.
---@param run Run
---@param f Facts  of the caller alone, with a cluster
---@param record RepairRecord
---@return true?, string?
function repair.conclude(run, f, record)
	local cluster = assert(f.cluster)
	for _, alarm in ipairs(cluster.id == record.cluster_id and cluster.alarms or {}) do
		local id = alarm.member_id
		if alarm.alarm == "CORRUPT" and (id and id == record.member_id or not id and all_agree(run, f, record.member_id)) then
			local ok, message = backend.clear_corrupt(gateway.via(run, cluster), id)
			if not ok then return nil, "cannot clear alarm CORRUPT: " .. message end
			log.info "cleared alarm CORRUPT, because the member with the wrong data was replaced"
		end
	end
	record.done = true
	return save(run, record)
end

return repair
