-- run.lua - the `run` command: reconciles until the plan is final, writes the configuration and executes etcd.
-- SPDX-License-Identifier: MIT
local boot = require "reconcile.boot"
local exit = require "reconcile.exit"
local log = require "core.log"
local observe = require "reconcile.observe.observe"
local reconcile = require "reconcile.reconcile"
local task = require "core.task"
local lazy = require "util.lazy"
local auto_restore = lazy "restore.auto.extension"
local first_backup = lazy "restore.auto.first_backup"
local generated_job = lazy "launch.generated_job"
local origin = lazy "standing.origin"
local problem_log = lazy "report.log"
local roll_call_client = lazy "reconcile.observe.rollcall"
local rollcall = lazy "facts.rollcall"
local steps = lazy "reconcile.apply.history"

local ROLL_CALL_GRACE = 10 -- seconds

-- Reconciles for a run that does not start etcd. The caller may wait for all initial members before starting any, so
-- each serves the roll call until its peers know that it is ready.
local function settle_together(run)
	local turn, why, code = reconcile.settle(run)
	local ready = task.now()
	local last = ready + math.min(ROLL_CALL_GRACE, observe.left(run))
	while turn and turn.final and turn.action == "new" and task.now() < last
		and rollcall.unheard(turn.facts, task.now() < ready + roll_call_client.PATIENCE) do
		task.sleep(ROLL_CALL_GRACE / 20)
		turn, why, code = reconcile.settle(run)
	end
	return turn, why, code
end

local function fail(policy, why, code)
	problem_log.causes(policy, nil, { why })
	return exit.failed(why, code)
end

-- Logs the cause whenever a pass is held up. An ordinary start loads nothing for this.
local function explain_waits(run)
	run.observers = { table.unpack(run.observers or {}) }
	table.insert(run.observers, { decided = function(decision)
		local turn = decision.turn
		if not turn or turn.final and turn.action ~= "fail" then return end
		if not (turn.refusal or turn.action == "wait" or turn.action == "fail" or steps.obstacle(run)) then return end
		problem_log.causes(run.policy, turn.facts,
			{ turn.plan.reason, refusal = turn.refusal and turn.refusal.message, step = steps.obstacle(run) },
			{ retrying = turn.action ~= "fail" and observe.left(run) > 0 })
	end })
end

-- Returns the exit status, or nil if a volume has been mounted over the state directory.
local function attempt(policy, options)
	local state <close>, state_error = boot.memory_for(policy)
	if not state then return fail(policy, state_error) end
	local run <close>, status = boot.enter(policy, options, state, auto_restore)
	if not run then return status or exit.FAILED end
	explain_waits(run)
	table.insert(run.observers, { deciding = function(f) return f.successor and generated_job.fence(run, f) end })
	local settle = policy.exec and not options.no_exec and reconcile.settle or settle_together
	while true do
		local turn, why, code = settle(run)
		if code == "displaced" then return nil end
		if not turn then return fail(policy, why, code) end
		if not turn.final or turn.plan.action == "fail" then return exit.give_up(run, turn) end
		local record = policy.backup and origin.of(state, turn.facts.data_dir.cluster_id)
		if record and record.kind ~= "bootstrap" then first_backup.delegate(run, turn.facts) end
		local done, failure, cause = boot.hand_over(run, turn)
		if done then return exit.OK end
		if cause ~= "missing" then return fail(policy, failure) end
		turn = { facts = turn.facts, plan = { action = "wait", reason = tostring(failure) }, action = "wait",
			final = false }
		reconcile.tell(run, turn)
		if observe.left(run) <= 0 then return exit.give_up(run, turn) end
		reconcile.pause(run)
	end
end

---@param policy Policy
---@param options cli.Options
---@return integer status
return function(policy, options)
	if policy.upgrade then
		log.warn("the policy key upgrade has no effect with `etcd-bootstrap run`; rolling upgrades need "
			.. "`etcd-bootstrap supervise`")
	end
	for _, key in ipairs { "continuous", "test_restore" } do
		if policy.backup and policy.backup[key] then
			log.warn(("the policy key backup.%s has no effect with `etcd-bootstrap run`; it needs `etcd-bootstrap supervise`")
				:format(key))
		end
	end
	while true do
		local status = attempt(policy, options)
		if status then return status end
	end
end
