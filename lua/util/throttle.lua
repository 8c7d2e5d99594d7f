-- Limits the retries of throttled requests within a scope, which is one task and all that it spawns. A provider's
-- requests are thus paced without its script taking part, and a backup's at the same time are not.
-- SPDX-License-Identifier: MIT
local task = require "core.task"

local throttle = {}

local SIBLING_WAIT = 1 -- seconds in which a concurrent request may yet earn a retry

---@class throttle.Limits
---@field retries number  of each request. Every request that the API accepts earns one more, for any of them
---@field delay number  least seconds before the first retry; doubles with each

---@class throttle.Scope : throttle.Limits
---@field earned integer
---@field spent integer
---@field refusal string?  the message of the last throttled request
---@field unanswered integer  throttled requests that no retry has followed
---@field resumed number  when the last permitted retry is sent

---@type table<thread, throttle.Scope>
local scopes = setmetatable({}, { __mode = "k" })

---Begins a scope, which lasts as long as the current task.
---@param limits throttle.Limits
---@return throttle.Scope
function throttle.enter(limits)
	local scope = { retries = limits.retries, delay = limits.delay, earned = 0, spent = 0, unanswered = 0, resumed = 0 }
	scopes[coroutine.running()] = scope
	return scope
end

---Returns the function with which to spawn `f` in the current scope.
---@param f any
---@return any
function throttle.inherit(f)
	local scope = scopes[coroutine.running()]
	if not scope or type(f) ~= "function" then return f end
	return function(...)
		scopes[coroutine.running()] = scope
		return f(...)
	end
end

---Notes that an API has accepted a request. Without the retry that this earns, a list that takes more requests than
---the API allows at once could never be read.
function throttle.accepted()
	local scope = scopes[coroutine.running()]
	if scope then scope.earned = scope.earned + 1 end
end

-- (waits) Takes an earned retry. Waits for one as long as other requests make progress.
local function spend(scope, deadline)
	local progress
	while scope.spent == scope.earned do
		if progress == scope.earned or task.now() + SIBLING_WAIT >= deadline then return false end
		progress = scope.earned
		task.sleep(math.max(0, math.min(scope.resumed, deadline) - task.now()) + SIBLING_WAIT)
	end
	scope.spent = scope.spent + 1
	return true
end

---(waits) Notes a throttled request. Returns the seconds until its retry, or nil if there is to be none.
---@param request {count: integer, message: any, delay: number, deadline: number}  count: of its attempts so far;
---delay: what it would wait outside a scope
---@return number?
function throttle.refused(request)
	local scope = scopes[coroutine.running()]
	if not scope then return request.delay end
	local due = task.now() + math.max(request.delay, scope.delay * 2 ^ (request.count - 1))
	scope.refusal, scope.unanswered = tostring(request.message), scope.unanswered + 1
	if due >= request.deadline or request.count > scope.retries and not spend(scope, request.deadline) then return nil end
	scope.unanswered, scope.resumed = scope.unanswered - 1, math.max(scope.resumed, due)
	return math.max(0, due - task.now())
end

return throttle
