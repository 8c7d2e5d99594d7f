-- Pipes a stream through an external command, for `backup.encrypt` and `backup.decrypt`.
-- SPDX-License-Identifier: MIT
local pipe = require "core.pipe"
local proc = require "core.proc"
local stream = require "backup.stream"
local task = require "util.task"

local filter = {}

local STALL_TIMEOUT = 300 -- seconds in which the command neither reads nor writes
local STDERR_LIMIT = 1000 -- bytes

local function feed(job, read)
	local _ <close> = setmetatable({}, { __close = function() job.input:shutdown() end })
	local function write(bytes)
		local offset, message, code = 0, nil, nil
		while offset and offset < #bytes do
			local ready
			ready, message, code = job.input:wait "write"
			if not ready then return nil, message, code end
			offset, message, code = job.input:write(bytes, offset)
			job.active = true
		end
		return offset, message, code
	end
	-- task.race turns an error raised by a user's store into a result.
	job.fed, job.failure, job.code = task.race(function() return stream.drain(read, write) end)
end

local function await(job, f, ...)
	while true do
		job.active = false
		local result, message, code = task.within(STALL_TIMEOUT, f, ...)
		if code ~= "timeout" then return result, message, code end
		if not job.active then
			return nil, ("%s made no progress for %d s and was killed; the command must read standard input and write "
				.. "standard output without prompting"):format(job.name, STALL_TIMEOUT), code
		end
	end
end

-- The output counts as complete only if the command read all of its input and succeeded.
local function finish(job)
	local result, message, code = await(job, job.child.wait, job.child)
	if job.failure then return nil, job.failure, job.code end
	if not result then return nil, message, code end
	if result.status ~= 0 then
		local stderr = result.stderr:gsub("%c+", " "):gsub(" $", "")
		return nil, ("%s %s %d%s"):format(job.name, result.status and "exited with status" or "was killed by signal",
			result.status or result.signal, stderr ~= "" and ": " .. stderr or ""), "spawn"
	end
	if not job.fed or job.input:read() then
		return nil, ("%s exited without reading all its input; the command must read the whole snapshot from standard input")
			:format(job.name), "spawn"
	end
	if not job.produced then
		return nil, ("%s wrote nothing to its standard output; the command must write its result there, not to a file")
			:format(job.name), "spawn"
	end
	return nil
end

local function read_output(job)
	while true do
		local bytes, message, code = job.output:read()
		if message then return nil, message, code end
		if not bytes then return finish(job) end
		if bytes ~= "" then
			job.produced = true
			return bytes
		end
		local ready
		ready, message, code = await(job, job.output.wait, job.output, "read")
		if not ready then return nil, message, code end
	end
end

---(waits) Calls `consume` with a reader of the command's output, and returns its results. The command is killed if it
---is still running afterwards. Its arguments may be secret, so messages name only the program.
---@param key string  the policy key, for messages
---@param argv string[]
---@param read Parts  the command's input
---@param consume StreamConsumer
---@return any, string?, Code?
function filter.run(key, argv, read, consume)
	local input <close>, stdin = pipe.open()
	if not input then return nil, stdin, "io" end
	local output <close>, stdout = pipe.open()
	if not output then return nil, stdout, "io" end
	local child <close>, message = proc.spawn {
		stdin = stdin, stdout = stdout, stderr = "pipe", limit = STDERR_LIMIT, table.unpack(argv),
	}
	if not child then return nil, ("%s: %s"):format(key, message), "spawn" end
	output:shutdown()
	local job = { name = ("%s: %s"):format(key, argv[1]), input = input, output = output, child = child }
	local feeder = task.spawn(function() feed(job, read) end)
	local _ <close> = setmetatable({}, { __close = function() feeder:cancel() end })
	return consume(function() return read_output(job) end)
end

return filter
