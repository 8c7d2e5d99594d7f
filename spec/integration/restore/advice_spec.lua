-- The checks of `restore` on real etcd, with an operator who runs the commands that a refusal prints.
-- SPDX-License-Identifier: MIT
local archived = require "spec.integration.archived"
local assert = require "luassert"
local busted = require "busted"
local cluster = require "spec.integration.cluster"
local fs = require "core.fs"
local gateway = require "etcd.gateway"
local history = require "spec.integration.history"
local kept = require "spec.integration.kept"
local login = require "etcd.login"
local proc = require "core.proc"
local world = require "spec.integration.world"

local command, follow = history.command, history.follow

describe("a refused restore", function()
	world.it("advises `recover` if the one survivor has newer writes, and --aside warns of them", function(w)
		history.configure(w)
		kept.founded(w, "a b c")
		history.back_up(w, "a", "old")
		w:must_put("a", "k", "new")
		w:must_get("b", "k", "new")
		history.kill(w, "b c")
		local refusal = command(w, "a", 4, "restore", "latest", "--cluster")
		for _, text in ipairs { refusal, command(w, "b", 4, "restore", "latest") } do
			assert.matches("has newer data.*`etcd%-bootstrap recover %S+ %-%-yes`", text)
			assert.not_matches("--aside", text, 1, true)
		end
		w:wipe "c"
		assert.not_matches("--aside", command(w, "c", 4, "restore", "latest", "--cluster"), 1, true)
		follow(w, "a", 0, refusal)
		w:must_get("a", "k", "new")

		history.kill(w, "a")
		local name = history.listed(w, "b")[1]
		assert.matches("sets aside newer writes", command(w, "b", 0, "restore", name, "--aside"))
		assert.not_matches("newer writes", command(w, "b", 0, "restore", name, "--aside"))
	end)

	world.it("keeps the point in its advice, and never turns production into a drill", function(w)
		archived.start(w, "a")
		local revision = tostring((archived.put(w, "a", "before")))
		archived.put(w, "a", "accident")
		command(w, "a", 2, "restore", "latest", "--to-revision", revision, "--cluster", "--yes", "--drill")
		kept.stop_all(w, "a")
		local refusal = command(w, "a", 4, "restore", "latest", "--to-revision", revision, "--cluster")
		world.succeed("rm", "-r", w:machine "a".data .. "/member/wal") -- the database alone shows the newer writes
		assert.matches("sets aside newer writes", follow(w, "a", 0, refusal))
		local name = history.listed(w, "a")[1]
		kept.keep(w, "a")
		w:must_get("a", "k", "before")
		history.back_up(w, "a")
		assert.matches("Restoring backup " .. name,
			command(w, "a", 4, "restore", "latest", "--to-revision", revision, "--cluster"), 1, true)
	end)

	world.it("names a password that has changed since the point, even in a dry run", function(w)
		history.configure(w)
		local file = w.root .. "/password"
		w.etcd.user, w.etcd.password_file = '"root"', ("%q"):format(file)
		assert(fs.write(file, "first\n", { mode = "0600" }))
		kept.founded(w, "a")
		for _, step in ipairs { { "user/add", { name = "root", password = "first" } }, { "role/add", { name = "root" } },
			{ "user/grant", { user = "root", role = "root" } }, { "enable", {} } } do
			assert(cluster.change(w:client "a", "/v3/auth/" .. step[1], step[2]))
		end
		local function change_password(password)
			local session = login.new { user = "root", password_file = file, scheme = "http" }
			assert(gateway.call({ endpoints = { w:client "a" }, api = "/v3", login = session }, "/auth/user/changepw",
				{ name = "root", password = password }))
			assert(fs.write(file, password .. "\n", { mode = "0600" }))
		end
		local name = history.back_up(w, "a")
		change_password "second"
		local refusal = command(w, "a", 4, "restore", name, "--cluster")
		assert.matches("root had another password.*%[cannot%-join%]", refusal)
		assert.matches("root had another password.*was a dry run", follow(w, "a", 4, refusal))
		assert.matches("%[cannot%-join%]", command(w, "a", 4, "restore", name, "--cluster", "--yes"))
		change_password "first"
		assert.not_matches("another password", command(w, "a", 4, "restore", name, "--cluster"))
		world.await_same({ "member" }, function() return fs.list(w:machine "a".data) end) -- the supervisor tries a write
	end)

	world.it("names a node with a full disk, which still stops on an override and cannot veto an emergency", function(w)
		history.configure(w)
		local disk = w:machine "b".dir .. "/disk"
		assert(fs.mkdir(disk))
		if assert(proc.run { "mount", "-t", "tmpfs", "-o", "size=400m", "tmpfs", disk }).status ~= 0 then
			return busted.pending "no rights to mount a file system"
		end
		local _ <close> = setmetatable({}, { __close = function() world.succeed("umount", "--lazy", disk) end })
		local function fill() proc.run { "sh", "-c", 'cat /dev/zero >>"$0"', disk .. "/filler" } end
		w:machine "b".data = disk .. "/data"
		kept.founded(w, "a b")
		local name = history.back_up(w, "a", "before")
		w:must_put("a", "k", ("accident"):rep(1 << 14)) -- leaves free pages, or the full disk would crash etcd
		w:must_put("a", "k", "accident")
		local status = cluster.status(w:client "a")
		assert(cluster.change(w:client "a", "/v3/kv/compaction", { revision = status.header.revision, physical = true }))
		assert.matches("was a dry run", command(w, "a", 4, "restore", name, "--cluster"))
		fill()
		local pid, refusal = kept.child(w, "b"), command(w, "a", 4, "restore", name, "--cluster", "--yes")
		assert.matches("node b could not join.*free space.*%-%-override cannot%-join", refusal)
		assert.equal(pid, kept.child(w, "b"))

		local function restore_despite_b(...)
			local run = w:beside("a", "restore", { name, "--cluster", "--yes", "--timeout", "120", ... })
			run:says("not voters yet: b", 60)
			assert.matches("node b could not join", run:log())
			world.await_match("cannot join the new cluster", function() return kept.get(w, "b", "/status").body end)
			assert.matches("MB of free space", command(w, "b", 4, "recover", "--rejoin"))
			assert(fs.remove(disk .. "/filler"))
			assert.equal(0, run:exit(120), run:log())
			w:must_get("b", "k", "before")
		end
		restore_despite_b("--override", "cannot-join")

		w:must_put("b", "k", "accident")
		history.kill(w, "a")
		w:wipe "a"
		kept.keep(w, "a"):says("no quorum", 60)
		fill()
		restore_despite_b()
	end)
end)
