-- state_dir.lua - the supervisor's hold on its state directory, and whether that directory is usable.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local log = require "core.log"
local boot = require "cluster.boot"
local states = require "etcd.storage.state"
local takeover = require "supervisor.takeover"

local state_dir = {}

local function report(node, message)
	if message and not node.state_dir_error then
		log.warn("cannot use the state directory, so this node cannot remove failed members: " .. message)
	elseif node.state_dir_error and not message then
		log.info(("the state directory %s is usable again"):format(node.policy.state_dir))
	end
	node.state_dir_error = message
end

local function adopt(node, store, message)
	if not message and not node.presence then
		local lock, lock_error, code = takeover.offer(node.policy.state_dir)
		if code == "conflict" then
			store:close()
			return nil, ("another supervisor (etcd-bootstrap supervise) is already running with the state directory %s; "
				.. "stop it first"):format(node.policy.state_dir)
		end
		if not lock then
			log.warn(("%s. Without that lock, you must stop this service before you run `etcd-bootstrap leave` or "
				.. "`etcd-bootstrap recover`"):format(lock_error))
		end
		node.presence = lock
	end
	node.store, node.unkept = store, message
	report(node, message)
	return true
end

---Locks and reads the directory. If it is unusable, a node with intact data continues with a read-only state.
---@param node Supervisor
---@return true?, string?, Code?
function state_dir.acquire(node)
	local store, message, code = boot.memory_for(node.policy)
	if not store then return nil, message, code end
	return adopt(node, store, message)
end

---Unlocks the directory for another command, and continues with a read-only state.
---@param node Supervisor
function state_dir.release(node)
	node.store:close()
	node.store = assert(states.open(node.policy.state_dir, { readonly = true }))
end

-- A test write costs an fsync, so it is repeated only after a failure or a change to the directory.
local function test_write(node)
	local dir = node.policy.state_dir
	local stat = fs.stat(dir, { follow = true })
	local identity = stat and ("%d %d %d %d"):format(stat.inode, stat.uid, stat.gid, stat.mode) or "missing"
	if not node.once("state_dir", identity) and not node.state_dir_error then return true end
	return fs.rehearse(dir .. "/journal.json", "{}\n", { mode = "0600" })
end

---Saves the state and updates `node.state_dir_error`.
---@param node Supervisor
---@return boolean? reopened  `node.store` was replaced, because the directory has become usable
function state_dir.check(node)
	if node.unkept then
		local store = states.open(node.policy.state_dir)
		return store and (adopt(node, store))
	end
	local ok, message = node.store:save()
	if ok then ok, message = test_write(node) end
	report(node, not ok and message or nil)
end

---@param node Supervisor
function state_dir.close(node)
	node.store:close()
	if node.presence then node.presence:close() end
end

return state_dir
