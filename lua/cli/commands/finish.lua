-- finish.lua - the `finish` command: waits for etcd, promotes it, confirms the marker and registers the members.
-- It takes no lock, because `run` may still hold it.
-- SPDX-License-Identifier: MIT
local clusters = require "facts.clusters"
local conclude = require "facts.conclude"
local exit = require "reconcile.exit"
local finish = require "reconcile.finish"
local gate = require "core.gate"
local log = require "core.log"
local observe = require "reconcile.observe.observe"
local plans = require "sdk.plan"
local reconcile = require "reconcile.reconcile"
local replacement = require "reconcile.replacement"
local runs = require "reconcile.runs"
local stale_urls = require "facts.stale_urls"
local standing = require "standing.standing"
local succession = require "standing.succession"
local tasks = require "util.task"
local lazy = require "util.lazy"
local catalog = lazy "history.catalog"
local drill = lazy "standing.drill"
local first_backup = lazy "restore.auto.first_backup"
local links = lazy "reconcile.observe.links"
local name_takeover = lazy "standing.name_takeover"
local origin = lazy "standing.origin"
local policy_trial = lazy "reconcile.policy_trial"
local registration = lazy "reconcile.registration"
local restart_check = lazy "report.restart_check"
local operation_lock = lazy "operations.operation_lock"
local supervisor = lazy "diagnose.supervisor"
local takeover = lazy "operations.takeover"

local STORE_TIMEOUT, GATEWAY_TIMEOUT = 10, 30 -- seconds

-- etcd can be healthy while its gateway, which the marker and the backup need, times out. Returns the newest facts.
local function await_gateway(run, f)
	if f.cluster or not (run.policy.backup or run.policy.marker) then return f end
	local probe, deadline = clusters.probe_at(f, f.me.peer_urls[1]) or {}, tasks.now() + GATEWAY_TIMEOUT
	while not f.cluster and probe.code == "timeout" and tasks.now() < deadline and observe.left(run) > 0 do
		reconcile.pause(run)
		f = observe.look(run)
		conclude.own_cluster(f)
	end
	if not f.cluster then
		log.warn(("etcd is running, but its members cannot be listed: %s. The marker was not updated, and a restored "
			.. "cluster gets no first backup; fix that, then run `etcd-bootstrap finish` again")
			:format(probe.why or "no quorum"))
	end
	return f
end

local function settle_name(run, f)
	if not f.cluster or not (run.policy.marker or run.policy.register or stale_urls.own_update(f)) then return end
	tasks.within(math.max(1, observe.left(run)), function()
		local history = catalog.within(STORE_TIMEOUT, run.policy.backup.to, { records = origin.records(run.state) })
		if history then succession.review(run, f.cluster.id, history) end
		name_takeover.settle(run, f)
	end)
	local current = standing.current()
	if current.unverified then log.warn(current.problem or current.refusal) end
end

-- A refusal or a failure is only logged. Returns the newest facts.
local function update_peer_url(run, f)
	if not stale_urls.own_update(f) or standing.current().unverified then return f end
	local turn = reconcile.judge({ propose = function(now) return stale_urls.own_update(now) or finish.decide(now) end },
		observe.look(run))
	if not turn or turn.action ~= "update" then return f end
	reconcile.tell(run, turn)
	local updated = reconcile.step(run, turn) and observe.look(run)
	return updated and updated.cluster and updated or f
end

-- Waits until the next node can be replaced and could join, this one could restart, no operation is in progress and the
-- members are registered.
local function wait_for_others(own)
	local function propose(f)
		if replacement.decide(f).action == "start" then links.measure(own, f) end
		local plan = replacement.decide(f)
		if plan.action ~= "start" then return plan end
		local broken, unknown = policy_trial.error(own.policy, f,
			{ run = own, supervised = takeover.offered(own.policy.state_dir) })
		local why = restart_check.obstacle(own.policy, own.state, f, { supervisor = supervisor.read(own) })
			or broken or unknown or operation_lock.in_progress(own, f.cluster) or select(2, registration.once(own, f))
		return why and { action = "wait", reason = "not safe to replace the next node: " .. why } or plan
	end
	local run <close> = runs.observing(own.policy, own.state,
		{ timeout = own.timeout, propose = propose, observers = own.observers })
	run.deadline = own.deadline
	local turn, why, code = reconcile.settle(run)
	if not turn then return exit.failed(why, code) end
	return turn.final and turn.plan.action == "start" and exit.OK or exit.give_up(run, turn)
end

---@param policy Policy
---@param options cli.Options
---@return integer status
return function(policy, options)
	local run <close> = runs.command(policy, options, { records = true, propose = finish.decide })
	local turn, why, code = reconcile.settle(run)
	if not turn then return exit.failed(why, code) end
	if not turn.final or turn.plan.action ~= "start" then return exit.give_up(run, turn) end
	if clusters.two_with_quorum(turn.facts) then log.warn(plans.split_brain(turn.facts).reason) end
	conclude.own_cluster(turn.facts)
	local f = await_gateway(run, turn.facts)
	if f.unproven then
		log.warn("leaving the marker and the registrations as they are: " .. gate.foreign_cluster(f))
		return options.gate and wait_for_others(run) or exit.OK
	elseif f.unrecognizable and not policy.marker then -- which is about to name the cluster
		log.warn(("%s; %s"):format(f.unrecognizable.detail, f.unrecognizable.advice))
	end
	drill.share(run, f)
	if policy.backup then settle_name(run, f) end
	f = update_peer_url(run, f)
	name_takeover.confirm_marker(run, f) -- only warns: a service manager would stop a healthy etcd if `finish` failed
	registration.finish(run, f)
	if policy.backup then first_backup.ensure(run, f) end
	return options.gate and wait_for_others(run) or exit.OK
end
