-- leave.lua - the `leave` command: removes this node's member from the cluster.
-- SPDX-License-Identifier: MIT
local boot = require "cluster.boot"
local exit = require "cluster.exit"
local leave = require "cluster.leave"
local log = require "core.log"
local reconcile = require "cluster.reconcile"
local takeover = require "supervisor.takeover"

local function log_departure(f)
	local data = f.data_dir.state == "member" and (", but its data remains in " .. f.data_dir.path) or ""
	log.info(("this node has left the cluster%s. Disable the service, or its next start will rejoin the cluster")
		:format(data))
end

---@param policy Policy
---@param options cli.Options
---@return integer status
return function(policy, options)
	local node <close>, lock_error = takeover.begin(policy, "leave")
	if not node then return exit.failed(lock_error) end
	local run <close> = boot.begin(policy, options, node.state,
		{ thorough = true, issues = true, propose = leave.decide })
	local turn, why, code = reconcile.settle(run)
	if not turn then return exit.failed(why, code) end
	if not turn.final or turn.plan.action ~= "standby" then return exit.give_up(run, turn) end
	log_departure(turn.facts)
	local stopped, stop_error = node:stop_supervisor()
	return stopped and exit.OK or exit.failed(stop_error)
end
