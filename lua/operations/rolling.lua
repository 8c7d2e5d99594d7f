-- rolling.lua - one planned restart of the local member, for a rollout or an upgrade: take the lock, hand over
-- leadership, restart, confirm that the member works, release the lock.
--
-- A healthy etcd is stopped only while this node holds the operation lock, and only if a probe made under that lock
-- found that the others have quorum without it, and no change that has failed on another node. The node announces the
-- restart first, and the others wait until it withdraws that. So they also wait if it cannot publish a failure.
--
-- A change is blamed only on evidence: etcd exits, raises an alarm, or does not work although the network does.
-- SPDX-License-Identifier: MIT
local log = require "core.log"
local task = require "core.task"
local clean = require "report.plan".clean
local clusters = require "facts.clusters"
local disruption = require "operations.disruption"
local gateway = require "etcd.gateway"
local launches = require "launch.launches"
local links = require "reconcile.observe.links"
local maintenance = require "config.maintenance"
local pending = require "launch.pending"
local plans = require "sdk.plan"
local precondition = require "facts.precondition"
local program = require "launch.program"
local quota_change = require "operations.quota_change"
local reprobe = require "reconcile.observe.reprobe"
local restart_check = require "report.restart_check"
local rollout_keys = require "etcd.rollout_keys"
local supervised = require "reconcile.supervised"
local tables = require "util.tables"

---@class RestartTerms
---@field manual boolean?  an operator has asked for it
---@field despite_failures boolean?  it spreads no change, so one that has failed on another node does not hold it back
---@field remedy boolean?  the member is unhealthy, and the restart may cure it
---@field never_healthy boolean?  this etcd process has not been seen healthy

---@class RestartRequest : RestartTerms
---@field tracker Tracker  gets the result
---@field detail string  what is about to happen
---@field done string?  the message on success; without one, a success is not counted
---@field prepare (fun(): string?)?  called under the lock; a message fails the operation
---@field commit fun()?  called just before etcd is stopped
---@field finished fun(ok: boolean, message: string?)?

---@class ActiveRestart
---@field request RestartRequest
---@field operation Operation
---@field child Child  the etcd that was stopped
---@field began number
---@field cluster Cluster?  as it was before
---@field writable boolean?  etcd must accept a write afterwards, because it has not refused one before
---@field reverting boolean?

---@class Rolling
---@field active ActiveRestart?
---@field private services Services
---@field private trial {launch: Launch, policy: Policy, expires: number, failure: string?}?  the last trial run
---@field private published RolloutStatus|false|nil  what this member's key is known to hold
---@field private db_size integer?  of the local member, when it was last healthy
---@field private announcing boolean?  a restart is being prepared
---@field private unhealthy {child: Child, seconds: number, at: number}?  for how long etcd has failed without an excuse
local rolling = {}
rolling.__index = rolling

local TRIAL_VALID = 60 -- seconds
local LOCK_TIMEOUT = 600 -- seconds, besides those for stopping and starting etcd twice
local MIN_OBSERVATIONS = 4 -- within the start timeout, since this node may have been suspended between two

---@param services Services
---@return Rolling
function rolling.new(services)
	return setmetatable({ services = services }, rolling)
end

---Returns the ID of the local member, even if its etcd does not respond.
---@param f Facts
---@return Id?
function rolling:member(f)
	return f.me.running and f.me.running.member_id or f.data_dir.member_id or self.services.history.member
end

-- Only a node that remembers its key would delete it after a crash.
local function remember_key(store)
	store:remember("rollout_key", true)
	return store:save()
end

---Sets this member's key, and returns whether it holds that status. NOSPACE allows only its deletion.
---@private
function rolling:write_status(f, status, via)
	local services, store = self.services, self.services.state_dir.store
	if status then remember_key(store) elseif not store:recall "rollout_key" then return true end
	via, self.published = via or gateway.via(services.run, f.cluster), nil
	local ok, message = rollout_keys.write(via, services.policy.keep, assert(self:member(f)), status)
	if not ok then return nil, message end
	self.published = status
	store:remember("rollout_key", status and true or nil)
	return true
end

---(waits) Tells the other nodes whether this one is waiting to restart, or has seen a change fail. etcd refuses that
---under an alarm; each node then finds out by itself.
---@param f Facts
---@param state "pending"|"failed"|nil
---@param reason string?
function rolling:publish(f, state, reason)
	local status, known = state and { state = state, reason = reason and clean(reason) } or false, self.published
	if known == status or known and status and known.state == state and known.reason == status.reason then return end
	if self.announcing or self:write_status(f, status) then return end
	if state == "pending" then self:write_status(f, false) end -- an old failure would block the others
end

---@private
function rolling:announce(f)
	if not f.cluster or f.cluster.alarms[1] then return false end
	return remember_key(self.services.state_dir.store) and self:write_status(f, { state = "restarting" })
end

---(waits) Returns why etcd would not work with this launch, as far as that shows without stopping it.
---@param launch Launch
---@return string?
function rolling:try(launch)
	local services, last = self.services, self.trial
	local running = launches.read(services.state_dir.store).running
	local refusal = running and quota_change.refusal(running, launch, self.db_size)
	if refusal then return refusal end
	local valid = last and last.policy == services.policy and task.now() < last.expires
	if last and valid and not pending.changes(last.launch, launch).list[1] then return last.failure end
	local failure = program.try(services.policy, launch.argv, launch.env)
	self.trial = { launch = launch, policy = services.policy, expires = task.now() + TRIAL_VALID, failure = failure }
	return failure
end

---Returns why another node's restart holds this one back. Otherwise returns nil and the members that are waiting.
---@private
function rolling:other_restarts(f, terms)
	local via, waiting = gateway.via(self.services.run, f.cluster), {}
	for _, member in ipairs(f.cluster.members) do
		local status, message = false, nil ---@type RolloutStatus|false|nil, string?
		if member.id ~= self:member(f) then status, message = rollout_keys.read(via, self.services.policy.keep, member.id) end
		if status == nil then return "cannot check the rollout on the other nodes: " .. message end
		local state = status and not terms.despite_failures and status.state
		if status and state == "failed" then
			return ("the rollout has stopped, because a change failed on %s: %s. It continues once the change is fixed or "
				.. "undone on that node"):format(member.name, (status.reason or "no reason given"):gsub("%.$", ""))
		elseif state == "restarting" and not terms.remedy then
			return ("%s has not confirmed that its restart succeeded; if this persists, run etcd-bootstrap diagnose on that "
				.. "node"):format(member.name)
		end
		waiting[#waiting + 1] = status and member.name or nil
	end
	return nil, waiting
end

-- etcd serves its client port only once it has had quorum. That shows also if a wrong CA file makes it reject probes.
local function never_served(f, terms)
	return terms.never_healthy and not f.cluster and (clusters.probe_at(f, f.me.peer_urls[1]) or {}).stalled
end

---Returns why etcd could not start again, and the cause. A member that is unhealthy anyway may try, unless its data is
---at stake.
---@param f Facts
---@param terms RestartTerms
---@return string?, string?
function rolling:start_obstacle(f, terms)
	local rejoins = terms.manual and f.cluster and #clusters.voters(f.cluster) >= 3
	if f.data_dir.state == "empty" and not f.data_dir.claim and not rejoins then
		return "the data directory is empty, so a restart would lose the local member's data"
	end
	local obstacle, cause = restart_check.obstacle(self.services.policy, self.services.state_dir.store, f)
	if not terms.remedy or cause == "cannot-restart" then return obstacle, cause end
end

---(waits) Returns why the local member must not restart now. Otherwise returns nil, the members that are waiting to,
---and for a remedy its cost; see precondition.cost_of_remedy.
---@param f Facts
---@param terms RestartTerms
---@return string?, string[]?, string?
function rolling:obstacle(f, terms)
	local run, id, cost = self.services.run, self:member(f), nil
	local unable = not f.paused and self:start_obstacle(f, terms)
	if unable then return unable end
	if terms.remedy then
		cost = not f.paused and (never_served(f, terms) and "nothing" or disruption.cost_of_remedy(run, f, id))
		if not cost then
			return f.paused and plans.paused(f) or "the other members may depend on the local one for quorum, although it "
				.. "appears unhealthy; run etcd-bootstrap diagnose"
		end
		if not f.cluster then return nil, {}, cost end
	else
		local obstacle = disruption.obstacle(run, f, "a restart", id)
		if obstacle or not f.me.running then return obstacle or "the local etcd is not responding" end
		local voters = #clusters.voters(f.cluster)
		if not terms.manual and voters < math.min(3, f.desired or 0) then
			return ("only %d of the %d desired voters exist, so a restart would cost quorum"):format(voters, f.desired)
		end
	end
	local obstacle, waiting = self:other_restarts(f, terms)
	return obstacle, waiting, cost
end

---Returns why etcd must not be stopped after all, by a probe made under the lock.
---@private
function rolling:final_obstacle(f, request, cost)
	local obstacle, _, cost_now = self:obstacle(f, request)
	if obstacle then return obstacle end
	if request.remedy then return cost_now ~= cost and "the state of the cluster has changed; checking again" or nil end
	return disruption.step_down(self.services.run, f, self:member(f), "before the restart")
end

---Returns why the last trial no longer holds, and forgets it. Unlike the policy, these files change without a reload.
---@private
function rolling:outdated_trial()
	local tried = self.trial and self.trial.launch
	if not tried then return nil end
	local changes = pending.changes(tried, pending.describe({ argv = tried.argv, env = tried.env }, tried))
	if not changes.program and not changes.ca then return nil end
	self.trial = nil
	return "the etcd binary or a CA file has just been replaced; checking again"
end

---(waits) Restarts etcd if it is this node's turn. Otherwise the request's tracker has the reason.
---@param f Facts
---@param request RestartRequest
---@param cost string?  of a remedy, as `obstacle` returned it
function rolling:restart(f, request, cost)
	local services, tracker, id = self.services, request.tracker, self:member(f)
	local timeout = LOCK_TIMEOUT + 2 * (services.policy.keep.stop_timeout + maintenance.start_timeout(services.policy))
	local begin = cost == "nothing" and tracker.begin_remedy or tracker.begin
	local operation = begin(tracker, f, request.detail, { member = id, timeout = timeout })
	if not operation then return end
	local _ <close> = setmetatable({}, { __close = function()
		self.announcing = nil
		if not self.active or self.active.operation ~= operation then operation:cancel() end
	end })
	local failure = request.prepare and request.prepare()
	if failure then return operation:finish(false, failure) end
	self.announcing = true
	local previous, before = self.published, f
	local announced = self:announce(f)
	f = reprobe(services.run, f)
	local obstacle = self:final_obstacle(f, request, cost) or self:outdated_trial()
	if not obstacle then services.coordinator:resign() end
	if not obstacle and not operation.lock:may_start() then
		obstacle = "the maintenance lock expired before the restart; retrying"
	end
	if obstacle and announced then self:write_status(before, previous or false) end
	if obstacle then return tracker:block(f, obstacle) end
	local probe = precondition.healthy_probe(f, id)
	if probe then services.fallback:healthy(probe.version, true) end
	services.fallback:retry()
	if request.commit then request.commit() end
	log.info("restarting etcd: " .. request.detail)
	self.active = { request = request, operation = operation, child = services.etcd.child, began = task.now(),
		cluster = f.cluster or clusters.own(f), writable = announced or not before.cluster }
	operation.lock:relax()
	services.etcd:restart()
end

---Ends the restart in progress, if there is one.
---@param ok boolean
---@param message string?
function rolling:finish(ok, message)
	local active = self.active
	if not active then return end
	self.active = nil
	if message then active.operation:finish(ok, message) else active.operation:cancel() end
	if active.request.finished then active.request.finished(ok, message) end
end

---Returns to the previous command, or fails the restart if that is not possible.
---@private
function rolling:blame(reason, advice)
	local active = self.active
	if not (active and active.reverting) and self.services.fallback:reject(reason) then
		if active then active.reverting = true end
		return self.services.etcd:restart()
	end
	self:finish(false, ("%s; %s"):format(reason, advice))
end

---Returns why etcd could not be healthy with any command.
---@private
function rolling:excuse(f)
	local cluster = f.cluster or self.active and self.active.cluster
	if self.services.etcd:is_suspended() then return "its process is stopped" end
	if not cluster then return "no other member is known" end
	local voters, reachable = clusters.voters(cluster), 0
	local unreachable = links.dial(self.services.run, voters, self:member(f))
	for _, member in ipairs(voters) do reachable = reachable + (unreachable[member.id] and 0 or 1) end
	if reachable < clusters.majority(#voters) then return "it cannot reach a majority of the members" end
	return f.cluster and unreachable[f.cluster.leader] and "it cannot reach the leader" or nil
end

---Blames the change once etcd has had its time to work, without an excuse.
---@private
function rolling:check_timeout(f, failure)
	local services, active, excuse = self.services, self.active, self:excuse(f)
	local timeout, clock = maintenance.start_timeout(services.policy), self.unhealthy
	if not clock or clock.child ~= services.etcd.child then
		clock = { child = services.etcd.child, seconds = 0, at = services.etcd.started }
	end
	clock.seconds = excuse and 0 or clock.seconds + math.min(task.now() - clock.at, timeout / MIN_OBSERVATIONS)
	self.unhealthy, clock.at = clock, task.now()
	if active then
		active.operation.detail = active.request.detail .. (excuse and "; waiting for etcd: " .. excuse or "")
		if excuse then active.operation.lock:yield() end
	end
	if clock.seconds < timeout then return end
	local id = self:member(f)
	local votes = precondition.healthy_probe(f, id)
	if votes and (disruption.obstacle(services.run, f, "a restart", id)
		or disruption.step_down(services.run, f, id, "before the restart")) then
		return
	end
	self:blame(failure or ("etcd did not become healthy within %g s"):format(timeout),
		"look for etcd's errors in the service's log")
end

local function new_alarm(before, now)
	for _, alarm in ipairs(before and now.alarms or {}) do
		if not tables.find(before.alarms, "alarm", alarm.alarm) then return alarm end
	end
end

---Ends the restart if the member takes writes, and no alarm is new. A quota that is too small shows only in a write.
---@private
function rolling:confirm(f)
	local services, active, id = self.services, assert(self.active), assert(self:member(f))
	local probe, message = precondition.healthy_probe(f, id), nil
	local written = not active.writable or f.cluster.alarms[1] ~= nil ---@type boolean?
	if probe and not written then
		local via = gateway.via(services.run, f.cluster)
		via.endpoints = { probe.client_url }
		written, message = self:write_status(f, { state = "restarting", reason = "testing a write" }, via)
		f = reprobe(services.run, f)
	end
	local alarm = f.cluster and new_alarm(active.cluster, f.cluster)
	if alarm then
		local reason = ("etcd raised alarm %s after the restart"):format(alarm.alarm)
		quota_change.follow(services.run, f, id)
		if (alarm.member_id or id) == id then return self:blame(reason, "run etcd-bootstrap diagnose") end
		return self:finish(false, reason .. ", for another member; run etcd-bootstrap diagnose")
	end
	if not written or not f.cluster or not precondition.healthy_probe(f, id) then
		return self:check_timeout(f, message and "etcd accepted no write after the restart: " .. message)
	end
	self:publish(f, nil)
	self:finish(true, active.request.done)
end

---(waits) Follows the restart in progress. Called after each pass. A crash or a reboot applies a change without one;
---the change is then blamed only while the other members have quorum.
---@param f Facts
function rolling:follow(f)
	local services, active, rejection = self.services, self.active, self.services.fallback.reverted
	local healthy, id = f.cluster and supervised.healthy(f), self:member(f)
	self.db_size = (precondition.healthy_probe(f, id) or {}).db_size or self.db_size
	if healthy and id and (active or services.policy.keep.rollout) then quota_change.follow(services.run, f, id) end
	if not active then
		if f.cluster and not services.etcd.ready and not healthy then self:check_timeout(f) end
	elseif services.etcd.child == active.child then
		if f.clock > active.began + 1 then self:finish(false, "another command interrupted the restart") end
	elseif not healthy then
		self:check_timeout(f)
	elseif rejection then
		self:publish(f, "failed", rejection)
		self:finish(false, ("returned to the previous command and configuration: %s"):format(rejection))
	else
		self:confirm(f)
	end
end

return rolling
