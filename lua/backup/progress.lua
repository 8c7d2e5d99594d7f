-- Reports the progress of a transfer: a bar on a terminal, otherwise an occasional log line.
-- SPDX-License-Identifier: MIT
local format_size = require "report.members".size
local log = require "core.log"
local task = require "core.task"

local progress = {}

local BAR_INTERVAL, LOG_INTERVAL = 0.1, 5 -- seconds
local WIDTH = 24
local CLEAR_LINE = "\r\27[K"

local terminal ---@type file*?

---Draws bars on this file from now on. The supervisor never does, because etcd writes to the same terminal.
---@param file file*?
function progress.draw_on(file)
	terminal = file
end

local function report(label, done, total)
	total = math.max(done, total, 1)
	local text = ("%d%% (%s of %s)"):format(done * 100 // total, format_size(done), format_size(total))
	if not terminal then return log.info(("%s: %s"):format(label, text)) end
	local filled = done * WIDTH // total
	terminal:write(("%s%s [%s%s] %s"):format(CLEAR_LINE, label, ("#"):rep(filled), ("-"):rep(WIDTH - filled), text))
end

---Reports how much of a stream's source has been read. Closing the result erases the bar.
---@param label string
---@param total integer  expected bytes
---@param tracked Stream
---@return table
function progress.track(label, total, tracked)
	local due = terminal and 0 or task.now() + LOG_INTERVAL
	function tracked.observe(done)
		if task.now() < due then return end
		due = task.now() + (terminal and BAR_INTERVAL or LOG_INTERVAL)
		report(label, done, total)
	end
	return setmetatable({}, { __close = function()
		if terminal then terminal:write(CLEAR_LINE) end
	end })
end

return progress
