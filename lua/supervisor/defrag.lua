-- defrag.lua - keep.defrag: defragments the local member when it is due, and clears NOSPACE.
-- SPDX-License-Identifier: MIT
local lazy = require "util.lazy"
local backend = require "etcd.backend"
local defrag = lazy "cluster.defrag"
local gateway = require "etcd.gateway"
local history = require "supervisor.history"
local operations = require "supervisor.operations"

local function defragment(node, f, plan)
	local operation <close> = operations.begin(node, f, "defrag", plan.reason,
		{ member = plan.member, timeout = defrag.TIMEOUT })
	if not operation then return end
	local attempt, message = defrag.apply(node.run, f, plan, node.defrag, operation)
	if not attempt then return operations.waiting(node, "defrag", message) end
	node.defrag.last = attempt
	operation:finish(not attempt.error, message)
end

local function disarm(node, f, plan)
	operations.waiting(node, "defrag", nil)
	local cleared, message = backend.clear_nospace(gateway.via(node.run, f.cluster))
	if cleared == false then return end
	operations.record(node, "disarm", cleared, message or ("cleared alarm NOSPACE: " .. plan.reason))
end

---Runs after each reconcile pass.
---@param node Kept|{defrag: DefragState?}
---@param f Facts
return function(node, f)
	node.defrag = node.defrag or {}
	local plan = node.policy.keep.defrag and node.state == "run" and defrag.decide(node.run, f, node.defrag)
	if not plan then return operations.waiting(node, "defrag", nil) end
	if plan.action == "defrag" then return defragment(node, f, plan) end
	if plan.action == "disarm" then return disarm(node, f, plan) end
	local refusal = plan.action == "refuse" and plan.reason or nil
	if node.once("defrag refused", refusal) then history.event(node, "defrag refused: " .. refusal) end
	operations.waiting(node, "defrag", plan.reason, refusal and "warn" or "info")
end
