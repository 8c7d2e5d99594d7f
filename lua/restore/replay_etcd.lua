-- Finds the etcd binaries on this node that can replay a WAL archive.
--
-- Another minor version applies some entries differently and reports no error, so only one that a member ran is used.
-- Patch releases can differ too; the revisions in the archive show that.
-- SPDX-License-Identifier: MIT
local archive = require "history.points.archive"
local etcd_version = require "etcd.version"
local fs = require "core.fs"
local launches = require "launch.launches"
local privilege = require "core.privilege"
local proc = require "core.proc"
local root_state = require "etcd.storage.root_state"
local shell = require "util.shell"

local replay_etcd = {}

local WRITABLE_BY_OTHERS = tonumber("022", 8)

---@class ReplayEtcd
---@field path string
---@field version string

-- Root must not run what etcd's user could have written.
local function is_trusted(path, options)
	local stat = fs.stat(path, options)
	return stat and (stat.uid == 0 or stat.uid == proc.uid()) and stat.mode & WRITABLE_BY_OTHERS == 0
end

---Returns the path of the saved binary if it may be run, and otherwise as the second result.
---@return string?, string?
local function previous_binary(policy)
	for _, dir in ipairs(policy.state_dir and { root_state.directory(policy.state_dir), policy.state_dir } or {}) do
		local path = dir .. launches.BINARY
		if is_trusted(path) and is_trusted(dir, { follow = true }) and not privilege.writer(path) then return path end
		if fs.stat(path) then return nil, path end
	end
end

---(waits)
---@return ReplayEtcd?
local function inspect(policy, program)
	local path = program and etcd_version.path(program)
	local version = path and etcd_version.of(path, etcd_version.environment(policy))
	return version and { path = path, version = version }
end

---(waits) Returns the node's etcd, and its older ones. It could not start on the result of a newer one.
---@param run Run
---@return ReplayEtcd[]
local function installed(run)
	local policy, version, path = run.policy, etcd_version.find(run)
	local list, newest = { path and { path = path, version = version } }, etcd_version.minor(version) or math.huge
	for _, program in ipairs { policy.upgrade and policy.upgrade.from or false, previous_binary(policy) or false } do
		local etcd = inspect(policy, program)
		if etcd and (etcd_version.minor(etcd.version) or 0) <= newest then table.insert(list, etcd) end
	end
	return list
end

-- During an upgrade or a downgrade, the member that took the snapshot may run a newer version than the cluster's.
---@param list ReplayEtcd[]
---@param meta BackupMetadata
local function suitable(list, meta)
	local found, seen = {}, {}
	for _, minor in ipairs { meta.archive.version, archive.version(meta.version) } do
		for _, exact in ipairs { true, false } do
			for _, etcd in ipairs(list) do
				local fits = archive.version(etcd.version) == minor and (etcd.version == meta.version) == exact
				if fits and not seen[etcd.version] then found[#found + 1], seen[etcd.version] = etcd, true end
			end
		end
	end
	return found
end

local function describe(etcd)
	return etcd and "etcd " .. etcd.version or "no working etcd"
end

---(waits) Returns the binaries that may replay on a snapshot, best first, or why there is none.
---@param run Run
---@param meta BackupMetadata  of the snapshot
---@param program string?  use only this one
---@return ReplayEtcd[]?, string?
function replay_etcd.find(run, meta, program)
	local list = program and { inspect(run.policy, program) } or installed(run)
	local found = suitable(list, meta)
	if found[1] then return found end
	return nil, ("the WAL archive was written by etcd %s, and only that version can replay it, but %s %s"):format(
		meta.archive.version, program and program .. " is" or "this node has", describe(list[1]))
end

---Returns a sentence that says how to restore with another etcd.
---@param policy Policy
---@param version string
---@param command string  that restores the point with that etcd
---@return string
function replay_etcd.advice(policy, version, command)
	local _, untrusted = previous_binary(policy)
	return ("To lose no write, install etcd %s at any path, and run `%s`, or set the policy key "
		.. "upgrade.from to that path%s"):format(version, command, untrusted and (". The etcd that this node ran "
		.. "before may do, but another user could have changed it; if you trust it, pass --etcd %s")
		:format(shell.path(untrusted)) or "")
end

---(waits) Returns a warning if this node could not replay the archive that its cluster writes.
---@param run Run|{policy: Policy, state: State, words: function}
---@param cluster_version string?  nil if it is unknown
---@return string?
function replay_etcd.warning(run, cluster_version)
	if not (run.policy.backup or {}).continuous then return nil end
	local wanted, list = archive.version(cluster_version), installed(run)
	for _, etcd in ipairs(list) do
		if archive.version(etcd.version) == (wanted or archive.version(etcd.version)) then return nil end
	end
	if select(2, previous_binary(run.policy)) then return nil end -- the supervisor can run it, and warns by itself
	local advice = list[1] and "Until the cluster is upgraded, keep the older etcd installed, and set the policy key "
		.. "upgrade.from to it" or "Install the cluster's version of etcd in PATH"
	return ("this node cannot replay the WAL archive, which a restore needs: that takes %s, but it has %s. %s")
		:format(wanted and "etcd " .. wanted or "etcd", describe(list[1]), advice)
end

return replay_etcd
