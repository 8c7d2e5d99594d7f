-- leave.lua - the `leave` command: removes this node's member from the cluster.
-- SPDX-License-Identifier: MIT
local disruption = require "operations.disruption"
local exit = require "reconcile.exit"
local leave = require "reconcile.leave"
local log = require "core.log"
local plans = require "sdk.plan"
local precondition = require "facts.precondition"
local reconcile = require "reconcile.reconcile"
local runs = require "reconcile.runs"
local surplus_hook = require "cli.surplus_hook"
local takeover = require "operations.takeover"

local function log_departure(f)
	local data = f.data_dir.state == "member" and (", but its data remains in " .. f.data_dir.path) or ""
	log.info(("this node has left the cluster%s. Disable the service, or its next start will rejoin the cluster")
		:format(data))
end

-- A leader stays while the other members depend on it. If only the transfer fails, it leaves anyway.
local function propose(run, f)
	local plan, id = leave.decide(f), f.me.running and f.me.running.member_id
	local leads = plan.action == "leave" and precondition.leads(f, id)
	if not leads or not precondition.next_leader(f, id) then return plan end
	local obstacle, failed = disruption.step_down(run, f, id, "before leaving the cluster")
	return failed and plan or plans.wait(obstacle or "the leadership has moved; checking the cluster again")
end

---@param policy Policy
---@param options cli.Options
---@return integer status
return function(policy, options)
	if options.if_surplus then return surplus_hook.run(policy, options) end
	local node <close>, lock_error = takeover.begin(policy, "leave")
	if not node then return exit.failed(lock_error) end
	local run <close> = runs.command(policy, options, { state = node.state })
	function run.propose(f) return propose(run, f) end
	local turn, why, code = reconcile.settle(run)
	if not turn then return exit.failed(why, code) end
	if not turn.final or turn.plan.action ~= "standby" then return exit.give_up(run, turn) end
	log_departure(turn.facts)
	local stopped, stop_error = node:stop_supervisor()
	return stopped and exit.OK or exit.failed(stop_error)
end
