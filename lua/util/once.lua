-- once.lua - says a thing once: a text is news only when it differs from what was last said about the same matter.
-- SPDX-License-Identifier: MIT
local private = require "util.private"

local once = {}

-- A memory of what was said.  The function that is returned takes a key, which names the matter, and the text, and
-- returns whether the text is to be said now.  A text of nil means that there is nothing to say any more: the same
-- text is news again after it.
---@return fun(key: string, text: any): boolean
function once.new()
	local said = {}
	return function(key, text)
		local news = text ~= nil and text ~= said[key]
		said[key] = text
		return news
	end
end

local memory_of = private(function() return { is_news = once.new() } end)

---Returns whether to log a warning about a lasting condition. Unlike `run.once`, all runs of one loaded policy share
---the memory, because a supervisor begins a new run whenever etcd starts or exits.
---@param run Run
---@param key string
---@param text any  nil once the condition has ended
---@return boolean
function once.per_policy(run, key, text)
	return memory_of(run.configured or run.policy).is_news(key, text)
end

once.RELAPSE = 600 -- seconds within which a fault that returns counts as the same

---Returns a function that gives the log level for an occurrence of a fault: "warn", or "info" for a relapse.
---@return fun(key: string, now: number): "warn"|"info"
function once.levels()
	local last_seen = {}
	return function(key, now)
		for other, time in pairs(last_seen) do
			if now > time + once.RELAPSE then last_seen[other] = nil end
		end
		local relapse = last_seen[key]
		last_seen[key] = now
		return relapse and "info" or "warn"
	end
end

return once
