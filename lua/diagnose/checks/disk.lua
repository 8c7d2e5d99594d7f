-- Tests the volumes of the data, the WAL and the state: space, access, and the time of a small synced write.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local proc = require "core.proc"
local datadir = require "etcd.storage.datadir"
local duration = require "util.duration"
local fork = require "util.fork"
local members = require "report.members"
local mounts = require "etcd.storage.mounts"
local paths = require "util.paths"
local permissions = require "report.permissions"
local sandbox = require "diagnose.sandbox"
local shell = require "util.shell"
local tables = require "util.tables"
local task = require "util.task"

---@class VolumeMeasurement
---@field path string  the first of this node's directories on it
---@field mount string
---@field bytes integer?  available
---@field inodes integer?
---@field seconds number?  that the write took
---@field error string?  otherwise
---@field code Code?  nil if the file system cannot make the test

---@class DiskMeasurement
---@field [integer] VolumeMeasurement
---@field blocked SandboxBlock?
---@field store {path: string, error: string?, code: Code?}?  the listing of a backup directory

local disk = { name = "disk" }

local TLS_KEYS = { "cert", "key", "ca", "peer_cert", "peer_key", "peer_ca" }

local function directories(policy)
	local place, list = datadir.of(policy), {}
	for _, path in ipairs { place.path or false, place.wal_dir or false, policy.state_dir } do
		list[#list + 1] = path or nil
	end
	return list
end

local function real(path)
	return paths.resolved(paths.absolute(path) or path)
end

local function timed_write(path)
	local began = task.now()
	local written, message, code = fs.test_write(path)
	if written == false then return nil, "its file system does not support O_TMPFILE" end
	return written and task.now() - began, message, code
end

local function blocks(unit, path, use)
	return sandbox.blocks(unit, real(path), use, path)
end

-- Returns the first of the service's paths that its unit keeps it from using.
local function find_blocked(policy, unit)
	local store = permissions.backup_directory(policy)
	for _, path in ipairs(directories(policy)) do
		local block = blocks(unit, path, "write")
		if block then return block end
	end
	for _, key in ipairs(TLS_KEYS) do
		local block = policy.etcd.tls[key] and blocks(unit, policy.etcd.tls[key], "read")
		if block then return block end
	end
	local block = store and sandbox.blocks(unit, store, "write") -- not resolved, because a network mount may hang
	if block then block.backups = true end
	return block
end

-- An object store is not tested, because only the service may have its credentials.
local function list_store(policy, timeout)
	local path = permissions.backup_directory(policy)
	if not path then return nil end
	local _, message, code = task.within(timeout, policy.backup.to.list)
	return { path = path, error = message, code = code }
end

---The write happens in a child process that holds none of our descriptors. If it blocks, it is left behind, and exits
---once the volume works again.
---@param input CheckInput
---@return DiskMeasurement
function disk.measure(input)
	local policy, volumes, seen = input.run.policy, {}, {}
	local mountinfo = fs.read "/proc/self/mountinfo" or ""
	for _, path in ipairs(directories(policy)) do
		local stat = fs.stat(path, { follow = true })
		if stat and not seen[stat.device] then
			seen[stat.device] = true
			table.insert(volumes, { path = path, mount = mounts.holding(mountinfo, real(path)) or "/",
				bytes = fs.available(path), inodes = fs.inodes(path) })
		end
	end
	local listing = task.spawn(list_store, policy, input.timeout)
	task.map(volumes, function(volume)
		volume.seconds, volume.error, volume.code =
			task.within(input.timeout, fork.call, volume.path, timed_write, volume.path)
		if volume.code == "timeout" then
			volume.error = "a synced write of 4 KiB did not finish within " .. duration.measured(input.timeout)
		end
		return true
	end)
	local unit = input.unit()
	volumes.blocked = unit and find_blocked(policy, unit) or nil
	volumes.store = listing:join()
	return volumes
end

local function judge_space(volume, view)
	if not volume.bytes then return view.skip("disk-space", volume.path, "this user cannot examine it") end
	local bytes = volume.bytes == math.maxinteger and "no size limit" or members.size(volume.bytes) .. " free"
	local inodes = volume.inodes and volume.inodes ~= math.maxinteger and (", %d inodes free"):format(volume.inodes) or ""
	local report = view.facts.host.full == volume.path and view.fail or view.ok
	report("disk-space", volume.path, ("%s%s on the volume at %s"):format(bytes, inodes, volume.mount))
end

-- systemd skips a sandbox that it cannot set up, and other settings can make a path writable again. So a setting counts
-- only if the service is in trouble that fits it.
local function is_confirmed(block, view)
	local host, status = view.facts.host, view.facts.supervisor or {}
	if tables.any(host.denied or {}, function(denial) return sandbox.contains(block.path, denial.wanted) end) then
		return true
	elseif block.backups then
		return (tables.find(status.jobs, "name", "backup") or {}).condition == "failed"
	end
	local exit = (host.unit or {}).exit or status.last_exit or {}
	return not (view.running or view.standby) and (block.hidden or exit.class == "permission" and not exit.recovered)
end

local function judge_access(block, view)
	local denied, status = view.facts.host.denied or {}, view.facts.supervisor or {}
	if block and is_confirmed(block, view) then
		local detail, advice = sandbox.describe(block)
		view.fail("disk-access", block.path, detail)
		view.blame { stage = "node", detail = detail, advice = advice, replaces = { "permission-denied" } }
	elseif denied[1] then
		view.fail("disk-access", denied[1].wanted, (permissions.describe(denied[1])))
	elseif view.facts.data_dir.state == "unknown" and proc.uid() == 0 then
		view.fail("disk-access", view.facts.data_dir.path, view.facts.data_dir.why)
	elseif view.facts.data_dir.state == "unknown" or view.facts.host.unreadable then
		view.skip("disk-access", nil, view.facts.host.unreadable or view.facts.data_dir.why)
	else
		view.ok("disk-access", nil, status.running and "the supervisor reports no denial"
			or view.running and "etcd has started with these directories" or "no owner or mode denies the service")
	end
end

local function judge_write(volume, view)
	local host, path = view.facts.host, volume.path
	if volume.seconds then
		return view.ok("disk-write", path, "a synced write of 4 KiB took " .. duration.measured(volume.seconds))
	elseif volume.code ~= "timeout" and volume.code ~= "io" then -- this command's rights need not be the service's
		local read_only = tables.find(host.denied, "path", path) or {}
		return (read_only.read_only and view.fail or view.skip)("disk-write", path, volume.error)
	end
	view.fail("disk-write", path, volume.error)
	if volume.code == "timeout" then
		view.blame { stage = "node", detail = ("the disk of %s is stalled or very slow: %s"):format(path, volume.error),
			advice = {
				("if a snapshot or a backup tool has left it frozen, run `fsfreeze --unfreeze %s`")
					:format(shell.word(volume.mount)),
				"Otherwise check the volume's I/O limits and load, and the kernel log (dmesg)",
			} }
	elseif host.full ~= path then
		view.blame { stage = "node", detail = volume.error,
			advice = ("check the free space and quotas of the volume at %s, and the kernel log (dmesg) for its errors")
				:format(volume.mount) }
	end
end

-- The supervisor hands its backups to another node if it cannot use the store, and then lists no problem.
local function judge_store(store, view)
	if not store.error then return view.ok("disk-backups", store.path, "the backups can be listed") end
	if store.code ~= "io" then return view.skip("disk-backups", store.path, store.error) end
	view.fail("disk-backups", store.path, store.error)
	if (tables.find((view.facts.supervisor or {}).jobs, "name", "backup") or {}).condition == "failed" then return end
	view.blame { stage = "latent", detail = "this node cannot use the backup store: " .. store.error }
end

---@param measured DiskMeasurement
---@param view CheckView
function disk.judge(measured, view)
	for _, volume in ipairs(measured) do judge_space(volume, view) end
	if not measured[1] then view.skip("disk-space", nil, "this node's directories do not exist, or are not visible") end
	judge_access(measured.blocked, view)
	for _, volume in ipairs(measured) do judge_write(volume, view) end
	if not measured[1] then view.skip("disk-write", nil, "this node's directories do not exist, or are not visible") end
	if measured.store then judge_store(measured.store, view) end
end

return disk
