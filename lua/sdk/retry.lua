-- sdk.retry: retries with exponential backoff and jitter.
-- SPDX-License-Identifier: MIT
local backoff = require "util.backoff"
local check = require "script.check"
local task = require "script.task"

local function fraction(value)
	if check.number(value) or value < 0 or value > 1 then return "a number from 0 to 1" end
end

local DELAY = {
	base = { check.seconds_or_none, needed = true }, cap = { check.seconds_or_none, needed = true }, jitter = fraction,
}

---@class RetryOptions
---@field deadline number  no attempt starts after this value of task.now()
---@field base (number|string)?  longest delay after the first failure; default 0.2 s
---@field cap (number|string)?  longest delay; default 10 s
---@field when (fun(code: Code): boolean)?  whether to retry an error; default: always

---@class sdk.retry
local retry = {}

---Returns the seconds to wait after `failures` consecutive failures (1 or more).
---@param failures integer
---@param options {base: number|string, cap: number|string, jitter: number?}  jitter: the random fraction; default 1
---@return number
function retry.delay(failures, options)
	return backoff.delay(failures, check.read("retry.delay", options, DELAY))
end

---(waits) Calls `attempt` until it returns a value or the deadline is near. Returns the results of the last call.
---@type fun(options: RetryOptions, attempt: fun(): any, string?, Code?): any, string?, Code?
retry.call = task.retry

return retry
