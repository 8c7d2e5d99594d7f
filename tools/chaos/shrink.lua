-- Shortens a failing sequence by replaying it without some of its steps. Pure.
-- SPDX-License-Identifier: MIT
local shrink = {}

local function without(steps, first, count)
	local rest = table.move(steps, 1, first - 1, 1, {})
	return table.move(steps, first + count, #steps, first, rest)
end

---Removes ever smaller runs of steps while the failure remains, and returns the shortest failing list found.
---@param steps string[]
---@param replay fun(steps: string[]): string[]?  returns the steps that were played if they fail in the same way
---@param budget integer  the most replays
---@return string[]
function shrink.steps(steps, replay, budget)
	local count = math.max(1, #steps // 3)
	while count >= 1 do
		local first = 1
		while first <= #steps and budget > 0 do
			local failed = replay(without(steps, first, count))
			budget = budget - 1
			if failed then steps = failed else first = first + count end
		end
		count = count // 2
	end
	return steps
end

return shrink
