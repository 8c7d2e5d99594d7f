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
local volume_faults = require "diagnose.volume_faults"

---@class VolumeMeasurement
---@field path string  the first of this node's directories on it, or its parent if it has yet to be created
---@field absent boolean?  that is the case
---@field holds table<"data"|"wal"|"state", true>  those that it has. The WAL counts only if it has its own directory
---@field mount Mount
---@field bytes integer?  available
---@field inodes integer?
---@field unexamined {error: string, code: Code}?  why those two are missing
---@field seconds number?  that the write took
---@field error string?  otherwise
---@field code Code?  nil if the file system cannot make the test

---@class StoreMeasurement  The listing of a backup directory.
---@field path string
---@field mount Mount
---@field error string?
---@field code Code?

---@class DiskMeasurement
---@field [integer] VolumeMeasurement
---@field blocked SandboxBlock?
---@field store StoreMeasurement?

local disk = { name = "disk" }

-- The problems whose advice is to start etcd, or to mount its volume for writing, which must wait for the repair.
local NEED_ETCDS_VOLUME = { "etcd-down", "not-ready", "not-started", "member-down/local", "no-quorum/local",
	"learner-stuck/local", "too-few-voters/local", "crash-loop" }

local TLS_KEYS = { "cert", "key", "ca", "peer_cert", "peer_key", "peer_ca" }

local SLOW_WRITE = 0.1 -- seconds; etcd's default heartbeat interval
local EXTREME_WRITE = 1 -- seconds; its default election timeout, and the time at which it warns of a slow fdatasync
local WAL_FILE = 64e6 -- bytes
local MIN_INODES = 32 -- for five WAL files and five snapshots, their successors and the state files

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
local function list_store(policy, mountinfo, timeout)
	local path = permissions.backup_directory(policy)
	if not path then return nil end
	local _, message, code = task.within(timeout, policy.backup.to.list)
	return { path = path, mount = mounts.describe(mountinfo, code == "timeout" and path or real(path)), error = message,
		code = code }
end

local function parent(path)
	return path:match "^(.+)/." or "/"
end

-- Returns the volume of a directory, and what identifies it. Beside a running etcd, a missing directory only shows that
-- this command has other mounts.
local function examine(directory, mountinfo, running)
	local path = directory
	local stat, message, code = fs.stat(path, { follow = true })
	while code == "missing" and not running and path ~= "/" do
		path = parent(paths.absolute(path) or "/")
		stat, message, code = fs.stat(path, { follow = true })
	end
	if not stat and code ~= "io" then return nil end
	local volume = { path = path, absent = path ~= directory, holds = {}, mount = mounts.describe(mountinfo, real(path)) }
	if stat then volume.bytes, message, code = fs.available(path) end
	volume.inodes = volume.bytes and fs.inodes(path)
	volume.unexamined = not volume.bytes and { error = message, code = code } or nil
	return volume, stat and stat.device or volume.mount.point
end

local function find_volumes(policy, mountinfo, running)
	local volumes, index = {}, {}
	for _, directory in ipairs(directories(policy)) do
		local volume, key = examine(directory.path, mountinfo, running)
		if volume and key then
			index[key] = index[key] or #volumes + 1
			volumes[index[key]] = volumes[index[key]] or volume
			volumes[index[key]].holds[directory.use] = true
		end
	end
	return volumes
end

---The write happens in a child process that holds none of our descriptors. If it blocks, it is left behind, and exits
---once the volume works again.
---@param input CheckInput
---@return DiskMeasurement
function disk.measure(input)
	local policy, f, mountinfo = input.run.policy, input.facts, fs.read "/proc/self/mountinfo" or ""
	local volumes = find_volumes(policy, mountinfo, f.me.running or f.data_dir.locked)
	local listing = task.spawn(list_store, policy, mountinfo, input.timeout)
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

local function is_etcds(volume)
	return volume.holds.data or volume.holds.wal
end

-- etcd needs its next WAL file, and a second copy of its database to defragment it or to receive the leader's.
local function judge_reserve(volume, detail, view)
	local probe = volume.holds.data and clusters.probe_at(view.facts, view.facts.me.peer_urls[1]) or {}
	local spare, inodes = volume.bytes - (probe.db_size or 0), volume.inodes or math.huge
	if spare >= WAL_FILE and inodes >= MIN_INODES then
		return (spare < 2 * WAL_FILE and view.unusual or view.ok)("disk-space", volume.path, detail)
	end
	view.fail("disk-space", volume.path, detail)
	view.blame { stage = "latent", detail = ("the disk of %s is nearly full: %s"):format(volume.path, detail),
		advice = ("enlarge that volume, or delete other files on it, until %s and %d inodes are free. Do not delete anything "
			.. "in `member`"):format(members.size(2 * WAL_FILE + (probe.db_size or 0)), MIN_INODES) }
end

local function judge_space(volume, view)
	if volume.unexamined then
		return (volume.unexamined.code == "io" and view.fail or view.skip)("disk-space", volume.path, volume.unexamined.error)
	end
	local bytes = volume.bytes == math.maxinteger and "no size limit" or members.size(volume.bytes) .. " free"
	local inodes = volume.inodes and volume.inodes ~= math.maxinteger and (", %d inodes free"):format(volume.inodes) or ""
	local detail = ("%s%s on the volume at %s"):format(bytes, inodes, volume.mount.point)
	if view.facts.host.full == volume.path then return view.fail("disk-space", volume.path, detail) end
	if is_etcds(volume) and not volume.absent then return judge_reserve(volume, detail, view) end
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

local function describe_failure(mount, message)
	return ("the volume at %s has failed: %s"):format(mount.point, message)
end

local function blame_broken(volume, message, view)
	local replaces = is_etcds(volume) and tables.copy(NEED_ETCDS_VOLUME) or {}
	if volume.holds.state then table.move({ "state-dir-unusable", "state-unknown" }, 1, 2, #replaces + 1, replaces) end
	view.blame { stage = "node", detail = describe_failure(volume.mount, message), replaces = replaces,
		advice = volume_faults.advise_repair(volume.mount, view.running and not is_etcds(volume) and "state" or "etcd") }
end

local function fault_of(failure, mount)
	return failure and failure.error and volume_faults.of(failure.error, failure.code, mount)
end

local function judge_write(volume, view)
	local path = volume.path
	if volume.seconds then return judge_time(volume, view) end
	local denial = tables.find(view.facts.host.denied, "path", path) or {}
	local fails = volume.code == "timeout" or fault_of(volume, volume.mount) or denial.read_only
	local report = fails and view.fail or view.skip
	report("disk-write", path, volume.error)
end

-- Returns the fault that it has blamed, if that is an error.
local function blame_volume(volume, view)
	local failure = fault_of(volume.unexamined, volume.mount) == "broken" and volume.unexamined or volume
	local fault, point = fault_of(failure, volume.mount), volume.mount.point
	if fault == "broken" then
		blame_broken(volume, failure.error, view)
	elseif volume.code == "timeout" then
		view.blame { stage = "node", advice = {
			("if a snapshot or a backup tool has left it frozen, run `fsfreeze --unfreeze %s`"):format(shell.word(point)),
			"Otherwise check the volume's I/O limits and load, and the kernel log (dmesg)",
		}, detail = ("the disk of %s is stalled or very slow: %s"):format(volume.path, volume.error) }
	elseif fault == "full" and view.facts.host.full ~= volume.path then
		view.blame { stage = "node", detail = volume.error,
			advice = ("free space or inodes on the volume at %s, enlarge it, or raise its quota. Do not delete anything in "
				.. "`member`"):format(point) }
	elseif fault == "other" then
		view.suspect(volume.error, "correct that error; the kernel log (dmesg) may show its cause")
	end
	return fault
end

-- A failed volume can often still be listed, so its options and the last backup count too. The service's own sandbox
-- shows as a denial.
local function find_store_failure(store, job, view)
	if fault_of(store, store.mount) == "broken" then return store.error end
	if store.mount.failed then return "its file system no longer accepts writes" end
	local denied = tables.find(view.facts.host.denied, "backups", true)
	local broken = job.condition == "failed" and not denied and volume_faults.of(job.error, "io", store.mount) == "broken"
	return broken and job.error:find(store.path, 1, true) and job.error or nil
end

-- The supervisor hands its backups to another node if it cannot use the store, and then lists no problem.
local function judge_store(store, blamed, view)
	local job = tables.find((view.facts.supervisor or {}).jobs, "name", "backup") or {}
	local failure = find_store_failure(store, job, view)
	if failure then
		view.fail("disk-backups", store.path, failure)
		if blamed[store.mount.point] then return end
		return view.blame { stage = "latent", detail = "backups fail, because " .. describe_failure(store.mount, failure),
			replaces = { "job-failed/backup" }, advice = volume_faults.advise_repair(store.mount, "backups") }
	end
	if not store.error then return view.ok("disk-backups", store.path, "the backups can be listed") end
	if store.code ~= "io" and store.code ~= "timeout" then return view.skip("disk-backups", store.path, store.error) end
	local message = store.code == "io" and store.error or "it could not be listed in time; check its mount and its server"
	view.fail("disk-backups", store.path, message)
	if job.condition == "failed" then return end
	view.blame { stage = "latent", detail = "this node cannot use the backup store: " .. message }
end

---@param measured DiskMeasurement
---@param view CheckView
function disk.judge(measured, view)
	for _, volume in ipairs(measured) do judge_space(volume, view) end
	if not measured[1] then view.skip("disk-space", nil, "this node's directories do not exist, or are not visible") end
	judge_access(measured.blocked, view)
	local blamed = {}
	for _, volume in ipairs(measured) do
		judge_write(volume, view)
		blamed[volume.mount.point] = blame_volume(volume, view) == "broken"
	end
	if not measured[1] then view.skip("disk-write", nil, "this node's directories do not exist, or are not visible") end
	if measured.store then judge_store(measured.store, blamed, view) end
end

return disk
