-- cleanup.lua - what is owed to a server when nobody needs it any more, such as the logout from a session: work that
-- goes on when the task that wanted it is cancelled, and things that are kept until the end.  Whoever ends the process,
-- or becomes another program, waits for it a moment.
-- SPDX-License-Identifier: MIT
local core = require "core.task"

local farewell = {}

local PATIENCE = 2 -- seconds
local open = {} -- tasks that have not ended
local kept = {} -- things to close

-- Starts f as a task of its own; unlike waiting, this is allowed where a task is being cancelled.
---@param f fun(): ...: any
---@return Task
function farewell.task(f)
	local task
	task = core.spawn(function()
		local _ <close> = setmetatable({}, { __close = function() open[task] = nil end })
		return f()
	end)
	open[task] = true
	return task
end

-- thing:close() is called at the end, unless it is let go before.
function farewell.keep(thing)
	kept[thing] = true
end

function farewell.let_go(thing)
	kept[thing] = nil
end

-- (waits) Closes what was kept, until all tasks have ended; those that take too long are cancelled.
function farewell.wait()
	for thing in pairs(kept) do
		kept[thing] = nil
		thing:close()
	end
	if not next(open) then return end
	local late = core.spawn(function()
		core.sleep(PATIENCE)
		while next(open) do -- cancelling one may start another
			local task = next(open)
			open[task] = nil
			task:cancel()
		end
	end)
	while next(open) do
		local task = next(open)
		task:join()
		open[task] = nil -- one that was cancelled before it began has not removed itself
	end
	late:cancel()
end

return farewell
