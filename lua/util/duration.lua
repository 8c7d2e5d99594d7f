-- duration.lua - converts durations such as "500ms", "1h30m" and "7d" to seconds and back.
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

---Formats an age, rounded down: "45s", "3h20m". A negative one, from clock skew, is "0s".
---@param seconds integer
---@return string
function duration.format(seconds)
	if seconds >= 86400 then return ("%dd%dh"):format(seconds // 86400, seconds % 86400 // 3600) end
	if seconds >= 3600 then return ("%dh%dm"):format(seconds // 3600, seconds % 3600 // 60) end
	return seconds >= 60 and seconds // 60 .. "m" or math.max(0, seconds) .. "s"
end

---Formats a measured time: "0.41 ms", "35 ms", "1.2 s".
---@param seconds number
---@return string
function duration.measured(seconds)
	if seconds >= 0.9995 then return ("%.1f s"):format(seconds) end
	return (seconds < 0.000995 and "%.2f ms" or seconds < 0.00995 and "%.1f ms" or "%.0f ms"):format(seconds * 1e3)
end

return duration
