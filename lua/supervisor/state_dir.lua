-- state_dir.lua - the supervisor's hold on its state directory, and whether that directory is usable.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local log = require "core.log"
local boot = require "reconcile.boot"
local states = require "etcd.storage.state"
local takeover = require "operations.takeover"

---@class StateDir
---@field store State  replaced when the directory is locked again
---@field error string?  why it could not be locked, or why the last write failed
---@field private policy Policy
---@field private presence Lock?  tells commands that a supervisor is running
---@field private identity string?  of the directory at the last test write
local state_dir = {}
state_dir.__index = state_dir

---@param policy Policy
---@return StateDir  not yet acquired
function state_dir.new(policy)
	return setmetatable({ policy = policy }, state_dir)
end

---@private
function state_dir:set_error(message)
	if message and not self.error then
		log.warn("cannot use the state directory, so this node cannot remove failed members: " .. message)
	elseif self.error and not message then
		log.info(("the state directory %s is usable again"):format(self.policy.state_dir))
	end
	self.error = message
end

---@private
function state_dir:adopt(store, message)
	if not message and not self.presence then
		local lock, lock_error, code = takeover.offer(self.policy.state_dir)
		if code == "conflict" then
			store:close()
			return nil, ("another supervisor (etcd-bootstrap supervise) is already running with the state directory %s; "
				.. "stop it first"):format(self.policy.state_dir)
		end
		if not lock then
			log.warn(("%s. Without that lock, you must stop this service before you run `etcd-bootstrap leave` or "
				.. "`etcd-bootstrap recover`"):format(lock_error))
		end
		self.presence = lock
	end
	self.store = store
	self:set_error(message)
	return true
end

---Locks and reads the directory. If it is unusable, a node with intact data continues with a read-only state.
---@return true?, string?, Code?
function state_dir:acquire()
	local store, message, code = boot.memory_for(self.policy)
	if not store then return nil, message, code end
	return self:adopt(store, message)
end

---Lets go of a directory that is no longer at its path, and acquires the one that is.
---@return true?, string?, Code?
function state_dir:reacquire()
	self:close()
	self.presence = nil
	return self:acquire()
end

---Unlocks the directory for another command, and continues with a read-only state.
function state_dir:release()
	self.store:close()
	self.store = assert(states.open(self.policy.state_dir, { readonly = true }))
end

---A test write costs an fsync, so it is repeated only after a failure or a change to the directory.
---@private
function state_dir:test_write()
	local dir, previous = self.policy.state_dir, self.identity
	local stat = fs.stat(dir, { follow = true })
	self.identity = stat and ("%d %d %d %d"):format(stat.inode, stat.uid, stat.gid, stat.mode) or "missing"
	if self.identity == previous and not self.error then return true end
	return fs.rehearse(dir .. "/journal.json", "{}\n", { mode = "0600" })
end

---Saves the state and updates `error`.
---@return boolean? reopened  `store` was replaced, because the directory has become usable
function state_dir:check()
	if self.store.unusable then
		local store = states.open(self.policy.state_dir, { policy = self.policy })
		return store and (self:adopt(store))
	end
	local ok, message = self.store:save()
	if ok then ok, message = self:test_write() end
	self:set_error(not ok and message or nil)
end

function state_dir:close()
	self.store:close()
	if self.presence then self.presence:close() end
end

return state_dir
