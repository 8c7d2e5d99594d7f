-- Tests the volumes of the data, the WAL and the state: space, access, and the time of a small synced write.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local proc = require "core.proc"
local clusters = require "facts.clusters"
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
---@field holds table<"data"|"wal"|"state", true>  those that it has. The WAL counts only if it has its own directory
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

local SLOW_WRITE = 0.1 -- seconds; etcd's default heartbeat interval
local EXTREME_WRITE = 1 -- seconds; its default election timeout, and the time at which it warns of a slow fdatasync
local WAL_FILE = 64e6 -- bytes
local KEPT_FILES = 5 -- etcd's default for WAL files, and for snapshots
local MIN_INODES = 32 -- for those files, their successors and the state files

---@return {use: string, path: string}[]
local function directories(policy)
	local place = datadir.of(policy)
	return tables.filter({ { use = "data", path = place.path }, { use = "wal", path = place.wal_dir },
		{ use = "state", path = policy.state_dir } }, function(directory) return directory.path end)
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
	for _, directory in ipairs(directories(policy)) do
		local block = blocks(unit, directory.path, "write")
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
	for _, directory in ipairs(directories(policy)) do
		local path = directory.path
		local stat = fs.stat(path, { follow = true })
		if stat and not seen[stat.device] then
			seen[stat.device] = { path = path, holds = {}, mount = mounts.holding(mountinfo, real(path)) or "/",
				bytes = fs.available(path), inodes = fs.inodes(path) }
			table.insert(volumes, seen[stat.device])
		end
		if stat then seen[stat.device].holds[directory.use] = true end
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

-- etcd needs its next WAL file, and a second copy of its database to defragment it or to receive the leader's.
local function judge_reserve(volume, detail, view)
	local probe = volume.holds.data and clusters.probe_at(view.facts, view.facts.me.peer_urls[1]) or {}
	local spare, inodes = volume.bytes - (probe.db_size or 0), volume.inodes or math.huge
	if spare >= 2 * WAL_FILE and inodes >= MIN_INODES then
		return (spare < KEPT_FILES * WAL_FILE and view.unusual or view.ok)("disk-space", volume.path, detail)
	end
	view.fail("disk-space", volume.path, detail)
	view.blame { stage = "latent", detail = ("the disk of %s is nearly full: %s"):format(volume.path, detail),
		advice = ("enlarge that volume, or delete other files on it, until %s and %d inodes are free. Do not delete anything "
			.. "in `member`"):format(members.size(KEPT_FILES * WAL_FILE + (probe.db_size or 0)), MIN_INODES) }
end

local function judge_space(volume, view)
	if not volume.bytes then return view.skip("disk-space", volume.path, "this user cannot examine it") end
	local bytes = volume.bytes == math.maxinteger and "no size limit" or members.size(volume.bytes) .. " free"
	local inodes = volume.inodes and volume.inodes ~= math.maxinteger and (", %d inodes free"):format(volume.inodes) or ""
	local detail = ("%s%s on the volume at %s"):format(bytes, inodes, volume.mount)
	if view.facts.host.full == volume.path then return view.fail("disk-space", volume.path, detail) end
	if volume.holds.data or volume.holds.wal then return judge_reserve(volume, detail, view) end
	view.ok("disk-space", volume.path, detail)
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

local function judge_time(volume, view)
	local detail = "a synced write of 4 KiB took " .. duration.measured(volume.seconds)
	if volume.seconds < EXTREME_WRITE then
		return (volume.seconds > SLOW_WRITE and view.unusual or view.ok)("disk-write", volume.path, detail)
	end
	view.fail("disk-write", volume.path, detail)
	view.suspect(("the disk of %s is very slow: %s"):format(volume.path, detail),
		"check the volume's I/O limits and load, and the kernel log (dmesg)")
end

local function judge_write(volume, view)
	local host, path = view.facts.host, volume.path
	if volume.seconds then
		return judge_time(volume, view)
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
