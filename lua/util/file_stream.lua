-- Streams a file through a pipe to or from one child process, so that a hung mount only causes a timeout.
-- SPDX-License-Identifier: MIT
local fork = require "util.fork"
local pipe = require "core.pipe"
local privilege = require "core.privilege"
local proc = require "core.proc"
local stream = require "util.stream"
local task = require "util.task"

local file_stream = {}

local TIMEOUT = 10 -- seconds without progress
local MAX_FLUSH_TIMEOUT = 300 -- seconds
local KILL_TIMEOUT = 1 -- seconds; on a hung mount, a killed process does not end
local MIB = 1 << 20

local function stop(job)
	local _ <close> = job.pipe
	local _ <close> = job.child
end

local Job = { __close = stop, __gc = stop }

---@return table?, string?, Code?
local function start(path, direction, copy, argument)
	local channel, name = pipe.open()
	if not channel then return nil, name, "io" end
	local command = { stdout = "null", stderr = "pipe", function()
		local ok, message, code = copy(path, argument)
		return ok and "" or error(code .. "\t" .. message, 0)
	end }
	command[direction] = name
	local child, message, code = proc.spawn(command)
	if not child then return nil, message, code end
	local job = setmetatable({ path = path, pipe = channel, child = child }, Job)
	return job
end

local function await(job, seconds, f)
	local ok, message, code = task.within(seconds, f, job)
	if code ~= "timeout" then return ok, message, code end
	return nil, ("%s is unresponsive; check the mount and its server"):format(job.path:match "(.+)/" or job.path), code
end

local function exited(job)
	local result, message, code = job.child:wait()
	if not result then return nil, message, code end
	if result.status == 0 then return true end
	code, message = result.stderr:match "^(%l+)\t(.*)"
	return nil, message or ("the child process accessing %s failed: %s"):format(job.path,
		result.signal and "killed by signal " .. result.signal or result.stderr), code or "io"
end

local function readable(job)
	return job.pipe:wait "read"
end

-- This process holds both ends of the pipe, so a failed child causes no EPIPE.
local function writable(job)
	return task.race(function() return job.pipe:wait "write" end, function() return exited(job) end)
end

---(waits) Creates a file with mode 0600 from a reader, and flushes it. A failure may leave a partial file.
---@param path string
---@param read Parts
---@param options {cache: boolean?}?  cache: leave the file in the page cache, because it is about to be read
---@return true?, string?, Code?
function file_stream.write(path, read, options)
	local job <close>, message, code = start(path, "stdin", pipe.from_stdin, options and options.cache)
	if not job then return nil, message, code end
	local source <close> = stream.from(read)
	local ok
	ok, message, code = source:send(job.pipe, function() return await(job, TIMEOUT, writable) end)
	if not ok then
		job.child:kill "KILL"
		task.within(KILL_TIMEOUT, exited, job) -- or it could create the file after the caller has removed it
		return nil, message, code
	end
	job.pipe:shutdown()
	return await(job, math.min(TIMEOUT + source.sent / MIB, MAX_FLUSH_TIMEOUT), exited)
end

local function receive(job, pipeline)
	local count, message, code = pipeline:feed(job.pipe)
	if not count and not message then return nil, select(2, await(job, TIMEOUT, exited)) end
	if count ~= 0 then return count, message, code end
	local ready
	ready, message, code = await(job, TIMEOUT, readable)
	return ready and 0, message, code
end

-- The bytes are the second result because a recording stores the first.
local function read_head(path)
	local file <close>, message, code = privilege.open(path)
	if not file then return nil, "cannot read " .. message, code end
	local bytes
	bytes, message = file:read(MIB)
	if message then return nil, ("cannot read %s: %s"):format(path, message), "io" end
	return true, bytes
end

---Returns a reader of a file. The first part, up to 1 MiB, leaves no process running. If the reader is abandoned later,
---its process ends when it is garbage collected.
---@param path string
---@return Parts
function file_stream.reader(path)
	local head, job
	local function feed(pipeline)
		if not head then
			local ok, bytes, code = fork.call(path, read_head, path)
			if not ok then return nil, bytes, code end
			head = #(bytes or "")
			return pipeline:feed(bytes or "")
		end
		if head < MIB then return nil end
		if not job then
			local message, code
			job, message, code = start(path, "stdout", pipe.to_stdout, MIB)
			if not job then return nil, message, code end
			job.pipe:shutdown()
		end
		return receive(job, pipeline)
	end
	return stream.new(feed, function() return job and stop(job) end):reader()
end

return file_stream
