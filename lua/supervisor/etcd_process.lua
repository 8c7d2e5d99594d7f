-- etcd_process.lua - the supervised etcd: its current process, its command, and why earlier processes exited.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local log = require "core.log"
local task = require "core.task"
local children = require "supervisor.child"
local exit_reasons = require "supervisor.exit_reasons"

---@class EtcdCommand
---@field argv string[]
---@field env table<string, string|false>  false unsets a variable
---@field temporary boolean?  it is not one to return to
---@field fallback EtcdCommand?  started if this command cannot be

---@class EtcdExit
---@field class string  one of exit_reasons.CLASSES
---@field answer "again"|"person"
---@field why string
---@field cause string?  the same without the advice, for a recognised exit
---@field at integer?  Unix time
---@field recovered boolean?  etcd has had quorum since
---@field uptime number?  seconds
---@field streak integer?  how many times in a row etcd has gained quorum and then exited soon

---@class EtcdProcess
---@field child Child?  nil while etcd is down
---@field command EtcdCommand?  of the last start
---@field started number?  on the monotonic clock
---@field ready boolean?  the supervisor is in the state "run"
---@field exits table<string, integer>  unexpected ones, by class
---@field last_exit EtcdExit?
---@field private send fun(event: string, detail: any, from: Child)
local etcd_process = {}
etcd_process.__index = etcd_process

local SHORT_RUN, CRASH_LOOP = 60, 3 -- seconds, and how many such runs in a row are a crash loop
local MARGIN = 10 -- seconds by which etcd must outlast its previous run to end a crash loop

---@param send fun(event: string, detail: any, from: Child)  queues an event for the state machine
---@return EtcdProcess
function etcd_process.new(send)
	return setmetatable({ send = send, exits = {} }, etcd_process)
end

---Forgets the child process and counts its exit.
---@param exit EtcdExit
function etcd_process:record_exit(exit)
	local streak = self.last_exit and self.last_exit.streak or 0
	exit.at, exit.uptime = math.floor(task.time()), task.now() - self.started
	exit.streak = exit.uptime >= SHORT_RUN and 0 or streak + (self.ready and 1 or 0)
	self.child, self.last_exit, self.exits[exit.class] = nil, exit, (self.exits[exit.class] or 0) + 1
end

---Returns whether etcd is healthy, but is likely to exit again.
---@return boolean?
function etcd_process:is_crash_looping()
	local exit = self.last_exit
	return self.ready and exit and exit.streak >= CRASH_LOOP and task.now() - self.started < exit.uptime + MARGIN
end

---Starts etcd. Its exit sends the event "exited".
---@param command EtcdCommand
---@param data_dir string|false  for the advice after an exit
---@return true?, string?
function etcd_process:start(command, data_dir)
	local child, message = children.start(command.argv, command.env)
	if not child and command.fallback then
		log.error(("%s. Falling back to `%s`"):format(message, command.fallback.argv[1]))
		return self:start(command.fallback, data_dir)
	end
	if not child then return nil, message end
	self.child, self.command, self.started = child, command, task.now()
	task.spawn(function()
		local result, tail = children.watch(child)
		self.send("exited", exit_reasons.read(result, tail, self.ready, data_dir), child)
	end)
	return true
end

---Asks the state machine to stop etcd and to start it again. The caller has begun an operation.
---@param hang string?  why etcd counts as hung; it is then killed, because it would not act on SIGTERM
function etcd_process:restart(hang)
	self.send("restart", hang, assert(self.child))
end

---Asks the state machine to stop etcd, and to serve what this node knows of orders.
function etcd_process:stop_for_order()
	self.send("order", nil, self.child)
end

---Returns whether the process has been stopped by a signal, so that it makes no progress whatever its command is.
---@return boolean
function etcd_process:is_suspended()
	local stat = self.child and fs.read(("/proc/%d/stat"):format(self.child.pid))
	return stat ~= nil and stat:find "%) T " ~= nil
end

return etcd_process
