-- Moves of a member's data on real etcd: SIGKILL and a full disk at every rename, and volumes that are mounted late.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local busted = require "busted"
local datadir = require "etcd.storage.datadir"
local fs = require "core.fs"
local proc = require "core.proc"
local world = require "spec.integration.world"

local KILL, FULL = "signal=KILL", "error=ENOSPC"
local RENAMES = 6 -- with a separate WAL directory: two to stage the data, and four to install it
local HOLD = [[function(f) return f.data_dir.claim and { action = "fail", reason = "held" } or steady.decide(f) end]]

-- Returns the command prefix that injects a fault into the n-th of these system calls, or of those on a path.
local function inject(fault, calls, n, path)
	return { "strace", "-o", "/dev/null", "-e", "trace=" .. calls, "-e",
		("inject=%s:%s:when=%d"):format(calls, fault, n), path and "--trace-path=" .. path }
end

local function command(w, name, status, verb, arguments)
	local run = w:beside(name, verb, arguments)
	assert.equal(status, run:exit(60), run:log())
	return run:stdout() .. run:log()
end

local function state(node)
	return datadir.read(datadir.at(node.data, node.wal)).state
end

local function single_node(w, restore, options)
	w.policy.backup = ("{ to = directory { path = %q }, restore = %q }"):format(w.root .. "/store", restore)
	w.policy.marker = ("file { path = %q }"):format(w.root .. "/marker.json")
	local node = w:machine("a", options)
	node.env = { ETCD_ELECTION_TIMEOUT = "250", ETCD_HEARTBEAT_INTERVAL = "25" }
	w:list { "a" }
	return node
end

-- Leaves a stopped node whose key is "live", and returns the name of a backup in which it is "backed up".
local function back_up(w, wrap)
	w:boot("a", { wrap = wrap })
	w:must_put("a", "key", "backed up")
	command(w, "a", 0, "finish", { wrap = wrap })
	local name = command(w, "a", 0, "backup", { wrap = wrap }):match "^(%S+)%.db"
	w:must_put("a", "key", "live")
	w:stop "a"
	return name
end

local function assert_serves(w, value, wrap)
	w:boot("a", { wrap = wrap })
	world.invariant(assert.equal, value, world.wait(function() return w:get("a", "key") end, 30, "etcd serves the key"))
	w:stop "a"
end

describe("an interrupted move", function()
	for fault, status in pairs { [KILL] = 137, [FULL] = 1 } do
		world.it("by restore --aside leaves the old data at any rename, with " .. fault, function(w)
			local node = single_node(w, "manual", { volume = "volume" })
			local backup = back_up(w)
			for n = 1, RENAMES do
				command(w, "a", status, "restore", { backup, "--aside", wrap = inject(fault, "renameat2", n) })
				assert.equal(fault == KILL and n > 2 and "unknown" or "member", state(node))
				assert_serves(w, "live")
				assert.same({ {}, { "wal" } }, { w:asides "a", fs.list(node.volume) })
			end
			local at_the_end = inject(fault, "?unlink,unlinkat", 1, node.data .. "/swap.json")
			command(w, "a", status, "restore", { backup, "--aside", wrap = at_the_end })
			assert_serves(w, "backed up")
			assert.equal(1, #w:asides "a")
		end)
	end

	world.it("by an automatic restore keeps the claim at any rename, and the next start restores", function(w)
		local node = single_node(w, "auto", { volume = "volume" })
		back_up(w)
		w:wipe "a"
		command(w, "a", 4, "run", { policy = { decide = HOLD } })
		for n = 1, RENAMES - 2 do
			command(w, "a", 137, "run", { wrap = inject(KILL, "renameat2", n) })
			assert.equal("unknown", state(node))
			command(w, "a", 4, "run", { policy = { decide = HOLD } })
			assert.is_true(datadir.read(datadir.at(node.data, node.wal)).staged)
		end
		w:boot("a", { "--no-exec", wrap = inject(FULL, "renameat2", 4) }):says "No space left on device"
		assert.equal(0, node.run:exit(60))
		assert_serves(w, "backed up")
		assert.same({ { "member" }, { "wal" } }, { fs.list(node.data), fs.list(node.volume) })
	end)

	world.it("by recover is undone, and the command can be repeated", function(w)
		local node = w:machine("a", { volume = "volume" })
		w.etcd.probe_timeout = "2"
		w:founded "a b"
		w:must_put("a", "key", "live")
		w:kill "b"
		w:kill "a"
		command(w, "a", 137, "recover", { "--yes", wrap = inject(KILL, "renameat2", RENAMES) })
		assert.equal("unknown", state(node))
		command(w, "a", 0, "recover", { "--yes" })
		assert_serves(w, "live")
		assert.equal(1, #w:asides "a")
	end)
end)

describe("restore --aside", function()
	world.it("works although data was moved aside in the same second, and beyond ten directories", function(w)
		local node = single_node(w, "manual")
		local backup = back_up(w)
		for time = os.time(), os.time() + 120 do
			assert(fs.mkdir(node.data .. os.date("!/member.aside-%Y%m%dT%H%M%SZ/snap", time)))
		end
		command(w, "a", 0, "restore", { backup, "--aside", "--token", "first" })
		command(w, "a", 0, "restore", { backup, "--aside", "--token", "second" })
		assert.equal(123, #w:asides "a")
		assert_serves(w, "backed up")
	end)
end)

-- Returns the command prefix that mounts `source` on `target` for one command alone.
local function mounted(source, target)
	assert(fs.mkdir(source) and fs.mkdir(target))
	local wrap = { "unshare", "-m", "sh", "-c", 'mount --bind "$0" "$1" && shift && exec "$@"', source, target }
	if assert(proc.run { timeout = 20, "unshare", "-m", "true" }).status ~= 0 then busted.pending "no rights to mount" end
	return wrap
end

describe("a data volume that is not in /etc/fstab", function()
	world.it("is waited for instead of restored, and its data is used once it is mounted", function(w)
		local node = single_node(w, "auto")
		local volume = mounted(node.dir .. "/disk", node.data)
		back_up(w, volume)
		for _, wrap in ipairs { {}, mounted(node.data, node.data) } do -- systemd's StateDirectory= does the second
			local log = command(w, "a", 3, "run", { "--no-exec", "--timeout", "2", wrap = wrap })
			assert.matches(node.data .. " held etcd's data at the last start and is not mounted", log, 1, true)
		end
		assert.matches("is not mounted", command(w, "a", 4, "restore", { "latest" }))
		assert.same({}, fs.list(node.data))
		local run = w:boot("a", { wrap = { "unshare", "-m" } })
		run:says "is not mounted"
		world.succeed("nsenter", "-m", "-t", tostring(run.pid), "mount", "--bind", node.dir .. "/disk", node.data)
		w:must_get("a", "key", "live")
	end)

	world.it("may be replaced by an empty one", function(w)
		local node = single_node(w, "auto")
		back_up(w, mounted(node.dir .. "/disk", node.data))
		assert_serves(w, "backed up", mounted(node.dir .. "/new disk", node.data))
	end)

	world.it("may be given up by deleting the file that the message names", function(w)
		local node = single_node(w, "auto")
		back_up(w, mounted(node.dir .. "/disk", node.data))
		assert(os.remove(command(w, "a", 3, "run", { "--no-exec", "--timeout", "1" }):match "delete (%S+%.json)"))
		assert_serves(w, "backed up")
	end)

	world.it("is not expected if the directory was only bind-mounted on itself", function(w)
		local node = single_node(w, "auto")
		back_up(w, mounted(node.data, node.data))
		world.succeed("rm", "-r", node.data)
		assert_serves(w, "backed up")
	end)

	world.it("keeps its data if it is mounted after a restore was staged", function(w)
		local node = single_node(w, "auto")
		back_up(w, mounted(node.dir .. "/disk", node.data))
		world.succeed("rm", "-r", node.data .. ".state", node.dir .. "/.etcd-bootstrap") -- every record of the volume
		local stop = inject("signal=STOP", "renameat2", 1) -- takes effect after the rename that completes the staging
		for _, case in ipairs { { "restore", "latest", status = 1 }, { "run", "--no-exec", status = 0 } } do
			local run = w:boot("a", { case[2], verb = case[1], wrap = { "unshare", "-m", "strace", "-D", table.unpack(stop, 2) } })
			world.wait(function()
				local staged = (fs.list(node.data .. "/member.staged") or {})[1]
				return staged and not staged:find "^tmp" and world.read(("/proc/%d/stat"):format(run.pid)):find "%) [tT] "
			end, 30, "the data is staged")
			world.succeed("nsenter", "-m", "-t", tostring(run.pid), "mount", "--bind", node.dir .. "/disk", node.data)
			world.wait(function() return run:kill "CONT" or run.done end, 30, "the command ends")
			assert.equal(case.status, run:exit(), run:log())
			assert.same({ "member" }, fs.list(node.dir .. "/disk"))
			world.succeed("rm", "-r", node.data .. "/member.staged")
		end
		assert_serves(w, "live", mounted(node.dir .. "/disk", node.data))
	end)
end)
