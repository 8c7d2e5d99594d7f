-- leave.lua - the `leave` command: removes this node's member from the cluster.
-- SPDX-License-Identifier: MIT
local boot = require "cluster.boot"
local exit = require "cluster.exit"
local leave = require "cluster.leave"
local log = require "core.log"
local reconcile = require "cluster.reconcile"
local states = require "etcd.storage.state"

local function log_departure(f)
	local path = f.data_dir.path
	log.info(("this machine is out of the cluster%s; run would join again: keep etcd's service from starting, or take "
		.. "the machine out of the provider's list"):format(path and f.data_dir.state == "member"
		and (", and its etcd ends by itself; its data stays in %s, where the next run moves it aside"):format(path) or ""))
end

---@param policy Policy
---@param options cli.Options
---@return integer status
return function(policy, options)
	local state <close>, state_error = states.open(policy.state_dir)
	if not state then return exit.failed(state_error) end
	local run <close> = boot.begin(policy, options, state, { thorough = true, propose = leave.decide })
	local turn, why, code = reconcile.settle(run)
	if not turn then return exit.failed(why, code) end
	if not turn.final or turn.plan.action ~= "standby" then return exit.give_up(run, turn) end
	log_departure(turn.facts)
	return exit.OK
end
