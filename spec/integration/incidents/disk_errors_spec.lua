-- `diagnose` on volumes that report errors. An operator follows its steps.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local json = require "core.json"
local kept = require "spec.integration.kept"
local proc = require "core.proc"
local world = require "spec.integration.world"

local FAULTS = {
	["an ext4 error"] = 'echo test >"/sys/fs/ext4/$(basename "$1")/trigger_fs_error"',
	["a shutdown"] = [[python3 -c 'import fcntl, os, sys
fcntl.ioctl(os.open(sys.argv[1], 0), 0x8004587d, b"\1\0\0\0")' "$0"]], -- EXT4_IOC_SHUTDOWN, after a flush of the journal
}
local ERROR = FAULTS["an ext4 error"]

-- Mounts a new ext4 at a path. The scripts that `volume.run` takes get the path as $0, and the device as $1.
local function new_volume(path)
	local device = world.succeed("sh", "-ec",
		'mkdir "$0"; truncate -s 500M "$0.img"; /usr/sbin/mkfs.ext4 -q "$0.img"; /usr/sbin/losetup -f --show "$0.img"', path)
	local volume = setmetatable({ path = path, device = device:match "%S+" }, { __close = function(self)
		proc.run { "umount", "-l", path, timeout = 60 }
		world.succeed("/usr/sbin/losetup", "-d", self.device)
	end })
	function volume.run(script) world.succeed("sh", "-ec", "PATH=$PATH:/usr/sbin; " .. script, path, volume.device) end
	function volume.mount() volume.run 'mount -o errors=remount-ro "$1" "$0"' end
	volume.mount()
	return volume
end

local function diagnose(w, name, wrap)
	local run = w:beside(name, "diagnose",
		{ "--json", wrap = wrap, policy = { keep = ("{ listen = %q }"):format(w:address(name) .. ":2382") } })
	run:exit(30)
	return assert(json.decode(run:stdout()))
end

local function results(report, name)
	local list = {}
	for _, check in ipairs(report.checks) do list[#list + 1] = check.name == name and check.result or nil end
	return table.concat(list, ", ")
end

local function read_only(path) return { "unshare", "-m", "sh", "-ec", 'mount --bind -o ro "$0" "$0"; exec "$@"', path } end

local function assert_blames(volume, report, test)
	assert.matches("failed", results(report, test or "disk-write"))
	assert.matches(("the volume at %s has failed"):format(volume.path), report.advice[1], 1, true)
	assert.not_matches("unknown", table.concat(report.advice))
	assert.not_matches("for writing, and restart", table.concat(report.advice))
	return report
end

-- fsck exits with status 1 if it has corrected errors.
local function repair(volume, report)
	volume.run(assert(report.advice[1]:match "Run `([^`]*)`") .. " || test $? = 1")
	volume.mount()
end

describe("diagnose", function()
	for fault, script in pairs(FAULTS) do
		world.it(("leads from %s on the data volume to a healthy member"):format(fault), function(w)
			local volume <close> = new_volume(w:machine "c".data)
			w:machine "c".data = volume.path .. "/etcd"
			kept.founded(w, "a b c")
			w:must_put("c", "before", "1")
			volume.run(script)
			assert_blames(volume, diagnose(w, "c"))
			w:must_put("a", "after", "2")
			world.wait(function() return kept.status(w, "c").supervise.last_exit end, 30, "etcd has exited")
			assert_blames(volume, diagnose(w, "c"))
			w:stop "c"
			repair(volume, assert_blames(volume, diagnose(w, "c")))
			kept.keep(w, "c")
			w:must_get("c", "before", "1")
			w:must_get("c", "after", "2")
			world.await_match("^nothing", function() return diagnose(w, "c").advice[1] end)
			kept.stop_all(w, "a b c")
		end)
	end

	world.it("finds a failed volume before the first start, and does not blame its own read-only mount", function(w)
		local volume <close> = new_volume(w:machine "a".data)
		w:machine "a".data = volume.path .. "/etcd"
		w:list { "a" }
		volume.run(ERROR)
		repair(volume, assert_blames(volume, diagnose(w, "a")))
		kept.founded(w, "a")
		world.await_match("^nothing", function() return diagnose(w, "a", read_only(volume.path)).advice[1] end)
		assert.equal("not tested", results(diagnose(w, "a", read_only(volume.path)), "disk-write"))
		kept.stop_all(w, "a")
	end)

	world.it("finds a failed volume of the backups, the state or the WAL", function(w)
		local node = w:machine "a"
		local backups <close> = new_volume(node.dir .. "/backups")
		local state <close> = new_volume(node.dir .. "/state")
		local wal <close> = new_volume(node.dir .. "/log")
		node.wal, w.policy.state_dir = wal.path .. "/wal", ("%q"):format(state.path .. "/state")
		w.policy.backup = ("{ to = directory { path = %q } }"):format(backups.path .. "/etcd")
		kept.founded(w, "a")
		w:must_put("a", "k", "v")
		backups.run(ERROR)
		repair(backups, assert_blames(backups, diagnose(w, "a"), "disk-backups"))
		for _, volume in ipairs { state, wal } do
			volume.run(ERROR)
			local report = assert_blames(volume, diagnose(w, "a"))
			w:stop "a"
			repair(volume, report)
			kept.keep(w, "a")
			w:must_get("a", "k", "v")
		end
		world.await_match("^nothing", function() return diagnose(w, "a").advice[1] end)
		kept.stop_all(w, "a")
	end)
end)
