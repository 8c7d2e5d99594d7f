-- sdk.subprocess: runs programs, and Lua functions that may block, in child processes.
-- SPDX-License-Identifier: MIT
local fork = require "util.fork"
local primitive = require "util.primitive"
local proc = require "core.proc"

---@class SubprocessCommand
---@field [integer] string|function  the program and its arguments (no shell is involved), or one Lua function
---@field env table<string, string|false>?  added to the environment; false removes a variable
---@field limit integer?  most bytes of output to capture
---@field timeout (number|string)?  for run: time until the process group is killed
---@field stdout string?  for spawn: "inherit" (default), "null", "pipe" or a path
---@field stderr string?  like stdout

---@class SubprocessResult
---@field status integer?  exit status
---@field signal integer?  the signal that killed the process
---@field stdout string
---@field stderr string

---@class sdk.subprocess
local subprocess = {}

---(waits) Runs a program and captures its output. A non-zero exit status is a result, not an error.
---@type fun(command: SubprocessCommand): SubprocessResult?, string?, Code?
subprocess.run = primitive.wrap(proc, "run", primitive.timeouts)

---Starts a program without waiting for it.
---@type fun(command: SubprocessCommand): Child?, string?, Code?
subprocess.spawn = primitive.wrap(proc, "spawn")

---(waits) Calls f(...) in a child process with a 10 s timeout, so that a hung network mount cannot block this one.
---@param path string  the file or directory that f accesses, for messages
---@param f function  must not wait; returns up to three strings, numbers or booleans
---@param ... any
---@return any result, any message, any code
function subprocess.call(path, f, ...)
	return fork.call(path, f, ...)
end

---Returns the ID of the user that this process and its children run as.
---@type fun(): integer
subprocess.uid = proc.uid

return subprocess
