-- Gives a `decide` that reads the system's clock the time of its facts, as on a real node.
-- SPDX-License-Identifier: MIT
local seam = require "core.seam"

local system_clock = {}

local RESTORE = setmetatable({}, { __close = function() seam.handle(nil) end })

-- An error must name the script's line and the primitive, as it does without a handler.
local function pass_on(name, ok, ...)
	if ok then return ... end
	error(tostring(...):gsub("to '%?'", ("to '%s'"):format(name)), 3)
end

---Replaces the clock until the result is closed.
---@param clock {read: boolean?}?  notes whether it was read; nil leaves the real clock
---@param f Facts
---@return table?
function system_clock.follow(clock, f)
	if not clock then return nil end
	seam.handle(function(name, primitive, ...)
		if not seam.pure() then return primitive(...) end
		local first, second = ...
		if name == "task.time" or name == "os.time" and not first then
			clock.read = true
			return f.now
		elseif name == "os.date" and not second then
			clock.read = true
			return pass_on(name, pcall(primitive, first, f.now))
		end
		return pass_on(name, pcall(primitive, ...))
	end)
	return RESTORE
end

return system_clock
