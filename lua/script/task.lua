-- The library `task` of scripts: util.task, with its options validated.
-- SPDX-License-Identifier: MIT
local check = require "script.check"
local core = require "core.task"
local helpers = require "util.task"
local tables = require "util.tables"

local task = setmetatable(tables.copy(helpers), { __index = core })

local RETRY = {
	deadline = { check.number, needed = true }, base = check.seconds_or_none, cap = check.seconds_or_none,
	when = check.func, random = check.func,
}

---(waits)
---@param options RetryOptions
---@param attempt fun(): any, string?, Code?
---@return any ...
function task.retry(options, attempt)
	return helpers.retry(check.read("task.retry", options, RETRY), attempt)
end

return task
