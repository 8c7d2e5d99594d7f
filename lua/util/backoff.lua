-- Exponential backoff with jitter, and the retry loop.
-- SPDX-License-Identifier: MIT
local task = require "core.task"
local throttle = require "util.throttle"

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

---(waits) Calls `attempt` until its first result is nil or false. A number there is the delay before the next call,
---which is not made if it would start after the deadline. Returns the other results of the last call.
---If those are nil, a message and "throttled", util.throttle may postpone or refuse the next call.
---@param deadline number  a value of task.now()
---@param attempt fun(count: integer): ...: any
---@return any ...
function backoff.retry(deadline, attempt)
	for count = 1, math.maxinteger do
		local results = table.pack(attempt(count))
		local delay = results[1]
		if delay and results[4] == "throttled" then
			delay = throttle.refused { count = count, message = results[3], delay = delay, deadline = deadline }
		end
		if not delay or task.now() + delay >= deadline then return table.unpack(results, 2, results.n) end
		task.sleep(delay)
	end
end

return backoff
