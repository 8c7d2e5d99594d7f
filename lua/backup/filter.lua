-- Pipes a stream through an external command, for `backup.encrypt` and `backup.decrypt`.
-- SPDX-License-Identifier: MIT
local pipe = require "core.pipe"
local proc = require "core.proc"
local stream = require "util.stream"
local task = require "util.task"

local filter = {}

local STALL_TIMEOUT = 300 -- seconds in which the command neither reads nor writes
local STDERR_LIMIT = 1000 -- bytes

local function send(job)
	local _ <close> = setmetatable({}, { __close = function() job.input:shutdown() end })
	local function wait()
		job.active = true
		return job.input:wait "write"
	end
	-- task.race turns an error raised by a user's store into a result.
	job.fed, job.failure, job.code = task.race(function() return job.source:send(job.input, wait) end)
end

local function await(job, f, ...)
	while true do
		local supplied = job.source.fed
		job.active = false
		local result, message, code = task.within(STALL_TIMEOUT, f, ...)
		if code ~= "timeout" then return result, message, code end
		if not job.active and job.source.fed == supplied then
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
			result.status or result.signal, stderr ~= "" and ": " .. stderr or ""), job.fault
	end
	if not job.fed or job.input:unread() ~= 0 then
		return nil, ("%s exited without reading all its input; the command must read the whole snapshot from standard input")
			:format(job.name), job.fault
	end
	if not job.produced then
		return nil, ("%s wrote nothing to its standard output; the command must write its result there, not to a file")
			:format(job.name), job.fault
	end
	return nil
end

local function receive(job, pipeline)
	local count, message, code = pipeline:feed(job.output)
	if message then return nil, message, code end
	if not count then return finish(job) end
	if count > 0 then
		job.produced = true
		return count
	end
	local ready
	ready, message, code = await(job, job.output.wait, job.output, "read")
	return ready and 0, message, code
end

local function stop(job)
	if job.sender then job.sender:cancel() end
	local _ <close> = job.source
	local _ <close> = job.input
	local _ <close> = job.output
	local _ <close> = job.child
end

---@return true?, string?, Code?
local function start(job, key, argv)
	local stdin, stdout, message
	job.input, stdin = pipe.open()
	if not job.input then return nil, stdin, "io" end
	job.output, stdout = pipe.open()
	if not job.output then return nil, stdout, "io" end
	job.child, message = proc.spawn {
		stdin = stdin, stdout = stdout, stderr = "pipe", limit = STDERR_LIMIT, table.unpack(argv),
	}
	if not job.child then return nil, ("%s: %s"):format(key, message), job.fault end
	job.output:shutdown()
	job.sender = task.spawn(send, job)
	return true
end

---Starts a command, and returns its output. Closing that kills the command and closes `input`, as does a failure to
---start. The arguments may be secret, so messages name only the program.
---@param key string  the policy key, for messages
---@param argv string[]
---@param input Stream
---@param fault Code?  for a command that fails, rather than hangs; default "spawn"
---@return Stream?, string?, Code?
function filter.open(key, argv, input, fault)
	local job = { name = ("%s: %s"):format(key, argv[1]), source = input, fault = fault or "spawn" }
	local ok, message, code = start(job, key, argv)
	if not ok then
		stop(job)
		return nil, message, code
	end
	local output = stream.new(function(pipeline) return receive(job, pipeline) end, function() stop(job) end)
	return output
end

return filter
