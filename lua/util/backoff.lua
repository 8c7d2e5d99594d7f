-- Exponential backoff with jitter.
-- SPDX-License-Identifier: MIT
local backoff = {}

---@class Backoff
---@field base number  longest delay after the first failure, in seconds; doubles with each further failure
---@field cap number  longest delay, in seconds
---@field jitter number?  fraction of the delay that is random, from 0 to 1; default 1
---@field random (fun(): number)?  default math.random

---Returns the seconds to wait before the next attempt.
---@param failures integer  consecutive failures so far, 1 or more
---@param options Backoff
---@return number
function backoff.delay(failures, options)
	local longest = math.min(options.cap, options.base * 2 ^ math.min(failures - 1, 62))
	local jitter = options.jitter or 1
	return longest * (1 - jitter + jitter * (options.random or math.random)())
end

return backoff
