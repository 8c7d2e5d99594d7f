-- store_access.lua - tests whether this node can list and write the backup store. The coordinator and the nodes that
-- could replace it run the same test, so the role moves only to a node that is better off.
-- SPDX-License-Identifier: MIT
local crypto = require "core.crypto"
local task = require "core.task"
local tasks = require "util.task"
local worker = require "supervisor.worker"

---@class StoreAccess
---@field failure string?  of the last test
---@field private passed_at number?  when the last test passed, on the monotonic clock
---@field private next_test number
---@field private testing Worker
local store_access = {}
store_access.__index = store_access

local TIMEOUT = 10 -- seconds for each request

---(waits) Returns whether the store can be listed. A message begins with the store's name.
---@param store BackupStore
---@return true?, string?
function store_access.list(store)
	local files, message = tasks.within(TIMEOUT, store.list)
	return files and true, not files and ("%s: %s"):format(store.what, message) or nil
end

---(waits) Lists the store, and writes and deletes a small file.
---@param store BackupStore
---@return true?, string?
function store_access.test(store)
	local name, parts = ".access-test-" .. crypto.hex(crypto.random(8)), { "This file may be deleted.\n" }
	local ok, message = store_access.list(store)
	if not ok then return nil, message end
	ok, message = tasks.within(TIMEOUT, store.put, name, function() return table.remove(parts) end)
	if not ok then return nil, ("%s: %s"):format(store.what, message) end
	tasks.within(TIMEOUT, store.remove, name) -- the credentials may not allow it
	return true
end

---@return StoreAccess
function store_access.new()
	return setmetatable({ next_test = 0, testing = worker.new "test of the backup store" }, store_access)
end

---Starts a test in the background, unless one has ended within the last `interval` seconds. Returns whether it is due.
---@param store BackupStore
---@param interval number
---@return boolean
function store_access:refresh(store, interval)
	if task.now() < self.next_test then return false end
	self.testing:start(function()
		self.next_test = task.now() + interval -- in case a custom store raises an error
		local ok, message = store_access.test(store)
		self.failure, self.passed_at, self.next_test = message, ok and task.now() or nil, task.now() + interval
	end)
	return true
end

---Returns whether a test has passed within the last `seconds`.
---@param seconds number
---@return boolean
function store_access:confirmed(seconds)
	return self.passed_at ~= nil and task.now() - self.passed_at < seconds
end

return store_access
