-- operations.lua - runs maintenance operations under the cluster-wide lock. A job gets a tracker for each kind of
-- operation, which logs, counts and reports it.
-- SPDX-License-Identifier: MIT
local log = require "core.log"
local task = require "core.task"
local once = require "util.once"
local operation_lock = require "operations.operation_lock"
local plans = require "sdk.plan"

---@class Operations
---@field trackers table<string, Tracker>  by kind
---@field current Operation?
---@field on_result fun(kind: string, result: "done"|"failed", message: string)?  gets what is logged
---@field package acquiring string?
---@field package services Services
local operations = {}
operations.__index = operations

---@class Tracker
---@field kind string
---@field done integer
---@field failed integer
---@field waiting string?  why an operation that is due cannot start
---@field package waits_for string?  the cause code of that reason
---@field package queued string?  the last reason that was no fault
---@field package level_of fun(reason: string, now: number): "warn"|"info"
---@field package verb string?
---@field package failure {message: string, at: number}?  nil after a success
---@field package owner Operations
---@field package remedy Operation?  one that runs without the lock
local Tracker = {}
Tracker.__index = Tracker

---@class Operation  survives changes of the supervisor's state, unless it is held in a <close> variable
---@field detail string
---@field since number  Unix time
---@field tracker Tracker
---@field lock OperationLock  check that it is still held before the disruptive step, if the preparation took long
local Operation = {}
Operation.__index = Operation

local FAILED_FOR = 3600 -- seconds for which a failure that is not repeated is the job's condition

---@param services Services
---@return Operations
function operations.new(services)
	return setmetatable({ services = services, trackers = {} }, operations)
end

---@param kind string  the label in metrics and events
---@param verb string?  completes "waiting to" and "failed to"; nil if the errors name the operation
---@return Tracker
function operations:track(kind, verb)
	self.trackers[kind] = setmetatable({ owner = self, kind = kind, verb = verb, done = 0, failed = 0,
		level_of = once.levels() }, Tracker)
	return self.trackers[kind]
end

---Reports why an operation that is due cannot start; nil clears it. Each new reason is logged once.
---@param reason string?
---@param level "info"|"warn"|nil
---@param cause string?  its code in report/causes.lua
function Tracker:wait(reason, level, cause)
	if reason and reason ~= self.waiting then
		level = level == "warn" and self.level_of(reason, task.now()) or "info"
		log[level](("waiting to %s: %s"):format(self.verb, reason))
	end
	self.waiting, self.waits_for = reason, cause
end

---Like `wait`, for an obstacle that the engine has found. Its checks begin with the pause.
---@param f Facts
---@param reason string?
function Tracker:block(f, reason)
	self:wait(reason, nil, f.paused and "paused" or nil)
end

---Like `wait`, for an operation that only waits for its turn, which is not a problem.
---@param reason string?
---@param cause string?
function Tracker:queue(reason, cause)
	self.queued = reason
	self:wait(reason, nil, cause)
end

---Logs and counts a result. Operations that need no lock call this directly. A repeated failure is only counted.
---@param ok any  whether it succeeded
---@param message string?  nil for a routine success, which is only counted
function Tracker:record(ok, message)
	local result, repeated = ok and "done" or "failed", self.failure and self.failure.message == message
	self[result], self.failure = self[result] + 1, not ok and { message = message, at = task.now() } or nil
	if not message or repeated and not ok then return end
	log[ok and "info" or "warn"]((ok or not self.verb) and message or ("failed to %s: %s"):format(self.verb, message))
	self.owner.services.history:event(("%s %s: %s"):format(self.kind, result, message))
	if self.owner.on_result then self.owner.on_result(self.kind, result, message) end
end

---Forgets the last failure, whose cause is gone.
function Tracker:forget()
	self.failure = nil
end

---Returns this node's running operation if it is of this kind.
---@return Operation?
function Tracker:current()
	local current = self.owner.current
	return self.remedy or current and current.tracker == self and current or nil
end

---Ends the running operation without a result, and clears the reason to wait. For a job that has been switched off.
function Tracker:reset()
	local current = self:current()
	if current then current:cancel() end
	self.waiting = nil
end

local function acquire(owner, f, kind, request)
	if f.paused then return nil, plans.paused(f) end
	if owner.current and not owner.current.lock:held() then
		owner.current:finish(false, "the cluster-wide maintenance lock expired before the operation finished; "
			.. "check the members with `etcd-bootstrap status`")
	end
	local busy = owner.acquiring or owner.current and owner.current.tracker.kind
	if busy then return nil, ("another operation (%s) is running on this node and must finish first"):format(busy) end
	owner.acquiring = kind
	local _ <close> = setmetatable({}, { __close = function() owner.acquiring = nil end })
	return operation_lock.acquire(owner.services.run, f, kind, request)
end

local function start(tracker, lock, detail)
	local history, text = tracker.owner.services.history, ("%s started: %s"):format(tracker.kind, detail)
	if text ~= (history.events[#history.events] or {}).text then history:event(text) end
	return setmetatable({ tracker = tracker, lock = lock, detail = detail, since = task.time() }, Operation)
end

---Starts an operation, unless the node is paused or the lock is unavailable; that becomes the reason to wait.
---@param f Facts
---@param detail string  what is about to happen
---@param request LockRequest?
---@return Operation?
function Tracker:begin(f, detail, request)
	local lock, reason, code = acquire(self.owner, f, self.kind, request or {})
	if code == "conflict" then self:queue(reason) else self:block(f, reason) end
	if not lock then return nil end
	self.owner.current = start(self, lock, detail)
	return self.owner.current
end

---Starts the restart of a member that is out of service anyway. That waits neither for the lock, which may need the
---member for quorum, nor for another operation, which may be waiting for the member. A pause holds it back.
---@param f Facts
---@param detail string
---@param request LockRequest?
---@return Operation?
function Tracker:begin_remedy(f, detail, request)
	self:block(f, f.paused and plans.paused(f) or nil)
	if f.paused then return nil end
	self:reset()
	self.remedy = start(self, operation_lock.none(request or {}), detail)
	return self.remedy
end

---@param advice string  the operator's next step after a failure
---@param lasting string?  a failure that lasts until the operator acts
---@return JobReport
function Tracker:report(advice, lasting)
	local current, failure = self:current(), self.failure
	local failed = lasting or failure and task.now() - failure.at < FAILED_FOR
	return {
		condition = current and "running" or failed and "failed" or self.waiting and "waiting" or "ok",
		detail = current and current.detail or self.waiting, since = current and current.since,
		waits_for = self.waiting and not current and self.waits_for or nil,
		queued = self.waiting and self.waiting == self.queued or nil,
		error = failure and failure.message or lasting, advice = failed and not current and advice or nil,
	}
end

---Releases the lock without recording a result. Does not wait.
---@return boolean  false if the operation had already ended
function Operation:cancel()
	local tracker = self.tracker
	if tracker.remedy == self then
		tracker.remedy = nil
	elseif tracker.owner.current == self then
		tracker.owner.current = nil
	else
		return false
	end
	self.lock:release()
	return true
end
Operation.__close = Operation.cancel

---Releases the lock and records the result. Does not wait.
---@param ok any
---@param message string
function Operation:finish(ok, message)
	if self:cancel() then self.tracker:record(ok, message) end
end

return operations
