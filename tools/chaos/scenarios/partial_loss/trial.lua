-- The cluster of the scenario partial_loss, its writes, and its operator.
-- SPDX-License-Identifier: MIT
local cluster = require "spec.integration.cluster"
local crypto = require "core.crypto"
local fleet = require "tools.chaos.fleet"
local lists = require "tools.chaos.lists"
local operator = require "tools.chaos.operator"

---@class PartialLossTrial: ChaosTrial
---@field setup PartialLossSetup
---@field names string  of all nodes
---@field written integer  how many keys were acknowledged
---@field majority_lost boolean  most members lack at least a part of their data
local trial = {}

local ADVICE_TIMEOUT = 150 -- seconds

---(waits) Writes a few new keys through a.
function trial:write()
	for _ = 1, math.random(5, 20) do
		self.world:must_put("a", "key" .. self.written + 1, "v")
		self.written = self.written + 1
	end
end

---(waits) Raises a violation if a node serves without an acknowledged key. Returns whether it serves.
---@param node ChaosNode
---@return boolean
function trial:serves(node)
	local response = cluster.call(self.world:client(node.name), "/v3/kv/range",
		{ key = crypto.base64 "key", range_end = crypto.base64 "kez", count_only = true }, nil, 1)
	local count = response and tonumber(response.count or 0)
	if count and count < self.written then
		self:fail("lost", "%s serves %d of %d acknowledged keys", node.name, count, self.written)
	end
	return count ~= nil
end

---(waits) Runs a command, which must succeed.
---@param node ChaosNode
---@param ... string
function trial:succeed(node, ...)
	local run = self.fleet:spawn(node, ...)
	assert(run:exit() == 0, run:log())
end

---(waits) Runs `finish` after every start of etcd, as the units for `run` do. Never returns.
function trial:finish_starts()
	self:await(function()
		for _, node in ipairs(self.fleet:select(fleet.etcd)) do
			node.finish = node.finish or self.fleet:spawn(node, "finish")
		end
	end, math.huge)
end

-- Every service has been started already.
local acts = {}

function acts.repair(self, step)
	local node, arguments = step.targets[1], operator.arguments(step.line)
	if not lists.contains(arguments, "--yes") then table.insert(arguments, "--yes") end
	if step.stops or self.fleet.command == "run" then self.fleet:power_off(node) end
	local run = self.fleet:spawn(node, table.unpack(arguments))
	local status = run:exit()
	self:log("%s$ %s: %s%s", node.name, table.concat(arguments, " "), run:stdout(), run:log())
	self.fleet:start(node)
	return status == 0, status ~= 0 and run:log() or nil
end

acts.recover = acts.repair

local function holds(self, step)
	return step.kind == "repair" or self.majority_lost
end

---(waits) Follows the advice of `diagnose` until all nodes are one cluster with every acknowledged key.
function trial:follow_advice()
	local nodes = self.fleet.nodes
	local hands = { trial = self, acts = acts, holds = holds, nodes = function() return nodes end }
	if not self:await(function()
		local serving = self.fleet:select(function(node) return self:serves(node) end)
		if #serving == #nodes and self.fleet:is_converged(nodes) then return true end
		operator.step(hands)
	end, ADVICE_TIMEOUT, 1) then
		self:fail("5 (no way out)", "the advice does not lead to a healthy cluster%s", operator.last_advice(hands))
	end
end

return trial
