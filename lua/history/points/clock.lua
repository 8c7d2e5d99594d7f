-- Checks the times in the WAL archive against the order of its entries. Pure.
--
-- A time is the claim of whichever node was the coordinator. One in the future is disproved by this node's clock, and
-- so is a leap forward after which the clock returns. If two others contradict each other, the earlier entry's is
-- used, which can only make a restore end sooner.
-- SPDX-License-Identifier: MIT
local clock = {}

clock.TOLERANCE = 2 -- seconds by which times may be out of order; those in file names are rounded

local SKEW = 300 -- seconds by which this node's clock may be behind
local RETURN = 4 -- a clock has returned if it takes back all but this part of a leap

---@param time number
---@param now number
---@return boolean
function clock.is_future(time, now)
	return time > now + SKEW
end

-- Returns the position of the first accepted time that the clock has returned from. What it dated meanwhile must fit
-- between the times before and after.
local function leap_before(fitted, accepted, floor, time)
	local position = #accepted
	while position > 1 and fitted[accepted[position - 1]] > time + clock.TOLERANCE do position = position - 1 end
	local before, first = fitted[accepted[position - 1]] or floor, fitted[accepted[position]]
	local fits = first and fitted[accepted[#accepted]] - first <= time - before + clock.TOLERANCE
	return fits and (time - before) * RETURN <= first - before and position or nil
end

---Returns by when each entry was committed, or false if its time does not fit.
---@param times number[]  in the order of the Raft log
---@param floor number  the time of what precedes them
---@param now number
---@return (number|false)[] fitted, number? uncertain  times from here on may be wrong, because a clock went back
function clock.fit(times, floor, now)
	local fitted, accepted, uncertain = {}, {}, nil
	for i, time in ipairs(times) do
		local went_back = time < (fitted[accepted[#accepted]] or floor) - clock.TOLERANCE
		local leap = went_back and leap_before(fitted, accepted, floor, time)
		while leap and accepted[leap] do fitted[table.remove(accepted)] = false end
		if went_back then uncertain = math.min(uncertain or time, time) end
		local fits = not clock.is_future(time, now) and (leap or not went_back)
		fitted[i] = fits and math.max(time, fitted[accepted[#accepted]] or floor) or false
		accepted[#accepted + 1] = fits and i or nil
	end
	return fitted, uncertain
end

---@class ClockStep  A step back. The clock may have been ahead until then.
---@field to number  the time to which it went back
---@field length number  in seconds, at least
---@field ahead_since number  the times after this one may be too late

---Returns the steps back. A leap forward looks like a pause between writes, so it may lie in the first pause that is
---as long as the step. Without such a pause, only the times that the clock went through again are in doubt.
---@param times number[]  in the order of the Raft log
---@param first integer  a step to this position or an earlier one does not count
---@return ClockStep[]
function clock.steps_back(times, first)
	local steps = {}
	for i = first + 1, #times do
		local length, pause = times[i - 1] - times[i] - clock.TOLERANCE, 2
		if length > 0 then
			while pause < i and times[pause] - times[pause - 1] < length do pause = pause + 1 end
			local since = pause < i and math.min(times[pause - 1], times[i]) or times[i]
			table.insert(steps, { to = times[i], length = length, ahead_since = since })
		end
	end
	return steps
end

---Returns whether the clock may have been ahead at the last of these times. They can disprove what looked like a pause.
---@param step ClockStep
---@param times number[]  in the order of the Raft log
---@return boolean
function clock.may_be_ahead(step, times)
	local previous = step.ahead_since
	for _, time in ipairs(times) do
		if time > step.to or time - previous >= step.length then return true end
		previous = math.max(previous, time)
	end
	return false
end

return clock
