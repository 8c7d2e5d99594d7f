-- Tests of lifecycle hooks, each with a world whose nodes are the instances of a simulated Auto Scaling group.
-- SPDX-License-Identifier: MIT
local autoscaling = require "spec.integration.autoscaling"
local json = require "core.json"
local private_network = require "spec.integration.private_network"
local tables = require "util.tables"
local world = require "spec.integration.world"

local hooked_group = {
	VOTER = { name = "voter", transition = "autoscaling:EC2_INSTANCE_LAUNCHING", heartbeat_timeout = 7200 },
	LEAVE = { name = "leave", transition = "autoscaling:EC2_INSTANCE_TERMINATING", heartbeat_timeout = 7200 },
	-- A role without the optional permissions.
	ROLE = { "ec2:DescribeInstances", "autoscaling:DescribeAutoScalingGroups", "autoscaling:DescribeAutoScalingInstances",
		"autoscaling:CompleteLifecycleAction", "autoscaling:RecordLifecycleActionHeartbeat", "autoscaling:DescribeLifecycleHooks" },
}

local QUICK = { launch_delay = 1, boot = 1, pending = 1, proceed = 1, terminating = 1, shutdown = 1, rollout_start = 1,
	initial_health_check = 1, listing_lag = 0 }

local WITHOUT_LAG = [[(function(provider) return function(ask)
	local list, message, code = provider(ask)
	if list then list.lag = 0 end
	return list, message, code
end end)(%s)]]

---(waits) Returns the simulator's state of an instance.
function hooked_group.instance(group, id)
	return tables.find(group:state(0).instances, "id", id)
end

---Waits until an instance is in this lifecycle state.
function hooked_group.await_state(group, id, lifecycle)
	world.await_same(lifecycle, function() return hooked_group.instance(group, id).lifecycle end)
end

---@param names string  separated by spaces
function hooked_group.await_in_service(group, names)
	for name in names:gmatch "%S+" do hooked_group.await_state(group, name, "InService") end
end

---Waits for two more heartbeats of an instance's hook.
function hooked_group.await_heartbeats(group, id)
	local before = hooked_group.instance(group, id).heartbeats
	world.wait(function() return hooked_group.instance(group, id).heartbeats > before + 1 end, 20, "the hook is extended")
end

---Waits until the group has launched that many further instances, and returns their names.
function hooked_group.await_launches(w, group, count)
	local new = world.wait(function()
		local found = {}
		for _, one in ipairs(group:state(0).instances) do found[#found + 1] = one.powered and not w.machines[one.id] and one or nil end
		return found[count] and found
	end, 20, "the group launches an instance")
	for i, one in ipairs(new) do
		local address = w.network and w.network:host() or one.address
		assert(address == one.address, "the simulator and the network disagree on an address")
		new[i] = w:machine(one.id, { address = address, env = group:environment(one, w.root) }).name
	end
	return table.concat(new, " ")
end

---@class HookedGroupConfig
---@field size integer
---@field hooks table[]
---@field role string[]?  the allowed actions; ROLE by default
---@field pending number?  simulated seconds from a launch until its hook opens
---@field provider string?  as Lua source; `aws.asg()` by default
---@field partitions boolean?  give each node a network namespace, so that `w.network` can cut it off

---Defines a test, which gets a new group and the names of its instances.
---@param title string
---@param config HookedGroupConfig
---@param test fun(w: table, group: table, names: string)
function hooked_group.it(title, config, test)
	world.it(title, function(w)
		local _ <close> = config.partitions and private_network.attach(w)
		local group = autoscaling.start(w.network and private_network.BRIDGE or w.net .. ".250", w.root)
		local _ <close> = setmetatable({}, { __close = function() group:stop() end })
		local timing = { pending = config.pending }
		for name, seconds in pairs(QUICK) do timing[name] = timing[name] or seconds end
		group:create { size = config.size, hooks = json.list(config.hooks), allowed_actions = config.role or hooked_group.ROLE,
			speed = 10, address_prefix = (w.network and w.network.range or w.net) .. ".", timing = timing }
		w.policy.discover = WITHOUT_LAG:format(config.provider or "aws.asg()")
		test(w, group, hooked_group.await_launches(w, group, config.size))
	end)
end

return hooked_group
