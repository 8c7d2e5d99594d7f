-- defrag.lua - carries out the plans of policies/rules/defrag.lua, for the supervisor and the `defrag` command.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local log = require "core.log"
local task = require "core.task"
local backend = require "etcd.backend"
local disruption = require "operations.disruption"
local facts = require "sdk.facts"
local gateway = require "etcd.gateway"
local maintenance = require "config.maintenance"
local plans = require "sdk.plan"
local precondition = require "facts.precondition"
local reprobe = require "reconcile.observe.reprobe"
local size = require "report.members".size

local defrag = {}

---Seconds for which one member's defragmentation may hold the operation lock.
defrag.TIMEOUT = backend.DEFRAG_TIMEOUT + disruption.CATCH_UP_TIMEOUT

-- /metrics is large, so it is read only while there is an alarm.
local function add_quotas(run, f)
	if not f.cluster or not f.cluster.alarms[1] then return end
	local metrics = backend.metrics(gateway.via(run, f.cluster))
	for _, probe in pairs(f.probes) do
		local own = metrics[probe.client_url] or {}
		probe.quota, probe.compactions = own.quota, own.compactions
	end
end

local function wrong_member(f, plan, state)
	local allowed = state.done and not state.done[plan.member]
		or not state.done and f.me.running and f.me.running.member_id == plan.member
	if allowed and facts.find(facts.voters(f.cluster), plan.member) then return nil end
	return ("the custom script policies/rules/defrag.lua chose the wrong member to defragment; fix the script "
		.. "to choose %s"):format(state.done and "a voter that is not yet defragmented" or "only the local voter")
end

-- Applies the limits that an edited rule cannot lift.
local function vetted(run, f, plan, state)
	local obstacle, lasting = disruption.obstacle(run, f, "defragmentation", plan.member)
	if not obstacle and plan.action == "defrag" then obstacle, lasting = wrong_member(f, plan, state), true end
	if not obstacle then return plan end
	return { action = lasting and "refuse" or "wait", reason = obstacle, cause = f.paused and "paused" or nil }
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
	if plan and (plan.action == "defrag" or plan.action == "disarm") then return vetted(run, f, plan, state) end
	return message and { action = "refuse", reason = message } or plan
end

---Carries out a "defrag" plan if it still holds now that the lock is taken.
---@param run Run
---@param f Facts
---@param plan MaintenancePlan
---@param state DefragState
---@param lock OperationLock
---@return DefragAttempt? attempt  nil if the member was left alone
---@return string message
function defrag.apply(run, f, plan, state, lock)
	local alarms = #f.cluster.alarms -- they determine which kind of lock is needed
	f = reprobe(run, f)
	local again = defrag.decide(run, f, state)
	if not again or again.action ~= "defrag" or again.member ~= plan.member or #f.cluster.alarms ~= alarms then
		return nil, "the cluster state changed just before defragmentation; checking again"
	end
	local via, before = gateway.via(run, f.cluster), assert(precondition.healthy_probe(f, plan.member))
	local who = plans.who(assert(facts.find(f.cluster.members, plan.member)))
	local obstacle = disruption.step_down(run, f, plan.member, "before defragmenting")
	if obstacle then return nil, obstacle end
	if not lock:may_start() then
		return nil, ("the maintenance lock expired before defragmentation of %s could start; retrying")
			:format(who)
	end

	if run.once("defrag warning", plan.warning) then log.warn(plan.warning) end
	log.info("defragmenting: " .. again.reason)
	local started, after = task.now(), nil
	local ok, message = backend.defragment(via, before.client_url)
	local seconds = task.now() - started
	lock:relax()
	if ok then after, message = disruption.catch_up(run, f, plan.member) end
	if not after then return { at = task.time(), error = message }, ("%s: %s"):format(who, message) end
	return {
		at = task.time(), db_size = after.db_size, db_size_in_use = after.db_size_in_use, compactions = before.compactions,
	}, ("defragmented %s in %.1f s: %s -> %s"):format(who, seconds, size(before.db_size or 0), size(after.db_size))
end

return defrag
