-- The `evict` command: removes dead members once, as a coordinator would.
--
-- It may wait for a whole grace period, during which `run` must be able to restart etcd. So it neither suspends a
-- supervisor nor keeps the state directory locked. Like a joining node, it needs no lease: see spec/oracle/keepers.lua.
-- SPDX-License-Identifier: MIT
local approval = require "reconcile.approval"
local backup = require "backup.take"
local clusters = require "facts.clusters"
local copy_check = require "standing.copy_check"
local evict = require "reconcile.evict"
local exit = require "reconcile.exit"
local gateway = require "etcd.gateway"
local journal = require "facts.journal"
local json = require "core.json"
local last = require "backup.last"
local log = require "core.log"
local observe = require "reconcile.observe.observe"
local origin = require "standing.origin"
local plans = require "sdk.plan"
local reconcile = require "reconcile.reconcile"
local runs = require "reconcile.runs"
local standing = require "standing.standing"
local states = require "etcd.storage.state"
local tasks = require "util.task"

-- Changes the stored journal, unless a supervisor or `run` has locked it; those keep it current themselves.
local function update_journal(policy, change)
	local ok, message, code = states.amend(policy.state_dir, change, policy)
	return ok or code == "conflict", message
end

local function copy_timers(from, to)
	for _, key in ipairs(journal.TIMERS) do to[key] = from[key] end
	return to
end

local function timers_of(record)
	return json.encode(copy_timers(record, {}))
end

-- Lets the grace periods continue in the next run.
local function save_timers(run)
	local seen = run.state:journal()
	if not run.once("timers", timers_of(seen)) then return true end
	return update_journal(run.policy, function(stored) copy_timers(seen, stored) end)
end

-- The name lets a repeated `--member NAME` succeed.
local function save_removal(policy, cluster, id)
	return update_journal(policy, function(stored)
		if journal.asked_remove(stored, cluster.id, id) then return end
		local name = (clusters.find(cluster.members, id) or {}).name
		table.insert(stored.asked_remove, { cluster_id = cluster.id, member_id = id, name = name })
	end)
end

-- (waits) Returns whether it tried to take a backup, after which the facts are too old. That time does not count
-- towards the timeout, or a slow store would prevent every eviction.
local function back_up(run, f, id)
	local settings, began = run.policy.backup, tasks.now()
	if not settings or not settings.before_change or standing.current().read_only then return false end
	if not run.once("backup before " .. id, true) then return false end
	log.info(("taking a backup before removing member %s"):format(plans.hex(id)))
	local name, result = tasks.within(backup.REMOVAL_TIMEOUT, backup.take, settings, gateway.via(run, f.cluster),
		f.cluster, { record = origin.of(run.state, f.cluster.id) })
	if name then last.write(run.policy.state_dir, name, result) end
	if not name then log.warn(("removing the member without a new backup: %s"):format(result)) end
	run.deadline = run.deadline + tasks.now() - began
	return true
end

-- (waits) Returns whether it has waited for `approve`. A timeout of 0 means one attempt, which includes one call.
local function await_approval(run, turn)
	if run.timeout > 0 or not turn.eviction or not run.once("approval of " .. turn.eviction.member, true) then
		return false
	end
	run.approvals:sleep(approval.TIMEOUT + 1)
	return true
end

-- (waits) A copy of a member's disk takes the original's peers for dead.
local function unless_copy(run, f, plan)
	if plan.action ~= "remove" or not standing.current().withheld then return plan end
	local own = copy_check.settle(run, f)
	if own.withheld then return plans.of("fail", "not evicting: " .. own.refusal) end
	return plans.wait "this node's address has changed; checking the cluster again"
end

---@param policy Policy
---@param options cli.Options
---@return integer status
return function(policy, options)
	if options.member_repeated then return exit.usage "evict: --member takes one member; run the command for each" end
	local run <close> = runs.command(policy, options, { records = true })
	local decide = evict.decider(policy, options.member)
	function run.propose(f) return unless_copy(run, f, decide(f)) end
	if options.member then run.needs_approval = false else runs.ask_approval(run) end
	run.once("timers", timers_of(run.state:journal()))
	while true do
		local turn, why, code = reconcile.take(run)
		if not turn then return exit.failed(why, code) end
		local removes = turn.permit and turn.action == "remove"
		local saved, message = save_timers(run)
		if saved and removes then saved, message = save_removal(policy, turn.facts.cluster, turn.plan.member) end
		if not saved then return exit.failed("cannot evict without the state directory: " .. message) end
		if turn.action == "standby" then
			log.info(turn.plan.reason)
			return exit.OK
		end
		reconcile.tell(run, turn)
		local waited = await_approval(run, turn) or removes and back_up(run, turn.facts, turn.plan.member)
		if not (waited or reconcile.step(run, turn)) then
			if turn.final or observe.left(run) <= 0 then return exit.give_up(run, turn) end
			reconcile.pause(run)
		end
	end
end
