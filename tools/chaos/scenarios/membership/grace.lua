-- The acts, as in faults.lua, that could shorten or prolong a grace period. Each needs a healthy cluster.
-- SPDX-License-Identifier: MIT
local generator = require "tools.chaos.scenarios.membership.generator"
local lists = require "tools.chaos.lists"
local operator = require "tools.chaos.scenarios.membership.operator"
local task = require "core.task"
local world = require "spec.integration.world"

local grace = {}

local PERIOD = generator.LAG -- evict_gone_after
local TIMEOUT, TIMER_INTERVAL = 45, 1 -- seconds

local function neighbour(trial, node)
	return trial.slots[node.slot % #trial.slots + 1]
end

local function is_evicted(trial, node)
	local response = trial.call("cluster/member/list", {})
	return response and not lists.any(response.members, function(member) return member.name == node.name end)
end

---(waits) A timer runs `evict` with a list that lacks a running node. More than a grace period later, it reboots.
---@param trial MembershipTrial
---@param node MembershipNode
---@return true
function grace.unlisted_reboot(trial, node)
	local observer = neighbour(trial, node)
	local others = lists.filter(trial:instances(), function(instance) return instance.id ~= node.name end)
	observer.stale = true
	world.write(observer.list, trial:encode(others, { complete = true, lag = 0 }))
	operator.evict_once(trial, observer)
	local due = task.now() + PERIOD + 1
	repeat
		task.sleep(TIMER_INTERVAL)
		operator.evict_once(trial, observer)
	until task.now() > due
	trial:while_off(node, 0, function() operator.evict_once(trial, observer) end)
	return true
end

---(waits) Replaces a node. The provider's time of its termination is in the future for the node that must evict it.
---@param trial MembershipTrial
---@param node MembershipNode
---@param act {hours: integer, timer: boolean?}  a timer on a voter evicts it, before the successor boots
---@return true
function grace.slow_clock(trial, node, act)
	node.since = os.time()
	trial:replace(node, { listed = true, off = math.huge })
	local observer = act.timer and neighbour(trial, node) or trial.slots[node.slot]
	trial.fleet:set_clock(observer, ("-%dh"):format(act.hours))
	observer.off_until = 0
	local evicted = trial:await(function()
		if act.timer then operator.evict_once(trial, observer) end
		return is_evicted(trial, node)
	end, TIMEOUT, TIMER_INTERVAL)
	if not evicted then
		trial:fail("stuck", "%s, whose clock is %d h behind, has not evicted %s", observer.name, act.hours, node.name)
	end
	trial.fleet:set_clock(observer, nil)
	return true
end

return grace
