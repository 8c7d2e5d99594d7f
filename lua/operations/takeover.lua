-- takeover.lua - lets a command such as `leave` take the node over from a running supervisor.
--
-- The supervisor suspends its work and releases the state directory, so the command runs exactly as it would alone.
-- They communicate through files in that directory, whose permissions are the access control:
--
--	supervisor.lock  held by the supervisor for as long as it runs
--	takeover.lock    held by the command; the supervisor resumes when it is released, even by SIGKILL
--	takeover.json    the command's request; the supervisor removes it once it has complied
--	restart.json     the progress of `restart`, which does not suspend the supervisor
--	reload.json      likewise for `reload`
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local json = require "core.json"
local log = require "core.log"
local task = require "core.task"
local state_file = require "util.state_file"
local states = require "etcd.storage.state"

local takeover = {}

local SUPERVISOR_LOCK, COMMAND_LOCK, REQUEST = "/supervisor.lock", "/takeover.lock", "/takeover.json"
local REPLIES = { restart = "/restart.json", reload = "/reload.json" }
local ACTIONS = { suspend = true, ["stop-etcd"] = true, exit = true, restart = true, reload = true }
local RESPONSE_TIMEOUT = 15 -- seconds, in addition to keep.stop_timeout
local POLL_INTERVAL = 0.05

---@class TakeoverRequest
---@field command string  the command's name, for the log
---@field action "suspend"|"stop-etcd"|"exit"|"restart"|"reload"

---@alias TakeoverReply "waiting"|"done"|"failed"|"rejected"  rejected: `reload` found the policy invalid

---@class Takeover
---@field state State  the locked state directory
---@field supervised boolean  whether a supervisor was running
---@field package dir string  the path of the state directory
---@field package stop_timeout number?
---@field package command string
---@field package lock Lock?
local Takeover = {}
Takeover.__index = Takeover

local function send(self, action)
	return fs.write(self.dir .. REQUEST, json.encode { command = self.command, action = action },
		{ mode = "0600", inherit = true })
end

-- Sends a request, and waits until the supervisor has complied or exited.
local function request(self, action)
	if not self.supervised then return true end
	local dir, timeout = self.dir, self.stop_timeout + RESPONSE_TIMEOUT
	local ok, message, code = send(self, action)
	if not ok then return nil, message, code end
	local deadline = task.now() + timeout
	while fs.stat(dir .. REQUEST) and fs.locked(dir .. SUPERVISOR_LOCK) do
		if task.now() > deadline then
			return nil, ("the supervisor (etcd-bootstrap supervise) did not respond within %g s when asked to %s; check "
				.. "its log on this node"):format(timeout, (action:gsub("%-", " "))), "timeout"
		end
		task.sleep(POLL_INTERVAL)
	end
	return true
end

---Has the supervisor stop its etcd until the takeover ends. Does nothing without a supervisor.
---@return true?, string?, Code?
function Takeover:stop_etcd()
	return request(self, "stop-etcd")
end

---Has the supervisor stop its etcd and exit with status 0. Does nothing without a supervisor.
---@return true?, string?, Code?
function Takeover:stop_supervisor()
	return request(self, "exit")
end

---Returns the node to the supervisor, which rereads the state directory and starts etcd if it is not running.
function Takeover:close()
	if self.state then self.state:close() end
	if not self.lock then return end
	fs.remove(self.dir .. REQUEST)
	for _, reply in pairs(REPLIES) do fs.remove(self.dir .. reply) end
	self.lock:close()
	self.lock = nil
end

Takeover.__close = Takeover.close

local function lock_out_others(self)
	local lock, message, code = fs.lock(self.dir .. COMMAND_LOCK)
	if code == "conflict" then
		message = "another `etcd-bootstrap leave`, `recover`, `repair` or `restart` is already running on this node, or a "
			.. "`restore` or `reload`; wait for it to finish"
	end
	self.lock = lock
	return lock and true, message, code
end

local function suspend_supervisor(self)
	local ok, message, code = lock_out_others(self)
	if not ok then return nil, message, code end
	log.info(("suspending the supervisor on this node while `etcd-bootstrap %s` runs"):format(self.command))
	return request(self, "suspend")
end

---Asks the supervisor to restart etcd in its turn, or to reload the policy. Closing the result withdraws the request,
---unless it has begun.
---@param dir string  the state directory
---@param command "restart"|"reload"
---@return Takeover?, string?, Code?  "missing" if no supervisor is running
function takeover.request(dir, command)
	local running, message, code = fs.locked(dir .. SUPERVISOR_LOCK)
	if code == "denied" then return nil, message .. "; run this command as root or as the service's user", code end
	if not running then return nil, "this command needs a running supervisor (etcd-bootstrap supervise)", "missing" end
	local self = setmetatable({ dir = dir, command = command, supervised = true }, Takeover)
	local ok
	ok, message, code = lock_out_others(self)
	if ok then ok, message, code = fs.remove(dir .. REPLIES[command]) end
	if ok then ok, message, code = send(self, command) end
	if not ok then self:close() end
	return ok and self, message, code
end

---Returns the supervisor's last reply to the request, if any.
---@return TakeoverReply?, string
function Takeover:reply()
	local reply = not fs.stat(self.dir .. REQUEST) and json.decode(fs.read(self.dir .. REPLIES[self.command]) or "")
	if type(reply) ~= "table" then
		return nil, "the supervisor has not accepted the request; check its log, and that it runs this etcd-bootstrap version"
	end
	return reply.state, tostring(reply.message)
end

---Tells a command how its request stands.
---@param dir string
---@param command "restart"|"reload"
---@param state TakeoverReply
---@param message string
function takeover.reply(dir, command, state, message)
	local path, text = dir .. REPLIES[command], json.encode { state = state, message = log.escape(message) }
	if fs.read(path) ~= text then fs.write(path, text, { mode = "0600", inherit = true }) end
end

---Returns whether the supervisor must suspend its work for a request.
---@param pending TakeoverRequest
---@return boolean
function takeover.suspends(pending)
	return not REPLIES[pending.action]
end

---Locks the state directory for a command, first suspending the supervisor if one is running. etcd keeps running.
---@param policy Policy
---@param command string
---@return Takeover? takeover  to be closed
---@return string?, Code?
function takeover.begin(policy, command)
	local supervised = takeover.offered(policy.state_dir)
	local self = setmetatable({ dir = policy.state_dir, command = command, supervised = supervised,
		stop_timeout = supervised and policy.keep.stop_timeout or nil }, Takeover)
	local _ <close> = setmetatable({}, { __close = function()
		if not self.state then self:close() end
	end })
	if supervised then
		local ok, message, code = suspend_supervisor(self)
		if not ok then return nil, message, code end
	end
	local state, message, code = states.open(policy.state_dir, { policy = policy })
	if not state then return nil, message, code end
	self.state = state
	return self
end

---Announces a supervisor, for as long as the returned lock is held.
---@param dir string  the state directory
---@return Lock?, string?, Code?
function takeover.offer(dir)
	-- Created here so that it belongs to the service user, even if root runs the command.
	local _ <close> = fs.lock(dir .. COMMAND_LOCK)
	return fs.lock(dir .. SUPERVISOR_LOCK)
end

---Returns whether a supervisor is running.
---@param dir string
---@return boolean
function takeover.offered(dir)
	return fs.locked(dir .. SUPERVISOR_LOCK) == true
end

---Returns whether a command holds the node, or is waiting for it.
---@param dir string
---@return boolean
function takeover.active(dir)
	return fs.locked(dir .. COMMAND_LOCK) == true
end

---Returns the pending request, if any. One left behind by a killed command is removed.
---@param dir string
---@return TakeoverRequest?, string? message
function takeover.pending(dir)
	local decoded, message, problem = state_file.read(dir .. REQUEST)
	if problem and problem ~= "damaged" and problem ~= "unsupported" then return nil end
	if not takeover.active(dir) then return takeover.acknowledge(dir) end
	if problem == "unsupported" then return nil, message end
	if decoded and ACTIONS[decoded.action] and type(decoded.command) == "string" then return decoded end
	return nil, ("ignoring an invalid request from `etcd-bootstrap leave` or `recover` in %s; run the "
		.. "command with the same etcd-bootstrap version as this service"):format(dir .. REQUEST)
end

---Tells the command that its request has been carried out.
---@param dir string
function takeover.acknowledge(dir)
	fs.remove(dir .. REQUEST)
end

return takeover
