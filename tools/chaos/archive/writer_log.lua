-- A client that writes steadily, and notes by the true clock when each write was sent and acknowledged.
-- SPDX-License-Identifier: MIT
local base64 = require "core.crypto".base64
local task = require "core.task"
local world = require "spec.integration.world"

local writer_log = {}

local PAUSE = 0.1 -- seconds

---@class WriterLog
---@field writes {sent: number, acknowledged: number, revision: integer}[]
---@field private writer Task
local WriterLog = {}
WriterLog.__index = WriterLog

function WriterLog:__close()
	self.writer:cancel()
end

---(waits) Returns once the writes have gone on for this long.
---@param seconds number
function WriterLog:work(seconds)
	local target = task.time() + seconds
	world.wait(function() return self.writes[1] and self.writes[#self.writes].sent >= target end, 30, "writes go on")
end

---Returns the highest revision that was acknowledged by a time.
---@param time number
---@return integer
function WriterLog:acknowledged(time)
	local revision = 0
	for _, write in ipairs(self.writes) do revision = write.acknowledged <= time and write.revision or revision end
	return revision
end

---Returns the first write that was sent after a time.
---@param time number
---@return {sent: number, revision: integer}?
function WriterLog:first_after(time)
	for _, write in ipairs(self.writes) do
		if write.sent > time then return write end
	end
end

---@param root ArchiveSession
---@return WriterLog
function writer_log.start(root)
	local self = setmetatable({ writes = {} }, WriterLog)
	self.writer = task.spawn(function()
		while true do
			local sent = task.time()
			local response = root:call("kv/put", { key = base64 "time", value = base64(tostring(sent)) })
			self.writes[#self.writes + 1] = response and { sent = sent, acknowledged = task.time(),
				revision = math.tointeger(tonumber(response.header.revision)) }
			task.sleep(PAUSE)
		end
	end)
	return self
end

return writer_log
