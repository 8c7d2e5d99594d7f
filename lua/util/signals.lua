-- Lets scripts observe HUP, INT and TERM without taking them away from the running command.
-- SPDX-License-Identifier: MIT
local task = require "core.task"

local signals = {}

---@type {arrived: table, number: integer?, name: string?}?
local upcoming

---Returns the function with which the command waits for the next signal.
---@return fun(): integer, string
function signals.receiver()
	upcoming = { arrived = task.event() }
	return function()
		local signal = upcoming
		signal.number, signal.name = task.signal()
		upcoming = { arrived = task.event() }
		signal.arrived:set()
		return signal.number, signal.name
	end
end

---(waits) Returns the number and name of the next signal. The command still handles it.
---@return integer number, string name
function signals.observe()
	local signal = upcoming
	if not signal then return task.signal() end
	signal.arrived:wait()
	return signal.number, signal.name
end

return signals
