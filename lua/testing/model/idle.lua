-- idle.lua - skips the passes of a node that would only repeat its last plan.
--
-- While nothing changes in the world, only the clock moves in a node's facts. If `decide` returns the same plan with
-- an unusable clock, it does not depend on time, and the node sleeps. Otherwise `decide` alone is called as time
-- passes, which is far cheaper than a pass.
-- SPDX-License-Identifier: MIT
local gate = require "core.gate"
local guarded = require "script.guarded"
local system_clock = require "testing.model.system_clock"
local task = require "core.task"

---@class model.Idle  The last pass of a node that had nothing to do.
---@field facts Facts
---@field refused Turn?  the pass, if the safety gate refused its plan
---@field interval integer  seconds between the node's passes
---@field plan string?  what the policy returns for `facts`
---@field copy Facts?  the facts that the policy is given
---@field modifies boolean?  the policy modifies its facts, so each call needs a new copy

local idle = {}

local STRIDE = 10 -- seconds; a plan that holds for less time can be missed, as a supervisor would miss it
local RECHECK = 600 -- seconds after which a policy that reads the clock gets a full pass anyway
local UNUSABLE = {} -- arithmetic, ordering and os.date all raise an error on it

local function equal(a, b)
	if type(a) ~= "table" or type(b) ~= "table" then return a == b end
	for key, value in pairs(a) do
		if not equal(value, b[key]) then return false end
	end
	for key in pairs(b) do
		if a[key] == nil then return false end
	end
	return true
end

-- Returns the policy's plan as one string. A new reason belongs in the history, but a countdown in it does not.
local function decide(world, f)
	local _ <close> = system_clock.follow(world.system_clock, f)
	local ok, plan = task.pure("decide", guarded.CPU_LIMIT, world.policy.decide, f)
	if not ok or type(plan) ~= "table" then return "error" end
	local reason = tostring(plan.reason):gsub("%d+", "")
	return ("%s %s %s %s %s"):format(plan.action, plan.member, plan.learner, plan.own, reason)
end

local function reads_clock(world, state)
	if state.refused or state.plan == "error" then return true end
	local f = state.modifies and guarded.copy(state.facts) or state.copy
	f.now, f.clock, f.turn = UNUSABLE, UNUSABLE, UNUSABLE
	return decide(world, f) ~= state.plan
end

-- Returns whether a pass at this time would end like the last one.
local function repeats(world, state, time)
	local last = state.facts
	local f = state.modifies and guarded.copy(last) or state.copy
	f.now, f.clock, f.turn = math.floor(time), time, last.turn + math.ceil((time - last.clock) / state.interval)
	if f.inventory then f.inventory.read = time end
	local refused = state.refused
	local asked = refused and (refused.action == refused.plan.action and refused.plan or { action = refused.action })
	if asked and select(3, gate.check(f, asked, world.overrides)) ~= refused.refusal.rule then return false end
	return decide(world, f) == state.plan
end

---Returns the time until which a node's passes can be skipped, or nil if it needs a pass now.
---@param world model.World
---@param state model.Idle
---@return number?
function idle.skip_until(world, state)
	if world.now >= state.facts.clock + RECHECK and state.copy then return nil end
	local ahead = world.now + math.max(STRIDE // state.interval - 1, 0) * state.interval
	if not state.copy then
		state.copy = guarded.copy(state.facts)
		state.plan = decide(world, state.copy)
		state.modifies = not equal(state.copy, state.facts)
		if not reads_clock(world, state) then return math.huge end
		ahead = world.now
	end
	if repeats(world, state, ahead) then return ahead + state.interval end
	return ahead > world.now and repeats(world, state, world.now) and world.now + state.interval or nil
end

return idle
