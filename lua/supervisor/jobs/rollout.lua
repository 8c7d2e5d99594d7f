-- rollout.lua - reports a pending restart, and carries it out for keep.rollout and `etcd-bootstrap restart`.
-- policies/rules/rollout.lua decides when.
-- SPDX-License-Identifier: MIT
local task = require "core.task"
local clusters = require "facts.clusters"
local etcd_version = require "etcd.version"
local job = require "supervisor.job"
local launches = require "launch.launches"
local links = require "reconcile.observe.links"
local maintenance = require "config.maintenance"
local pending = require "launch.pending"
local precondition = require "facts.precondition"
local takeover = require "operations.takeover"

---@class RolloutJob : Job
---@field private tracker Tracker
---@field private changes string[]?  nil while they are unknown
---@field private since number?  when they were first seen, on the monotonic clock
---@field private failure string?  why they cannot be applied
---@field private manual table?  stands for the `etcd-bootstrap restart` that is waiting
---@field private applied Launch?  what the last restart was meant to start, until nothing is pending
---@field private attempt {launch: Launch, manual: table?}?  what the last restart was begun for
---@field private unhealthy {child: Child, since: number}?  the local etcd, on the monotonic clock
---@field private worked Child?  the last etcd process that has been healthy
---@field private version string?  of the local etcd, when it last reported it
local rollout = job.class(function(services)
	return { tracker = services.operations:track("rollout", "restart etcd") }
end)
function rollout.needs_policy(policy) return policy.keep.rollout end

local GRACE = 3 -- seconds
local REMEDY_AFTER = 10 -- seconds for which the member must be unhealthy; an election takes less

---Takes the request of `etcd-bootstrap restart`.
---@param failure string?  why it cannot be carried out
function rollout:restart_requested(failure)
	self.manual = {}
	self:reply(failure and "failed" or "waiting", failure or self.services.etcd.child and "checking the cluster"
		or "etcd is not running; see the service's log")
end

---@private
function rollout:reply(state, message)
	if self.manual then takeover.reply(self.services.policy.state_dir, "restart", state, message) end
	self.manual = state == "waiting" and self.manual or nil
end

-- Another minor version needs the checks and the backup of an upgrade, unless it is the one that the cluster still has.
local function version_failure(run, f, running)
	local version = etcd_version.ask(run):join()
	local minor = etcd_version.minor(version)
	if not running or minor == etcd_version.minor(running) then return nil end
	local downgrading = (clusters.probe_at(f, f.me.peer_urls[1]) or {}).downgrading -- its data may not be converted yet
	if minor and f.cluster and not downgrading and minor == etcd_version.minor(f.cluster.version) then return nil end
	if not version then return "the etcd binary is missing or reports no version; run `etcd-bootstrap check`" end
	return ("the new etcd binary has version %s, but etcd %s is running; to change the minor version, use the policy key "
		.. "`upgrade`"):format(version, running)
end

-- Returns why these changes need a restart of the service.
local function by_hand(changes, manual)
	if changes.identity then
		return "the member's name or URLs have changed; restart the service on one node at a time"
	elseif changes.http_port and not manual then -- the others could not see this member come back, or undo that
		return "the HTTP port has changed, and must be the same on all nodes; restart the service on one node at a time"
	end
end

---(waits) Returns why the other members' peer ports rule out a restart. With a new CA file, each must complete a
---handshake. A remedy needs only a majority, and no check of the network if an operator asks, or etcd has never worked.
---@private
function rollout:peer_obstacle(f, changes, terms)
	local services, cluster = self.services, f.cluster or clusters.own(f)
	local needs_majority = terms.remedy and not terms.manual and not terms.never_healthy
	if not cluster or not changes.ca and not needs_majority then return nil end
	local unreachable, failure = links.dial(services.run, cluster.members, services.rolling:member(f))
	if changes.ca and failure then
		return ("the peer CA file does not cover %s. Keep the old CA in it until every member has a certificate of the new "
			.. "one"):format(failure)
	end
	local voters, names = clusters.voters(cluster), {}
	for _, member in ipairs(voters) do names[#names + 1] = unreachable[member.id] and member.name or nil end
	if terms.remedy and (not needs_majority or #voters - #names >= clusters.majority(#voters)) then return nil end
	return names[1] and ("the peer port of %s does not respond; check the network"):format(table.concat(names, ", "))
end

---@private
function rollout:restart(f, changes, wanted, remedy)
	local services, manual = self.services, self.manual
	local terms = { manual = manual and true, remedy = remedy, never_healthy = self.worked ~= services.etcd.child,
		despite_failures = manual and (self.failure ~= nil or not changes.list[1]) }
	local refusal, cause = services.rolling:start_obstacle(f, terms)
	if refusal then
		self:reply("failed", refusal)
		return self.tracker:wait(refusal, nil, cause)
	end
	local obstacle, others, cost = services.rolling:obstacle(f, terms)
	obstacle = obstacle or self:peer_obstacle(f, changes, terms)
	if obstacle then return self.tracker:block(f, obstacle) end
	local plan, message = maintenance.decide(services.policy, "rollout", f, {
		changes = changes.list, pending_for = task.now() - self.since, others = others or {}, manual = terms.manual,
		grace = 2 * services.policy.keep.interval + GRACE,
	})
	if not plan or plan.action ~= "restart" then
		if message then return self.tracker:wait(message, "warn") end
		return self.tracker:queue(plan and plan.reason, plan and plan.cause)
	end
	self.attempt = { launch = wanted, manual = manual }
	services.rolling:restart(f, {
		tracker = self.tracker, detail = plan.reason, done = "etcd was restarted and has caught up",
		manual = terms.manual, despite_failures = terms.despite_failures, remedy = remedy,
		never_healthy = terms.never_healthy,
		finished = function(ok, result)
			self.applied = ok and wanted or nil
			if manual and manual == self.manual and result then self:reply(ok and "done" or "failed", result) end
		end,
	}, cost)
end

---During an upgrade, this job applies the changes that the older binary accepts; the upgrade applies the rest.
---@private
---@return LaunchChanges? due, string? failure  why they cannot be applied
---@return Launch? launch  what the restart would start
function rollout:due(f, version, changes, wanted)
	local policy, fallback = self.services.policy, self.services.fallback
	local upgrading = policy.upgrade and etcd_version.minor(version) ~= etcd_version.minor(f.me.etcd_version)
	local older = upgrading and not fallback:rejection(wanted) -- otherwise an operator is retrying the upgrade
	if older then
		local argv = table.move(wanted.argv, 2, #wanted.argv, 2, { policy.upgrade.from })
		wanted = pending.describe { argv = argv, env = wanted.env }
		changes = pending.changes(assert(launches.read(self.services.state_dir.store).running), wanted)
	end
	if not self.manual and not (policy.keep.rollout and changes.list[1]) then return nil end
	if not self.manual and older and fallback:rejection(wanted) then return nil end
	if by_hand(changes, self.manual) then return nil, by_hand(changes, self.manual) end
	local repeated = not self.manual and self.applied and not pending.changes(self.applied, wanted).list[1]
	local failure = repeated and ("a restart did not apply the change (%s); look for errors in the service's log")
		:format(table.concat(changes.list, ", "))
		or changes.program and not upgrading and version_failure(self.services.run, f, version)
		or self.services.rolling:try(wanted)
	if failure then return nil, (self.manual or not upgrading) and failure or nil end
	return changes, nil, wanted
end

---Returns whether a restart might cure the local member, which is not healthy. Without an operator, etcd must respond,
---or it might be busy with its data. If the cluster lost quorum after this etcd had worked, only a CA file is tried:
---any other change may be what has broken another member.
---@private
function rollout:is_remedy(f, changes)
	local etcd, own = self.services.etcd, clusters.probe_at(f, f.me.peer_urls[1])
	if not self.unhealthy or self.unhealthy.child ~= etcd.child then
		self.unhealthy = { child = etcd.child, since = f.clock }
	end
	if not changes or not own or own.verdict == "quorum" or own.verdict == "learner" then return false end
	if f.clock - self.unhealthy.since < REMEDY_AFTER then return false end
	local responds = own.verdict == "no-quorum" or clusters.is_rejected(own) or own.stalled and self.worked ~= etcd.child
	return self.manual ~= nil or responds and (f.cluster ~= nil or self.worked ~= etcd.child or changes.ca == true)
end

---Returns whether the restart in progress is waiting for an etcd that a newer change or command would replace.
---@private
function rollout:is_overtaken(wanted)
	local attempt = self.tracker:current() and self.attempt
	if not attempt or not wanted then return false end
	return self.manual ~= nil and self.manual ~= attempt.manual
		or not self.services.policy.upgrade and pending.changes(attempt.launch, wanted).list[1] ~= nil
end

function rollout:step(f)
	local services = self.services
	local changes, wanted, message = pending.of(services.run, f)
	local rejection, id = services.fallback:rejection(wanted), services.rolling:member(f)
	local probe = f.cluster and f.me.running and precondition.healthy_probe(f, id)
	self.changes = changes and changes.list
	self.version = (probe or clusters.probe_at(f, f.me.peer_urls[1]) or {}).version or self.version
	if changes and not changes.list[1] then self.applied = nil end
	self.manual = self.manual and takeover.active(services.policy.state_dir) and self.manual or nil
	if probe then self.unhealthy, self.worked = nil, services.etcd.child end
	local remedy = not probe and self:is_remedy(f, changes)
	if remedy and self:is_overtaken(wanted) then services.rolling:finish(false) end
	if services.rolling.active then return services.rolling:follow(f) end
	local armed = services.policy.keep.rollout or services.policy.upgrade
	if probe then services.fallback:healthy(probe.version, armed and true) end
	services.rolling:follow(f)
	if not probe and not remedy or not changes then
		local due = self.manual or services.policy.keep.rollout and (message or changes and changes.list[1])
		local state = self.worked == services.etcd.child and "the local etcd is not healthy" or "etcd is starting"
		self.tracker:wait(due and (message or changes and by_hand(changes, self.manual) or state) or nil)
		return self:reply(message and "failed" or "waiting", self.tracker.waiting)
	end

	local due, failure
	if self.manual or not rejection then due, failure, wanted = self:due(f, self.version, changes, wanted) end
	if failure and (self.manual or failure ~= self.failure) then self.tracker:record(false, failure) end
	if failure then self:reply("failed", failure) end
	if self.failure and not rejection and not failure then self.tracker:forget() end
	self.failure, self.since = rejection or failure, due and (self.since or task.now())
	if probe then services.rolling:publish(f, self.failure and "failed" or due and "pending" or nil, self.failure) end
	if not due or not services.etcd.ready and not remedy then return self.tracker:wait(nil) end
	self:restart(f, due, wanted, remedy)
	self:reply("waiting", self.tracker.waiting or "restarting etcd")
end

function rollout:exited(exit)
	if exit.answer ~= "person" then return end
	self.services.rolling:finish(false, exit.why)
	self:reply("failed", exit.why)
end

function rollout:report()
	local advice = "fix or undo the change and run `etcd-bootstrap reload`; to try the same again, run "
		.. "`etcd-bootstrap restart`"
	local report, changes = self.tracker:report(advice, self.failure), self.services.etcd.child and self.changes or {}
	report.summary = changes[1] and "Pending restart: " .. table.concat(changes, ", ")
	report.status = self.changes and changes
	report.metrics = { { "pending_restart", "gauge",
		"1 if the configuration, the etcd binary or a CA file differs from what the running etcd started with.",
		self.changes and (changes[1] and 1 or 0) } }
	return report
end

return rollout
