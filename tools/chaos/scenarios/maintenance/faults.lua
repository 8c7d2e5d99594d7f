-- The faults of the maintenance scenario. Each lasts until the trial heals it.
-- SPDX-License-Identifier: MIT
local fleet = require "tools.chaos.fleet"

---@class MaintenanceFault
---@field inject fun(trial: MaintenanceTrial, node: MaintenanceNode, variant: integer): string  returns what it did
---@field moments string[]?  the only ones at which it is injected

local PEER_PORT = { 2380 }

local function cut_link(trial, _, variant)
	local leader = trial:leader()
	local followers = trial.fleet:select(function(node) return node ~= leader end)
	local ports = variant % 2 == 0 and PEER_PORT or nil
	for i = 2, #followers do
		for j = 1, i - 1 do trial.fleet:partition(followers[i], { to = followers[j], ports = ports }) end
	end
	return ("the followers of %s cannot reach each other%s"):format(leader.name, ports and "'s peer port" or "")
end

local function isolate(trial, node, variant)
	trial.fleet:partition(node, { reject = variant % 3 == 0 })
	return node.name .. " is cut off"
end

local function cut_peer_port(trial, node, variant)
	trial.fleet:partition(node, { ports = PEER_PORT, reject = variant % 3 == 0 })
	return node.name .. " loses its peer port"
end

local function pause(trial, node)
	trial.fleet:pause(node)
	return node.name .. " is paused"
end

-- The supervisor lets a defragmentation finish, however long it takes.
local function hang(trial, node)
	local pid = not node.restarting and fleet.etcd(node)
	if not pid or trial.setup.operation.name == "defragmentation" then return pause(trial, node) end
	trial:hang(node)
	return node.name .. "'s etcd hangs"
end

local function power_off(trial, node)
	trial:power_off(node)
	return node.name .. " is down"
end

local function lose_store(trial, node, variant)
	local state, everywhere = variant % 2 == 0 and "hung" or "down", variant % 4 == 1
	node = trial:coordinator() or node
	trial.fleet:set_store(everywhere and trial.fleet.nodes or node, state)
	return ("the store is %s on %s"):format(state, everywhere and "every node" or node.name)
end

---@type MaintenanceFault[]
return {
	{ inject = cut_link, moments = { "before", "before", "first" } }, { inject = isolate }, { inject = cut_peer_port },
	{ inject = hang }, { inject = pause }, { inject = power_off }, { inject = lose_store },
}
