-- defrag.lua - carries out the plans of policies/rules/defrag.lua, for the supervisor and the `defrag` command.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local log = require "core.log"
local task = require "core.task"
local backend = require "etcd.backend"
local facts = require "sdk.facts"
local gateway = require "etcd.gateway"
local maintenance = require "config.maintenance"
local members = require "etcd.members"
local plans = require "sdk.plan"
local reprobe = require "cluster.observe.reprobe"
local size = require "cluster.report.members".size

local defrag = {}

local CATCH_UP_TIMEOUT, POLL_INTERVAL = 120, 0.2 -- seconds

---Seconds for which one member's defragmentation may hold the operation lock.
defrag.TIMEOUT = backend.DEFRAG_TIMEOUT + CATCH_UP_TIMEOUT

local function healthy_probe(f, id)
	for _, probe in pairs(f.probes) do
		if probe.member_id == id and probe.verdict == "quorum" then return probe end
	end
end

-- /metrics is large, so it is read only while there is an alarm.
local function add_quotas(run, f)
	if not f.cluster or not f.cluster.alarms[1] then return end
	local metrics = backend.metrics(gateway.via(run, f.cluster))
	for _, probe in pairs(f.probes) do
		local own = metrics[probe.client_url] or {}
		probe.quota, probe.compactions = own.quota, own.compactions
	end
end

-- Limits that an edited rule cannot lift.
local function veto(f, plan, state)
	if f.paused then return "this node is paused; run etcd-bootstrap resume to allow maintenance" end
	for _, member in ipairs(facts.voters(f.cluster)) do
		if not healthy_probe(f, member.id) then
			return ("voter %s is unhealthy or unreachable, and defragmentation needs every voter healthy; run "
				.. "etcd-bootstrap diagnose on that node"):format(plans.who(member))
		end
	end
	if plan.action ~= "defrag" then return nil end
	local allowed = state.done and not state.done[plan.member]
		or not state.done and f.me.running and f.me.running.member_id == plan.member
	if allowed and facts.find(facts.voters(f.cluster), plan.member) then return nil end
	return ("the custom script policies/rules/defrag.lua chose the wrong member to defragment; fix the script "
		.. "to choose %s"):format(state.done and "a voter that is not yet defragmented" or "only the local voter")
end

---Returns the next step, or nil if nothing is due. Sets `state.disk_free`.
---@param run Run
---@param f Facts
---@param state DefragState
---@return MaintenancePlan?
function defrag.decide(run, f, state)
	add_quotas(run, f)
	state.disk_free = run.place.path and fs.available(run.place.snap) or nil
	local plan, message = maintenance.decide(run.policy, "defrag", f, state)
	if plan and (plan.action == "defrag" or plan.action == "disarm") then message = veto(f, plan, state) end
	return message and { action = "refuse", reason = message } or plan
end

local function hand_over(via, f, leader)
	local successor
	for _, member in ipairs(facts.voters(f.cluster)) do
		local instance = facts.instance(f, member.instance)
		if member.id ~= leader.member_id and (not successor or instance and instance.state == "live") then
			successor = member
		end
	end
	if not successor then return true end
	log.info(("transferring leadership to %s before defragmenting"):format(plans.who(successor)))
	return members.transfer(via, leader.client_url, successor.id)
end

-- Waits until the member has applied what was committed while it was blocked. Returns its probe.
local function catch_up(run, f, id)
	local deadline, committed = task.now() + CATCH_UP_TIMEOUT, nil
	repeat
		f = reprobe(run, f)
		local probe, leader = healthy_probe(f, id), f.cluster and healthy_probe(f, f.cluster.leader)
		committed = committed or leader and (leader.applied or 0)
		if probe and probe.db_size and committed and (probe.applied or 0) >= committed then return probe end
		task.sleep(POLL_INTERVAL)
	until task.now() > deadline
	return nil, ("the member did not catch up with the leader within %d s after its defragmentation; check etcd's log on "
		.. "that node"):format(CATCH_UP_TIMEOUT)
end

---Carries out a "defrag" plan if it still holds now that the lock is taken.
---@param run Run
---@param f Facts
---@param plan MaintenancePlan
---@param state DefragState
---@param lock OperationLock|Operation
---@return DefragAttempt? attempt  nil if the member was left alone
---@return string message
function defrag.apply(run, f, plan, state, lock)
	local alarms = #f.cluster.alarms -- they determine which kind of lock is needed
	f = reprobe(run, f)
	local again = defrag.decide(run, f, state)
	if not again or again.action ~= "defrag" or again.member ~= plan.member or #f.cluster.alarms ~= alarms then
		return nil, "the cluster state changed just before defragmentation; checking again"
	end
	local via, before = gateway.via(run, f.cluster), healthy_probe(f, plan.member)
	local who = plans.who(assert(facts.find(f.cluster.members, plan.member)))
	if before.leader == plan.member then
		local moved, message = hand_over(via, f, before)
		if not moved then
			return nil, ("cannot transfer leadership away from %s: %s"):format(who, message)
		end
	end
	if not lock:may_start() then
		return nil, ("the maintenance lock expired before defragmentation of %s could start; retrying")
			:format(who)
	end

	if run.once("defrag warning", plan.warning) then log.warn(plan.warning) end
	log.info("defragmenting: " .. again.reason)
	local started, after = task.now(), nil
	local ok, message = backend.defragment(via, before.client_url)
	local seconds = task.now() - started
	if ok then after, message = catch_up(run, f, plan.member) end
	if not after then return { at = task.time(), error = message }, ("%s: %s"):format(who, message) end
	return {
		at = task.time(), db_size = after.db_size, db_size_in_use = after.db_size_in_use, compactions = before.compactions,
	}, ("defragmented %s in %.1f s: %s -> %s"):format(who, seconds, size(before.db_size or 0), size(after.db_size))
end

return defrag
