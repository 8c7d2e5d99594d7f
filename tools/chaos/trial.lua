-- One run of a seed or sequence: its log, its background tasks and its first violation. A scenario adds its own fields
-- and methods.
-- SPDX-License-Identifier: MIT
local task = require "core.task"
local writer = require "tools.chaos.writer"

local trial = {}

---@class Violation
---@field kind string  which invariant was broken, and how; shrinking preserves it. "error" for any other Lua error
---@field message string

---@class ChaosTrial
---@field fleet ChaosFleet
---@field world table  the fleet's
---@field setup ChaosSetup
---@field seed integer?  nil in a replayed sequence
---@field steps integer?  how many the generator is to produce
---@field played string[]  the steps so far
---@field violation Violation?  the first
---@field notes string[]  lines that are printed with the result
---@field counts table<string, table<string, integer>>  printed with the result, and summed over the seeds
---@field inspect fun(self: ChaosTrial)?  a scenario's continuous checks, which `check` calls
---@field oracle ChaosOracle
---@field writer table?
---@field began number
---@field private cleanups function[]
local Trial = {}

---@param format string
function Trial:log(format, ...)
	io.stderr:write(("%7.2f  %s\n"):format(task.now() - self.began, format:format(...)))
end

---Logs a line, and adds it to the printed result.
---@param format string
function Trial:note(format, ...)
	self:log(format, ...)
	table.insert(self.notes, format:format(...))
end

---@param group string
---@param key string
---@param amount integer?  by default 1
function Trial:count(group, key, amount)
	self.counts[group] = self.counts[group] or {}
	self.counts[group][key] = (self.counts[group][key] or 0) + (amount or 1)
end

---Records a violation, which the next `check` raises.
---@param violation Violation?
function Trial:report(violation)
	self.violation = self.violation or violation
end

---Raises a violation.
---@param kind string
---@param format string
function Trial:fail(kind, format, ...)
	self:report { kind = kind, message = format:format(...) }
	error(self.violation, 0)
end

---Raises the first violation, if there is one.
function Trial:check()
	if self.inspect then self:inspect() end
	if self.violation then error(self.violation, 0) end
end

---(waits) Returns the first true value of `condition`, or after the timeout nil and its last reason. Raises a violation
---as soon as there is one.
---@param condition fun(): any, string?
---@param seconds number
---@param interval number?  seconds between the attempts
---@return any, string?
function Trial:await(condition, seconds, interval)
	local deadline = task.now() + seconds
	while true do
		self:check()
		local value, reason = condition()
		if value then return value end
		if task.now() > deadline then return nil, reason end
		task.sleep(interval or 0.2)
	end
end

local function as_violation(raised)
	if type(raised) == "table" and raised.kind then return raised end
	return { kind = "error", message = debug.traceback(tostring(raised), 2) }
end

---(waits) Calls a function, and reports what it raises.
---@param body function
function Trial:attempt(body, ...)
	local ok, violation = xpcall(body, as_violation, ...)
	if not ok then self:report(violation) end
end

---Registers a function for `close`, which calls the last one first.
---@param cleanup function
function Trial:defer(cleanup)
	table.insert(self.cleanups, cleanup)
end

---Like `attempt`, but in a task that ends with the trial at the latest.
---@param body function
---@return Task
function Trial:background(body, ...)
	local running = task.spawn(self.attempt, self, body, ...)
	self:defer(function() running:cancel() end)
	return running
end

---Starts `self.writer`; see writer.lua.
---@param clients fun(): string[]
---@param pause number?  seconds between the writes of each of its tasks
function Trial:start_writer(clients, pause)
	self.writer = writer.start(clients, self.world.tls, pause)
	self:defer(function() self.writer:stop() end)
end

---(waits) Ends the background tasks, and calls the deferred functions.
function Trial:close()
	while self.cleanups[1] do self:attempt(table.remove(self.cleanups)) end
end

---@param fleet ChaosFleet
---@param setup ChaosSetup
---@param seed integer?
---@param methods table?  of the scenario
---@return ChaosTrial
function trial.new(fleet, setup, seed, methods)
	local self = { fleet = fleet, world = fleet.world, setup = setup, seed = seed, played = {}, notes = {}, counts = {},
		cleanups = {}, began = task.now() }
	return setmetatable(self, { __index = setmetatable(methods or {}, { __index = Trial }) })
end

return trial
