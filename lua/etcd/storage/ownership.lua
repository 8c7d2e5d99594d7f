-- Decides who owns the data, WAL and state directories, and which of them a chown or chmod may change.
--
-- What root creates there belongs to the owner of the data directory, because etcd may run as that user. This module
-- creates the directories. Whatever is created inside them takes their owner through the option `inherit` of core.fs.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local privilege = require "core.privilege"
local proc = require "core.proc"
local datadir = require "etcd.storage.datadir"
local lazy = require "util.lazy"
local paths = lazy "util.paths"
local tables = require "util.tables"

local ownership = {}

-- Only these change their owner, because `state_dir` may also hold files that must stay root's, such as a CA key.
local STATE_FILES = { "lock", "journal.json", "memory.json", "last-backup.json", "node.crt", "node.key",
	"timelines.json", "superseded.json", "forks.json", "quorum.json", "order.json", "volumes.json", "outputs.json",
	"supervisor.lock", "takeover.lock", "restore-cluster.lock" }

-- The directories that etcd, etcd-bootstrap and mkfs create, up to the first dot of their names.
local OWN_DIRECTORIES = tables.set "member fixtures wal state nodes restore-test restore-prefix lost+found"

-- Returns the status of each existing directory that leads to a path, including the path itself.
local function lineage(path)
	local list = { not path:find "^/" and fs.stat "." or nil }
	for stop in (path .. "/"):gmatch "[^/]()/" do list[#list + 1] = fs.stat(path:sub(1, stop - 1), { follow = true }) end
	return list
end

---For root, returns the owner of the data directory or, if that is missing, of the directory that it will inherit from.
---@param data_dir string|false|nil
---@return {uid: integer, gid: integer}?
function ownership.owner(data_dir)
	local stat = data_dir and proc.uid() == 0 and table.remove(lineage(data_dir))
	return stat and { uid = stat.uid, gid = stat.gid } or nil
end

---Creates a missing directory for the owner of the data directory. One that exists stays as it is.
---@param path string
---@param data_dir string|false|nil
---@return true?, string?, Code?
function ownership.mkdir(path, data_dir)
	local owner = not fs.stat(path) and ownership.owner(data_dir)
	if owner and owner.uid ~= 0 and fs.mkdir(path, { mode = "0700", inherit = true, owner = owner }) then return true end
	return fs.mkdir(path, { mode = "0700", inherit = true }) -- root may also lack CAP_CHOWN
end

local function resolved(path)
	return paths.resolved(paths.absolute(path) or path)
end

-- Returns an entry which shows that other programs use a directory, as they do /etc and /var/lib.
local function foreign_entry(directory)
	directory = resolved(directory)
	if directory:find "etcd[^/]*$" or directory:find "%.state$" then return nil end
	for _, name in ipairs(fs.list(directory .. "/") or {}) do
		local path = directory .. "/" .. name
		local own = OWN_DIRECTORIES[name:match "[^.]+"] or name:find "etcd%-bootstrap"
		if not own and (fs.stat(path) or {}).type == "directory" then return path end
	end
end

---Returns a path in a directory that is not this node's to change, such as the backup store, if there is one.
---@param directory string
---@param policy Policy?
---@return string?
function ownership.shared(directory, policy)
	local others = policy and { policy.backup and policy.backup.to and policy.backup.to.what or false,
		((policy.etcd.tls or {}).issue or {}).ca_key or false, policy.path or false }
	for _, path in ipairs(others or {}) do -- not resolved, because a store's mount may hang
		for _, spelling in ipairs { (directory:gsub("/+$", "")), resolved(directory) } do
			if (tostring(path) .. "/"):find(spelling .. "/", 1, true) == 1 then return tostring(path) end
		end
	end
	return foreign_entry(directory)
end

---Returns the existing data, WAL and state directories that may be changed recursively. Links are resolved, because
---`chown -R` does not follow them.
---@param policy Policy
---@return string[]
function ownership.directories(policy)
	local place, list = datadir.of(policy), {}
	for _, directory in ipairs { place.path or false, place.wal_dir or false, policy.state_dir } do
		local own = directory and fs.stat(directory, { follow = true }) and not ownership.shared(directory, policy)
		local pin <close> = own and privilege.pin(directory) -- fails if a user's link leads out of that user's reach
		if pin and not tables.contains(list, resolved(directory)) then table.insert(list, resolved(directory)) end
	end
	return list
end

-- (waits)
local function chown_file(spec, path, mode)
	local pin <close>, pinned = privilege.pin(path, mode)
	if not pin then return nil, pinned end
	local result, message = proc.run { "chown", "--", spec, pinned }
	if result and result.status == 0 then return true end
	return nil, result and result.stderr:match "[^\n]*" or message
end

local function chown(policy, owner)
	local spec = (owner:find ":" or owner:find "^%d+$") and owner or owner .. ":" -- selects the user's login group
	local ok, message = chown_file(spec, policy.etcd.data_dir .. "/.")
	for _, name in ipairs(STATE_FILES) do
		local path = policy.state_dir .. "/" .. name
		if ok and (fs.stat(path) or {}).type == "file" then ok, message = chown_file(spec, path, "r+") end
	end
	if ok then ok, message = chown_file(spec, policy.state_dir .. "/.") end
	if ok then return true end
	return nil, ("--owner %s: cannot change the owner of %s and %s: %s"):format(owner, policy.etcd.data_dir,
		policy.state_dir, message)
end

---(waits) Gives the data and state directories to `owner`, if set, and creates the parent of a separate WAL directory.
---The restored files then get the owner of the data directory.
---@param policy Policy
---@param owner string?
---@return true?, string?, Code?
function ownership.prepare(policy, owner)
	if owner then
		local ok, message = chown(policy, owner)
		if not ok then return nil, message end
	end
	local wal_parent = (datadir.of(policy).wal_dir or ""):match "^(.+)/[^/]+$"
	if not wal_parent then return true end
	return ownership.mkdir(wal_parent, policy.etcd.data_dir)
end

return ownership
