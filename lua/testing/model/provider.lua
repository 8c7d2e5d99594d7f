-- provider.lua - the simulated provider: an exhaustive instance list that trails the truth by `lag` seconds.
-- SPDX-License-Identifier: MIT
local tables = require "util.tables"

---@class model.Provider
---@field lag number
---@field desired integer
---@field down boolean?
---@field listed table<string, Instance>  by instance ID
---@field pending {at: number, id: string, instance: Instance?}[]  changes that are not visible yet, oldest first

local provider = {}

---Schedules a node's state to appear in the list after the lag. Without a state, the node disappears from it.
---@param world model.World
---@param node model.Node
---@param state string?
function provider.report(world, node, state)
	local instance = state and tables.copy(node.instance)
	if instance then instance.state, instance.since = state, math.floor(world.now) end
	local visible = world.now + world.provider.lag
	table.insert(world.provider.pending, { at = visible, id = node.instance.id, instance = instance })
end

---Makes the oldest pending change visible.
---@param world model.World
function provider.publish(world)
	local change = table.remove(world.provider.pending, 1)
	world.provider.listed[change.id] = change.instance
	world.revision = world.revision + 1
end

---Returns the inventory that a node discovers, or nil and why discovery fails.
---@param world model.World
---@param node model.Node
---@return Inventory?, string?
function provider.discover(world, node)
	local state, instances = world.provider, {}
	if state.down then return nil, "the provider is down" end
	if not state.listed[node.instance.id] then return nil, "this node is not in the instance list" end
	for i, id in ipairs(tables.sorted(state.listed)) do instances[i] = tables.copy(state.listed[id]) end
	return {
		self = node.instance.id, instances = instances, desired = state.desired, complete = true, gone = "dead",
		lag = state.lag, source = "testing", resolved = {}, read = world.now, same_since = world.now,
	}
end

return provider
