-- sdk.retry: retries with exponential backoff and jitter.
-- SPDX-License-Identifier: MIT
local backoff = require "util.backoff"
local task = require "util.task"

---@class RetryOptions
---@field deadline number  no attempt starts after this value of task.now()
---@field base number?  longest delay after the first failure; default 0.2 s
---@field cap number?  longest delay; default 10 s
---@field when (fun(code: Code): boolean)?  whether to retry an error; default: always

---@class sdk.retry
local retry = {}

---Returns the seconds to wait after `failures` consecutive failures (1 or more).
---@type fun(failures: integer, options: {base: number, cap: number, jitter: number?}): number
retry.delay = backoff.delay

---(waits) Calls `attempt` until it returns a value or the deadline is near. Returns the results of the last call.
---@type fun(options: RetryOptions, attempt: fun(): any, string?, Code?): any, string?, Code?
retry.call = task.retry

return retry
