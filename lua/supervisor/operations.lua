-- operations.lua - runs maintenance operations under the cluster-wide lock, and reports them in the log, the recent
-- events, the metrics and the status page.
-- SPDX-License-Identifier: MIT
local log = require "core.log"
local task = require "core.task"
local history = require "supervisor.history"
local operation_lock = require "cluster.operation_lock"

---@class Operations  a supervisor's record of its operations, by kind
---@field current Operation?
---@field acquiring OperationKind?
---@field waiting table<string, string>  why an operation that is due cannot start
---@field done table<string, integer>
---@field failed table<string, integer>

---@class Operation  survives changes of the supervisor's state, unless it is held in a <close> variable
---@field kind OperationKind
---@field detail string
---@field since number  Unix time
---@field package node Kept
---@field package lock OperationLock
local Operation = {}
Operation.__index = Operation

local operations = {}

local VERBS = {
	defrag = "defragment etcd", upgrade = "upgrade etcd", resize = "resize the cluster", restart = "restart etcd",
	certificate = "renew the certificate",
}

---The kinds whose metrics start at 0.
operations.KINDS = { "defrag", "disarm", "upgrade", "resize", "restart", "certificate" }

---@param node Kept|{operations: Operations?}
---@return Operations
function operations.of(node)
	node.operations = node.operations or { waiting = {}, done = {}, failed = {} }
	return node.operations
end

---Reports why an operation that is due cannot start; nil clears it. Each new reason is logged once.
---@param node Kept
---@param kind string
---@param reason string?
---@param level "info"|"warn"|nil
function operations.waiting(node, kind, reason, level)
	local waiting = operations.of(node).waiting
	if reason and reason ~= waiting[kind] then
		log[level or "info"](("waiting to %s: %s"):format(VERBS[kind] or kind, reason))
	end
	waiting[kind] = reason
end

---Logs and counts a result. Operations that need no lock call this directly. A repeated failure is only counted.
---@param node Kept
---@param kind string
---@param ok any  whether it succeeded
---@param message string
function operations.record(node, kind, ok, message)
	local counts = operations.of(node)[ok and "done" or "failed"]
	counts[kind] = (counts[kind] or 0) + 1
	if not node.once("operation " .. kind, not ok and message or nil) and not ok then return end
	local complete = ok or kind == "disarm" -- its errors name the operation
	log[ok and "info" or "warn"](complete and message or ("failed to %s: %s"):format(VERBS[kind] or kind, message))
	history.event(node, ("%s %s: %s"):format(kind, ok and "done" or "failed", message))
end

---Returns whether the lock is still held. Check it before the disruptive step if the preparation took long.
---@return boolean
function Operation:held()
	return self.lock:held()
end

---See OperationLock:may_start.
---@return boolean
function Operation:may_start()
	return self.lock:may_start()
end

---Releases the lock without recording a result. Does not wait.
---@return boolean  false if the operation had already ended
function Operation:cancel()
	local state = operations.of(self.node)
	if state.current ~= self then return false end
	state.current = nil
	self.lock:release()
	return true
end
Operation.__close = Operation.cancel

---Releases the lock and records the result. Does not wait.
---@param ok any
---@param message string
function Operation:finish(ok, message)
	if self:cancel() then operations.record(self.node, self.kind, ok, message) end
end

---Returns this node's running operation if it is of this kind.
---@param node Kept
---@param kind OperationKind
---@return Operation?
function operations.current(node, kind)
	local current = operations.of(node).current
	return current and current.kind == kind and current or nil
end

local function acquire(node, f, kind, request)
	local state = operations.of(node)
	if f.paused then return nil, "this node is paused; run etcd-bootstrap resume" end
	if state.current and not state.current:held() then
		state.current:finish(false, "the cluster-wide maintenance lock expired before the operation finished; "
			.. "check the members with `etcd-bootstrap status`")
	end
	local busy = state.acquiring or state.current and state.current.kind
	if busy then return nil, ("another operation (%s) is running on this node and must finish first"):format(busy) end
	state.acquiring = kind
	local _ <close> = setmetatable({}, { __close = function() state.acquiring = nil end })
	return operation_lock.acquire(node.run, f, kind, request)
end

---Starts an operation, unless the node is paused or the lock is unavailable; that is reported as operations.waiting.
---@param node Kept
---@param f Facts
---@param kind OperationKind
---@param detail string  what is about to happen
---@param request LockRequest?
---@return Operation?, string?
function operations.begin(node, f, kind, detail, request)
	local lock, reason = acquire(node, f, kind, request or {})
	operations.waiting(node, kind, reason)
	if not lock then return nil, reason end
	local operation = { node = node, lock = lock, kind = kind, detail = detail, since = task.time() }
	operations.of(node).current = setmetatable(operation, Operation)
	local text, last = ("%s started: %s"):format(kind, detail), node.events[#node.events]
	if not last or last.text ~= text then history.event(node, text) end
	return operation
end

return operations
