-- Calls a function that may do I/O, such as a policy's `approve`, without spending real time on its sleeps.
-- SPDX-License-Identifier: MIT
local http_mock = require "testing.http_mock"
local task = require "core.task"

local virtual_time = {}

local now, sleep = task.now, task.sleep
local MIN_SLEEP = 0.01 -- seconds, so that a loop around task.sleep(0) reaches its timeout
local SETTLE = 20 -- rounds of the event loop, in which the tasks that were woken wake others
local POLL = 0.001 -- seconds

local function does_io(before)
	local pending = task.pending()
	return pending.transfers > before.transfers or pending.children > before.children or pending.watches > before.watches
end

local function earliest(sleepers)
	local first = 1
	for i, sleeper in ipairs(sleepers) do
		if sleeper.at < sleepers[first].at then first = i end
	end
	return first
end

---(waits) Returns the virtual seconds that f(...) took, and its results. HTTP requests reach only testing.http.
---@param f function  must not raise an error, and must have a timeout
---@return number, any ...
function virtual_time.call(f, ...)
	local _ <close> = http_mock.isolate()
	local _ <close> = setmetatable({}, { __close = function() task.now, task.sleep = now, sleep end })
	local before, began, elapsed, sleepers, results = task.pending(), now(), 0.0, {}, nil
	function task.now() return began + elapsed end
	function task.sleep(seconds)
		if type(seconds) ~= "number" then return sleep(seconds) end -- raises the usual error
		local event = task.event()
		table.insert(sleepers, { at = elapsed + math.max(MIN_SLEEP, seconds), event = event })
		event:wait()
		return true
	end
	task.spawn(function(...) results = table.pack(f(...)) end, ...)
	local quiet, advanced = 0, began
	while not results do
		local busy, first = does_io(before), earliest(sleepers)
		quiet = busy and 0 or quiet + 1
		-- Real I/O takes no virtual time, unless it outlasts a sleep.
		if sleepers[1] and (quiet > SETTLE or now() - advanced > sleepers[first].at - elapsed) then
			local sleeper = table.remove(sleepers, first)
			elapsed, quiet, advanced = sleeper.at, 0, now()
			sleeper.event:set()
		end
		sleep(busy and POLL or 0)
	end
	return elapsed, table.unpack(results, 1, results.n)
end

return virtual_time
