-- duration.lua - converts durations such as "500ms", "1h30m" and "7d" to seconds.
-- SPDX-License-Identifier: MIT
local duration = {}

local MILLISECONDS = { ms = 1, s = 1e3, m = 60e3, h = 3600e3, d = 86400e3 }

---Parses one or more decimal numbers, each followed by ms, s, m, h or d. Whole seconds come back as an integer.
---@param text string
---@return number? seconds  nil if the text is not a duration
function duration.parse(text)
	local total, position = 0.0, 1
	repeat
		local digits, unit, after = text:match("^([%d.]+)(%l*)()", position)
		local amount = tonumber(digits or "")
		if not amount or not MILLISECONDS[unit] then return nil end
		total, position = total + amount * MILLISECONDS[unit], after
	until position > #text
	if total == math.huge then return nil end
	local seconds = tonumber(("%.9f"):format(total / 1e3)) -- rounded, so that "1.1h" is exactly 3960
	return math.tointeger(seconds) or seconds
end

---Returns a duration string as seconds and any other value unchanged, for the caller to validate.
---@param value any
---@return any
function duration.seconds(value)
	return type(value) == "string" and duration.parse(value) or value
end

return duration
