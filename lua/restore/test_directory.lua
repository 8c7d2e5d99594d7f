-- The private directories in which a restore test, and `restore --prefix`, keep their copies of the database.
--
-- Invariant: each has one user at a time, it is gone afterwards, and the work ends before it fills the disk.
-- SPDX-License-Identifier: MIT
local format_size = require "report.members".size
local fs = require "core.fs"
local installer = require "etcd.storage.installer"
local ownership = require "etcd.storage.ownership"
local task = require "util.task"

local test_directory = {}

-- The users, by their directory in the state directory.
local USERS = { ["restore-test"] = "restore test", ["restore-prefix"] = "`restore --prefix`" }
local PRIVATE = { mode = "0700", inherit = true }
local COPIES = 3 -- the snapshot, the scratch etcd's copy, and room for that to grow
local SCRATCH_WAL = 128 << 20 -- bytes; etcd preallocates two segments
local RESERVE = 512 << 20 -- bytes that are left to etcd, which may use the same disk
local POLL = 0.1 -- seconds

---Fails unless the disk has room to test a database.
---@param dir string
---@param size integer  of the database, in bytes
---@param written integer?  bytes that the test already occupies
---@return true?, string?, Code?
function test_directory.check_space(dir, size, written)
	local free, message, code = fs.available(dir)
	if not free then return nil, message, code end
	local needed = COPIES * size + SCRATCH_WAL + RESERVE
	free = free + (written or 0)
	if free >= needed then return true end
	return nil, ("the test needs %s of free space in %s, but there are %s; free some, or move the policy key `state_dir` "
		.. "to a larger disk"):format(format_size(needed), dir, format_size(free)), "io"
end

-- Neither a compressed snapshot nor the archive tells in advance how much it will write.
local function await_low_space(dir, user)
	repeat task.sleep(POLL) until (fs.available(dir) or RESERVE) < RESERVE
	return nil, ("the %s was stopped because less than %s were free in %s"):format(user, format_size(RESERVE), dir), "io"
end

---Deletes what a killed process has left.
---@param state_dir string
function test_directory.sweep(state_dir)
	for name in pairs(USERS) do
		local dir = state_dir .. "/" .. name
		local lock <close> = fs.stat(dir) and fs.lock(dir .. ".lock")
		if lock then installer.remove_tree(dir) end
	end
end

---(waits) Returns the results of test(dir). The code is "conflict" if the directory is in use.
---@generic T
---@param policy Policy
---@param test fun(dir: string): T?, string?
---@param name "restore-prefix"?  the default is "restore-test"
---@return T?, string?, Code?
function test_directory.use(policy, test, name)
	local dir, user = policy.state_dir .. "/" .. (name or "restore-test"), USERS[name or "restore-test"]
	local ok, message = ownership.mkdir(policy.state_dir, policy.etcd.data_dir)
	if not ok then return nil, ("%s; the %s needs the policy's `state_dir`"):format(message, user), "io" end
	local lock <close>, lock_error, lock_code = fs.lock(dir .. ".lock")
	if lock_code == "conflict" then return nil, ("another %s is running on this node"):format(user), "conflict" end
	if not lock then return nil, lock_error, lock_code end
	installer.remove_tree(dir)
	if fs.stat(dir) then return nil, ("cannot delete %s, which an earlier run has left; delete it"):format(dir), "io" end
	local _ <close> = setmetatable({}, { __close = function() installer.remove_tree(dir) end })
	ok, message = fs.mkdir(dir, PRIVATE)
	if not ok then return nil, message end
	local result, problem = task.race(function() return test(dir) end, function() return await_low_space(dir, user) end)
	return result, problem
end

return test_directory
