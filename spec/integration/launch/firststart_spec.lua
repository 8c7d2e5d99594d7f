-- firststart_spec.lua - etcd itself is killed as it enters one of the system calls of its first start, by which it makes
-- its database and its log: the next run converges.  By default once for each thing that is then left on the disk; with
-- STEPS=all at every call, up to those that do not come any more, and the machines of a cluster of three as well.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local world = require "spec.integration.world"

local ALL <const>, VERSION <const> = os.getenv "STEPS" == "all", world.etcd_version()

-- What is left when etcd is killed at the first of these calls that is for this path of its data.
local SYNC <const>, LOG <const> = "fsync,fdatasync", "/member/wal/0000000000000000-0000000000000000.wal"
local LEFT <const> = {
	{ "neither a claim nor a log", "renameat,renameat2", "/member/wal.tmp" },
	{ "a log without an entry, a database without a key", SYNC, "/member" },
	{ "a log without an entry, a database with a key", "write", LOG },
	{ "a log with the founders' entries", SYNC, LOG },
}
local UNSAVED <const> = LEFT[3]

-- That change what is on the disk.
local CALLS <const> = {
	"mkdirat", "renameat", "renameat2", "unlinkat", "openat", "flock", "fallocate", "ftruncate", "fsync", "fdatasync",
	"pwrite64", "write",
}
local MOST <const> = 25 -- of each call, in one thread: what comes later writes entries, as in any later run

-- The words of an etcd that is killed at the n-th of these calls of a thread, or of those for a path.
local function doomed(calls, n, path)
	local argv = { "strace", "-D", "-f", "-qq", "-o", "/dev/null", "-e", "trace=" .. calls, "-e",
		("inject=%s:signal=KILL:when=%d"):format(calls, n) }
	if path then table.insert(argv, "--trace-path=" .. path) end
	return table.move({ world.etcd, "--logger=zap" }, 1, 2, #argv + 1, argv)
end

-- The machine's run ends in an etcd that is killed so -> whether it was
local function killed(w, name, argv)
	for i, word in ipairs(argv) do argv[i] = ("%q"):format(word) end
	local run = w:boot(name, { policy = { exec = "{ " .. table.concat(argv, ", ") .. " }" }, etcd = { version = ("%q"):format(VERSION) } })
	world.wait(function() return run.done or w:health(name) end, 60, name .. "'s etcd was killed, or works")
	if run.done then assert.equal(9, run.done.signal, run:log()) end
	return run.done ~= nil
end

local function left(w, name, what)
	assert.is_true(killed(w, name, doomed(what[2], 1, w.machines[name].data .. what[3])), "nobody was killed")
end

local function comes_back(w)
	w:boot "a"
	w:converge "a"
	w:must_put("a", "k", "v")
	w:must_get("a", "k", "v")
	w:kill "a"
	w:wipe "a"
end

describe("first start", function()
	world.it("W1 a sole founder is killed", function(w)
		w:list { "a" }
		for _, what in ipairs(LEFT) do
			left(w, "a", what)
			comes_back(w)
		end
	end)

	-- Each is told its founding by the output of its run, since none would begin it while another's etcd is killed.
	world.it("W1 all three founders are killed before they have an entry", function(w)
		w:list { "a", "b", "c" }
		w:configure_all "a b c"
		for name in ("abc"):gmatch "." do
			local data = w.machines[name].data
			world.succeed("rm", "-r", data)
			local argv = doomed(UNSAVED[2], 1, data .. UNSAVED[3])
			argv.env = w:env(name)
			assert.equal(128 + 9, w:process(name, argv):exit())
		end
		w:boot_all "a b c"
		w:converge "a b c"
	end)

	if not ALL then return end

	for _, what in ipairs(LEFT) do
		world.it("W1 a founder of three is killed, and leaves " .. what[1], function(w)
			w:list { "a", "b", "c" }
			w:boot_all "a b"
			left(w, "c", what)
			w:boot "c"
			w:converge "a b c"
		end)

		world.it("W1 a joiner is killed, and leaves " .. what[1], function(w)
			w:founded "a b c"
			w:kill "c"
			w:list { "a", "b", { "c", state = "dead" }, "d" }
			left(w, "d", what)
			w:boot "d"
			w:converge "a b d"
		end)
	end

	world.it("W1 a sole founder is killed at every call", function(w)
		w:list { "a" }
		local count = 0
		for _, call in ipairs(CALLS) do
			for n = 1, MOST do
				if not killed(w, "a", doomed(call, n)) then break end
				count = count + 1
				comes_back(w)
			end
			w:kill "a"
			w:wipe "a"
			print(("    %s: %d kills so far"):format(call, count))
		end
		assert.is_true(count > 0, "nobody was killed")
	end)
end)
