-- shrink.lua - reduces a failing scenario until no fault can be removed from it.
-- SPDX-License-Identifier: MIT
local guarded = require "script.guarded"
local scenario = require "testing.scenario"
local simulated = require "testing.cluster"

local SHORT_WAIT = 1800 -- seconds
local SETTLED = 60 -- seconds after which a cluster has bootstrapped

-- Most policies that fail at all fail after one of these, which removing faults alone might not arrive at.
local SINGLE_FAULTS = { { "wipe", "a" }, { "terminate", "a" }, { "stop", "a" } }

-- Faults that do similar damage, but take fewer events to repair.
local SIMPLER = { leaving = "terminate", terminate = "wipe" }

local function without(given, first, second)
	local copy = guarded.copy(given)
	if second then table.remove(copy.faults, second) end
	table.remove(copy.faults, first)
	if first == 1 and copy.faults[1] then copy.faults[1].after = given.faults[1].after end
	return copy
end

-- Returns simpler versions of a scenario, the most promising first.
local function candidates(given)
	local list, faults = {}, given.faults
	local function variant(edit)
		table.insert(list, guarded.copy(given))
		edit(list[#list])
	end
	for i = #faults, 1, -1 do table.insert(list, without(given, i)) end
	for i = 1, #faults do
		for j = i + 1, #faults do table.insert(list, without(given, i, j)) end
	end
	if given.lag > 0 then variant(function(copy) copy.lag = 0 end) end
	if given.now ~= simulated.START then variant(function(copy) copy.now = simulated.START end) end
	for i, fault in ipairs(faults) do
		local delay = i == 1 and SETTLED or 0
		if fault.after ~= delay then variant(function(copy) copy.faults[i].after = delay end) end
		if fault[3] then
			variant(function(copy) copy.faults[i][3] = nil end)
		elseif SIMPLER[fault[1]] then
			variant(function(copy) copy.faults[i][1] = SIMPLER[fault[1]] end)
		end
	end
	return list
end

local function shrink(setup, failed)
	local best = failed
	local function improve(list)
		for _, candidate in ipairs(list) do
			local outcome = scenario.play(setup, candidate)
			if outcome.result == failed.result and #outcome.events <= #best.events then
				best = outcome
				return true
			end
		end
	end
	local simplest = { { now = simulated.START, lag = 0, faults = {} } }
	for _, fault in ipairs(SINGLE_FAULTS) do
		table.insert(simplest, { now = simulated.START, lag = 0, faults = { { fault[1], fault[2], after = SETTLED } } })
	end
	improve(simplest)
	repeat until not improve(candidates(best.scenario))
	return best
end

---Returns the outcome of the shortest scenario found that fails in the same way.
---@param setup scenario.Setup
---@param failed scenario.Outcome
---@return scenario.Outcome
return function(setup, failed)
	if failed.cluster.world.timed_out then return failed end -- every attempt would take that long again
	-- Waiting out a stuck cluster takes most of the time, and what is stuck for a short while usually stays so.
	local impatient = setmetatable({ within = math.min(setup.within, SHORT_WAIT) }, { __index = setup })
	local confirmed = scenario.play(setup, shrink(impatient, failed).scenario)
	return confirmed.result == failed.result and confirmed or shrink(setup, failed)
end
