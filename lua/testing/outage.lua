-- Finds the loss of a quorum that `steady` would keep: the policy holds back nodes with intact data, and with them a
-- majority of the voters would be running and connected.
-- SPDX-License-Identifier: MIT
local clusters = require "facts.clusters"
local etcd = require "testing.model.etcd"
local guarded = require "script.guarded"
local modules = require "config.modules"
local policies = require "config.load"
local system_clock = require "testing.model.system_clock"

local outage = { GRACE = 120 } -- seconds, so that a policy may stagger its starts

---Returns whether the policy keeps a node with intact data from starting, although `steady` would start it.
---@param policy Policy
---@param f Facts
---@return boolean?  nil if the policy fails, which holds nothing back
function outage.holds_back(policy, f)
	if f.data_dir.state ~= "member" then return false end
	local _ <close> = system_clock.follow({}, f)
	local plan = policies.decide(policy, f)
	return plan and plan.action ~= "start"
		and (guarded.pure("steady", modules.require "policies.steady".decide, f) or {}).action == "start"
end

-- Returns the names of the nodes that are held back, if they are all that quorum lacks.
local function missing_voters(world, is_held)
	if not world.cluster or world.cluster.leader then return nil end
	local voters, sides = clusters.voters(world.cluster), {}
	for _, member in ipairs(voters) do
		local node = etcd.node_of(world, member.id)
		if node and (node.etcd or node.process and node.process.idle and is_held[node.process.idle.facts]) then
			local side = sides[node.side] or { voters = 0 }
			side[#side + 1], side.voters, sides[node.side] = not node.etcd and node.name or nil, side.voters + 1, side
		end
	end
	for _, side in pairs(sides) do
		table.sort(side)
		if side[1] and side.voters >= clusters.majority(#voters) then return table.concat(side, ", ") end
	end
end

---Returns a function to call whenever time has passed. Once an outage has lasted for the grace period, that function
---returns the nodes that are held back and when the grace period ended.
---@param world model.World
---@return fun(): string?, number?
function outage.watch(world)
	local names, since
	local is_held = setmetatable({}, { __mode = "k", __index = function(known, f)
		known[f] = outage.holds_back(world.policy, f) or false
		return known[f]
	end })
	return function()
		if since and world.now > since + outage.GRACE then return names, since + outage.GRACE end
		names = missing_voters(world, is_held)
		since = names and (since or world.now)
	end
end

return outage
