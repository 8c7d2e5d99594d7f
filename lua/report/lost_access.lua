-- Finds the paths that a start of etcd needs, and that the supervisor could use at the last start but cannot now.
-- A denial that etcd started in spite of proves nothing: etcd may run as another user, or in a container.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local datadir = require "etcd.storage.datadir"
local permissions = require "report.permissions"
local tables = require "util.tables"

local lost_access = {}

local TLS_KEYS = { "cert", "key", "ca", "peer_cert", "peer_key", "peer_ca" }

local at_start = {} ---@type table<string, Denial|false>
local existed = {} ---@type string[]

local function of_file(policy, path)
	local stat = fs.stat(path, { follow = true })
	local denied = (not stat or stat.type == "file") and select(3, fs.read(path)) == "denied"
	return denied and permissions.with_tls(nil, policy, { denied = { path } }, "service")[1]
end

-- Returns the denial or false for each path, and the paths in order.
local function inspect(policy)
	local place, found, paths = datadir.of(policy), {}, {}
	local function try(examine, path)
		if not path or found[path] ~= nil then return end
		found[path], paths[#paths + 1] = examine(policy, path) or false, path
	end
	try(permissions.of_directory, place.path)
	try(permissions.of_directory, place.wal_dir)
	for _, key in ipairs(TLS_KEYS) do try(of_file, policy.etcd.tls[key]) end
	try(of_file, policy.path)
	return found, paths
end

---Records what this process may use. The supervisor calls this as it starts etcd.
---@param policy Policy
function lost_access.record(policy)
	local paths
	at_start, paths = inspect(policy)
	existed = tables.filter(paths, function(path) return fs.stat(path, { follow = true }) end)
end

---Returns the paths that have been deleted since then.
---@return string[]
function lost_access.deleted()
	return tables.filter(existed, function(path) return select(3, fs.stat(path, { follow = true })) == "missing" end)
end

---Returns the denials that have appeared since then; none in a command.
---@param policy Policy
---@return Denial[]
function lost_access.find(policy)
	if not next(at_start) then return {} end
	local lost, found, paths = {}, inspect(policy)
	for _, path in ipairs(paths) do
		local denial = at_start[path] == false and found[path]
		if denial then denial.lost, lost[#lost + 1] = true, denial end
	end
	return lost
end

---Returns a string that changes when access is lost or regained, as by a remount or an ACL.
---@param policy Policy
---@return string
function lost_access.fingerprint(policy)
	local found, paths = inspect(policy)
	return table.concat(tables.filter(paths, function(path) return found[path] end), "\n")
end

return lost_access
