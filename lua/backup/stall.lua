-- Limits how long a backup waits for a store that makes no progress.
-- SPDX-License-Identifier: MIT
local duration = require "util.duration"
local stream = require "util.stream"
local task = require "util.task"

local stall = {}

local POLL = 0.2 -- seconds
local COMMIT_RATE = 10 << 20 -- bytes per second at which a store is expected to flush or assemble a file

---(waits) Returns once the source of an upload has not advanced in time.
---@param source Stream
local function await_stall(source, seconds)
	local fed, since = source.fed, task.now()
	repeat
		task.sleep(POLL)
		if source.fed ~= fed then fed, since = source.fed, task.now() end
	until task.now() - since > seconds + (source.complete and fed / COMMIT_RATE or 0)
end

---Returns a store whose calls fail with "timeout" after `seconds` without progress. Once one has, every later
---call fails at once, so that retries do not multiply the wait.
---@param store BackupStore
---@param seconds number
---@return BackupStore
function stall.limit(store, seconds)
	local message = ("no progress for %s; check the store, or raise --timeout"):format(duration.format(seconds))
	local stalled = false
	local function call(wait, f, ...)
		if stalled then return nil, message, "timeout" end
		local arguments = table.pack(...)
		return task.race(function() return f(table.unpack(arguments, 1, arguments.n)) end, function()
			wait()
			stalled = true
			return nil, message, "timeout"
		end)
	end
	local function sleep() task.sleep(seconds) end
	return setmetatable({
		list = function() return call(sleep, store.list) end,
		remove = function(name) return call(sleep, store.remove, name) end,
		get = function(name)
			local read, problem, code = call(sleep, store.get, name)
			return read and function(least) return call(sleep, read, least) end, problem, code
		end,
		put = function(name, read)
			local source = stream.from(read)
			return call(function() await_stall(source, seconds) end, store.put, name, source:reader())
		end,
	}, { __index = store })
end

return stall
