-- Stands in for upstart, which Debian no longer has, by interpreting the jobs in /etc/init. It follows init(5) and
-- init/job_process.c of upstart 1.13, and fails on a stanza or command that it does not know.
--
--	initctl start [--no-wait] JOB | stop JOB | status JOB | reload-configuration | emit runlevel
-- SPDX-License-Identifier: MIT
package.path = "/mnt/source/?.lua;" .. package.path
local fs = require "core.fs"
local proc = require "core.proc"
local readers = require "spec.support.readers"
local task = require "core.task"

local function script(lines)
	local body = {}
	for line in lines do
		if line:find "^%s*end script%s*$" then return table.concat(body, "\n") end
		table.insert(body, line)
	end
	error "a script has no end"
end

local function ignore() end

-- By pattern. A handler gets the job, the following lines and the captures.
local STANZAS = {
	[""] = ignore,
	["#.*"] = ignore,
	["description .+"] = ignore,
	["env .+"] = ignore, -- readers.upstart reads these
	["limit nofile %d+ %d+"] = ignore, -- a container cannot raise its limits
	["stop on runlevel %[!2345%]"] = ignore, -- systemd stops the processes at shutdown
	["start on runlevel %[2345%]"] = function(job) job.at_boot = true end,
	["task"] = function(job) job.task = true end,
	["respawn"] = function(job) job.respawn = true end,
	["respawn limit unlimited"] = function(job) job.limit = math.huge end,
	["respawn limit ([1-9]%d*) (%d+)"] = function(job, _, count, seconds) job.limit, job.interval = tonumber(count), tonumber(seconds) end,
	["normal exit ([%d ]+)"] = function(job, _, list)
		for status in list:gmatch "%d+" do job.normal[tonumber(status)] = true end
	end,
	["exec .+"] = function(job, _, line) job.main = "exec " .. readers.upstart_command("\n" .. line) end,
	["script"] = function(job, lines) job.main = script(lines) end,
	["pre%-start script"] = function(job, lines) job.pre_start = script(lines) end,
	["post%-stop script"] = function(job, lines) job.post_stop = script(lines) end,
}

local function apply_stanza(job, line, lines)
	for pattern, handler in pairs(STANZAS) do
		pattern = "^" .. pattern .. "$"
		if line:find(pattern) then return handler(job, lines, line:match(pattern)) end
	end
	error("unknown upstart stanza: " .. line)
end

local function parse(name)
	local path = ("/etc/init/%s.conf"):format(name)
	local job, lines = { name = name, env = readers.upstart(path), limit = 10, interval = 5, normal = {} }, io.lines(path)
	job.env.UPSTART_JOB = name
	for line in lines do apply_stanza(job, line, lines) end
	return job
end

local function state(name)
	return fs.read("/run/upstart-" .. name) or "stop/waiting"
end

local function set_state(name, text)
	assert(fs.write("/run/upstart-" .. name, text))
end

local function execute(job, phase, command)
	set_state(job.name, "start/" .. phase)
	return assert(proc.spawn { "/bin/sh", "-ec", command, env = job.env }):wait().status
end

-- Runs a job until it stops, and returns whether it succeeded. A respawn repeats the pre-start, whose failure is final.
local function run(job)
	local since, count = -math.huge, 0
	repeat
		if job.pre_start and execute(job, "pre-start", job.pre_start) ~= 0 then return false end
		local status = execute(job, "running", job.main)
		if job.post_stop and execute(job, "post-stop", job.post_stop) ~= 0 then return false end
		if job.normal[status] or status == 0 and (job.task or not job.respawn) then return true end
		if task.now() - since >= job.interval then since, count = task.now(), 0 end
		count = count + 1
	until not job.respawn or count > job.limit
	return false
end

local commands = { ["reload-configuration"] = ignore } -- each start reads the job

-- The background half of `start`. As in upstart, a started job keeps its definition until it stops.
function commands.supervise(name)
	assert(fs.write("/run/upstart-unit-" .. name, assert(fs.read "/proc/self/cgroup"):match "[^/]+%.service"))
	set_state(name, run(parse(name)) and "stop/waiting" or "stop/waiting, failed")
end

function commands.start(...)
	local job = parse(select(-1, ...))
	assert(state(job.name):find "^stop/", "Job is already running: " .. job.name)
	set_state(job.name, "start/starting")
	assert(proc.run { "systemd-run", "--remain-after-exit", "initctl", "supervise", job.name, timeout = 60 }.status == 0)
	if ... == "--no-wait" then return end
	while state(job.name):find "^start/" and (job.task or state(job.name) ~= "start/running") do task.sleep(0.1) end
	assert(not state(job.name):find "failed", "Job failed to start")
end

function commands.stop(name)
	assert(state(name):find "^start/", "Unknown instance: " .. name)
	assert(proc.run { "systemctl", "stop", assert(fs.read("/run/upstart-unit-" .. name)), timeout = 60 }.status == 0)
	set_state(name, "stop/waiting")
end

function commands.status(name)
	print(name .. " " .. state(name):match "[^,]+")
end

-- A spec can log in before this event, which must not start a job that it is installing.
function commands.emit(event)
	assert(event == "runlevel", "unknown event")
	for _, file in ipairs(assert(fs.list "/run/jobs-at-boot")) do
		local name = file:match "^(.+)%.conf$"
		if name and parse(name).at_boot then commands.start("--no-wait", name) end
	end
end

assert(commands[arg[1]], "unknown initctl command")(table.unpack(arg, 2))
