-- membership.lua - makes the membership change that a pass has permitted, and reports what holds changes up.
--
-- Invariant: no coordinator requests a change while another's may still take effect. Normally a record in etcd ensures
-- that. Under NOSPACE nothing can be recorded, so every change first waits until any earlier one has settled, during
-- which time this node must be the only one that may act: it holds the lease, or leads one Raft term while nobody does.
-- SPDX-License-Identifier: MIT
local log = require "core.log"
local task = require "core.task"
local actions = require "reconcile.apply.actions"
local attribution = require "report.attribution"
local clusters = require "facts.clusters"
local discovery = require "reconcile.observe.discovery"
local election = require "etcd.election"
local gateway = require "etcd.gateway"
local job = require "supervisor.job"
local member_status = require "report.members"
local plan = require "sdk.plan"
local policy_trial = require "reconcile.policy_trial"
local reconcile = require "reconcile.reconcile"
local runs = require "reconcile.runs"
local step_list = require "util.step_list"
local steps = require "reconcile.apply.history"

---@class MembershipJob : Job
---@field private inherited {member: Id, at: number}?  a change that an earlier coordinator began, and when it was seen
---@field private unrecorded {change: string, at: number}?  the change that waits under NOSPACE, and since when
---@field private nospace boolean?  in the last pass with a cluster
---@field private nospace_ended number?  when a pass first saw it cleared
---@field private postponed string?  why the last change was not made
---@field private discovery_failures integer  consecutive ones
---@field private policy_error string?  what `decide` raised in the last trial
---@field private next_trial number?  on the monotonic clock
---@field private healthy_logged number?  on the monotonic clock
local membership = job.class(function()
	return { discovery_failures = 0 }
end)
function membership.needs_policy() return true end

local DAY = 86400 -- seconds
local FIX_POLICY = "correct the policy, and run `etcd-bootstrap reload`; replace no node until then"
local SETTLE = 10 -- seconds after which etcd has applied a requested change, or never will
local TRIAL_PASSES = 6 -- between two trials of a working `decide`, whose result may depend on the time or on a file
local CHANGES = { promote = "promotion", add = "addition", update = "update" }

---Returns the member of an earlier coordinator's unfinished change, while that may still take effect.
---@private
function membership:unsettled(turn, begun)
	if not begun or begun.member == turn.plan.member or not clusters.find(turn.facts.cluster.members, begun.member) then
		self.inherited = nil
		return nil
	end
	if (self.inherited or {}).member ~= begun.member then self.inherited = { member = begun.member, at = task.now() } end
	return task.now() - self.inherited.at < SETTLE and begun.member or nil
end

---Takes the place of the record under NOSPACE. Returns nil and a reason until the change may be requested.
---@private
function membership:await_turn(turn, via)
	local seat, waiting = self.services.coordinator.seat, self.unrecorded
	self.unrecorded = nil
	local standing, message = election.standing(seat, via)
	if not standing then return nil, message end
	local held = election.held(seat)
	if standing.taken and not held then return nil, "another node coordinates cluster maintenance" end
	local change = ("%s %s %s %s"):format(turn.plan.action, turn.plan.member, standing.term, held)
	waiting = waiting and waiting.change == change and waiting or { change = change, at = task.now() }
	if task.now() - waiting.at >= SETTLE then return true end
	self.unrecorded = waiting
	return nil, ("alarm NOSPACE prevents recording it in etcd, so this node first waits %d s for other nodes' changes to "
		.. "take effect"):format(SETTLE)
end

---@private
function membership:record(turn, via)
	if self.nospace then return self:await_turn(turn, via) end
	if task.now() - (self.nospace_ended or -math.huge) < SETTLE then
		return nil, ("a change made during alarm NOSPACE may still take effect; waiting up to %d s"):format(SETTLE)
	end
	return election.intend(self.services.coordinator.seat, via, turn.plan)
end

---Records the change in etcd, where only the coordinator can, and decides again. Returns the new pass, or nil and why
---the change is postponed. Returns nil alone if another node has made it, or if it is not its time yet.
---@private
function membership:intend(turn, may_remove)
	local run, seat, wanted = self.services.run, self.services.coordinator.seat, turn.plan
	local via = gateway.via(run, turn.facts.cluster)
	local begun, read_error = election.begun(seat, via)
	if begun == nil then return nil, read_error end
	local other = self:unsettled(turn, begun)
	if other then
		return nil, ("another node has just requested a change to member %s; waiting up to %d s for it to take effect")
			:format(plan.hex(other), SETTLE)
	end
	if wanted.action == "remove" and not may_remove() then return nil end
	local recorded, message = self:record(turn, via)
	if not recorded then
		return nil, message or "this node no longer coordinates cluster maintenance; the node that takes over will retry"
	end
	run.deadline = task.now() + runs.PASS_TIMEOUT
	run.confirms = true
	local again = reconcile.take(run)
	run.confirms = nil
	local same = again and again.permit and again.plan.action == wanted.action and again.plan.member == wanted.member
	local stands_in = again and self.nospace and self.services.coordinator:stands_in(again.facts)
	if same and (election.held(seat) or stands_in) then return again end
	election.intend(seat, via, nil) -- or the next coordinator would wait for a change that nobody requested
	if again and again.plan.action == "start" then return nil end
	return nil, "the cluster state has just changed; checking again"
end

---Carries out the plan of a pass.
---@param turn Turn
---@param may_remove fun(): boolean  asked just before the coordinator removes a member
---@return true?  whether the next pass should start at once
function membership:change(turn, may_remove)
	local run, cluster = self.services.run, turn.facts.cluster
	local coordinated = turn.facts.keeps and turn.permit and actions[turn.action].changes
	self.postponed = nil
	if cluster then
		local nospace = clusters.out_of_space(cluster)
		self.nospace, self.nospace_ended = nospace, self.nospace and not nospace and task.now() or self.nospace_ended
	end
	if not (coordinated and self.nospace) then self.unrecorded = nil end
	if not coordinated then return reconcile.step(run, turn) end
	local again, reason = self:intend(turn, may_remove)
	self.postponed = reason and ("%s of %s postponed: %s"):format(CHANGES[turn.action] or "removal",
		turn.plan.member and "member " .. plan.hex(turn.plan.member) or "this node", reason)
	if self.once("intent", self.postponed) then log.warn(self.postponed) end
	if not again or not reconcile.step(run, again) then return nil end
	election.intend(self.services.coordinator.seat, gateway.via(run, again.facts.cluster), nil)
	return true
end

function membership:reload()
	self.policy_error, self.next_trial = nil, nil
end

---Only the coordinator's passes call `decide`, and only as a member, so they cannot show that it works for a join.
---@private
function membership:try_policy(f)
	local policy, suspect = self.services.policy, self.policy_error or self.services.history.turn.plan.warn
	if not f.cluster or not suspect and task.now() < (self.next_trial or 0) then return end
	local message = policy_trial.error(policy, f, { run = self.services.run, supervised = true, periodic = true })
	if message == nil then return end
	if message and not self.policy_error then log.error(("%s; %s"):format(message, FIX_POLICY)) end
	self.policy_error, self.next_trial = message or nil, task.now() + TRIAL_PASSES * policy.keep.interval
end

function membership:step(f)
	self:log_health(f)
	self:try_policy(f)
end

---Logs a discovery failure from its second attempt on, and once a day that all is well.
---@private
function membership:log_health(f)
	local attempted = not (f.inventory_why and discovery.skipped(self.services.run))
	if attempted then self.discovery_failures = f.inventory_why and self.discovery_failures + 1 or 0 end
	if attempted and self.discovery_failures == 2 then
		log.warn(("discovery failed: %s. etcd keeps running, but failed members cannot be removed meanwhile")
			:format(f.inventory_why))
	end
	if not f.keeps or not f.cluster or self.services.history.turn.plan.action ~= "start" then return end
	local voters, desired = #clusters.voters(f.cluster), f.desired or 0
	if voters < desired or f.cluster.alarms[1] then return end
	if self.healthy_logged and task.now() < self.healthy_logged + DAY then return end
	self.healthy_logged = task.now()
	log.info(("cluster %s is healthy: %s, %d desired"):format(plan.hex(f.cluster.id), plan.count(voters, "voter"),
		desired))
end

function membership:report(f)
	local services = self.services
	local last = f and (services.etcd.child or not f.supervised) and services.history.turn
	if last and last.eviction and last.action == "wait" then -- also while booting: `diagnose` does not call `approve`
		return step_list.attach({ condition = "waiting", detail = last.plan.reason }, attribution.steps_of(last.plan))
	end
	if not f or not services.etcd.child then return { condition = "ok" } end
	local turn, lease_error = assert(services.history.turn), services.coordinator.error
	if turn.action == "start" and turn.refusal and turn.refusal.rule == "amnesia" then -- etcd runs, but its data is gone
		return { condition = "failed", critical = true, error = turn.refusal.message }
	elseif self.discovery_failures > 1 and f.inventory_why then
		return { condition = "failed", error = "discovery failed: " .. f.inventory_why, cause = "discovery-failed",
			advice = "failed members cannot be removed until the provider (policy key `discover`) works again" }
	elseif self.policy_error then
		return { condition = "failed", error = self.policy_error, advice = FIX_POLICY }
	elseif lease_error and f.cluster and not f.cluster.alarms[1] then
		return step_list.attach({ condition = "failed", error = "cannot get the etcd lease for maintenance: " .. lease_error,
			part_of = "cluster" },
			{ "with etcd authentication, give etcd.user the root role", "Otherwise read the etcd leader's log" })
	end
	local learner, advice = member_status.stuck_learner(f)
	local change = actions[turn.action].changes and (turn.refusal and turn.refusal.message or steps.obstacle(services.run))
	local wanted = turn.plan
	local held_up = f.cluster and (wanted.warn or f.keeps and wanted.action == "wait") and wanted.reason
	local detail = learner or self.postponed or change or held_up or nil
	local refusal = change and turn.refusal and (turn.refusal.rule == "paused" and "paused" or "refused")
	local report = { condition = detail and "waiting" or "ok", detail = detail,
		waits_for = detail and (learner and "learner-stuck" or refusal or wanted.cause),
		queued = learner and true } -- the list of problems has the learner itself
	return step_list.attach(report, advice or detail and attribution.steps_of(wanted))
end

return membership
