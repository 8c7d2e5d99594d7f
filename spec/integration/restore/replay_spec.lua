-- Which etcd replays the WAL archive, and what a replay leaves.
-- SPDX-License-Identifier: MIT
local archived = require "spec.integration.archived"
local assert = require "luassert"
local base64 = require "core.crypto".base64
local cluster = require "spec.integration.cluster"
local database = require "etcd.storage.database"
local etcd_version = require "etcd.version"
local fs = require "core.fs"
local history = require "spec.integration.history"
local kept = require "spec.integration.kept"
local world = require "spec.integration.world"

local command = history.command
local WARNING = "this node cannot replay the WAL archive"

local function binary(version)
	return assert(etcd_version.path(assert(cluster.binary(version))))
end

local function use(w, path)
	w.policy.exec = ("{ %q, '--logger=zap' }"):format(path)
end

-- Returns a script that runs some shell code, and then an etcd.
local function wrapper(path, code, etcd)
	assert(fs.write(path, ('#!/bin/sh\n%s\nexec %s "$@"\n'):format(code, etcd), { mode = "0755" }))
	return path
end

-- Exports the end of the archive. Returns the file's revision and size.
local function export(w, ...)
	local path = w.root .. "/export.db"
	command(w, "a", 0, "backup", "--export", path, ...)
	local revision, size = database.revision(path), fs.stat(path).size
	assert(fs.remove(path))
	return revision, size
end

describe("after a disaster during an upgrade", function()
	local function archive_and_upgrade(w)
		use(w, binary "3.5")
		archived.start(w, "a", 'restore = "auto"')
		archived.put(w, "a", "only in the archive")
		assert.no_matches(WARNING, command(w, "a", 0, "check") .. w.machines.a.run:log())
		w:kill "a"
		use(w, binary "3.6")
	end

	local function restore_automatically(w, name)
		w:list { name }
		kept.keep(w, name)
		w:must_get(name, "k", "only in the archive")
	end

	world.it("a node without the old etcd is warned, and the advice restores every write", function(w)
		archive_and_upgrade(w)
		assert.matches(WARNING .. ".*etcd 3%.5.*upgrade%.from", command(w, "a", 0, "check"))
		w:list { "b" }
		w:boot("b"):says "upgrade.from"
		assert.matches("restore latest --etcd", command(w, "b", 3, "diagnose"):match "what to do:.*", 1, true)
		w:kill "b"
		local commands = {}
		for text in command(w, "b", 1, "restore", "latest"):gmatch "`etcd%-bootstrap ([^`]*)`" do table.insert(commands, text) end
		assert.same({ ("restore %s/policy.lua latest --etcd /path/to/etcd-3.5"):format(w:machine "b".dir) }, commands)
		assert.matches("is etcd 3%.6", command(w, "b", 1, "restore", "latest", "--etcd", binary "3.6"))
		history.restore(w, "b", "latest", "--etcd", binary "3.5")
		history.start(w, "b")
		w:must_get("b", "k", "only in the archive")
	end)

	world.it("an automatic restore replays with upgrade.from", function(w)
		archive_and_upgrade(w)
		w.policy.upgrade = ("{ from = %q }"):format(binary "3.5")
		assert.no_matches(WARNING, command(w, "a", 0, "check"))
		restore_automatically(w, "b")
	end)

	world.it("an automatic restore replays with etcd.previous, unless another user could have written it", function(w)
		archive_and_upgrade(w)
		local data = w:machine("a").data
		local previous = wrapper(data .. ".state/etcd.previous", "touch " .. w.root .. "/ran", binary "3.5")
		assert(fs.write(previous, world.read(previous), { mode = "0777" }))
		assert.matches("--etcd " .. previous, command(w, "a", 1, "restore", "latest", "--aside"), 1, true)
		assert.is_nil((fs.stat(w.root .. "/ran")))
		world.succeed("chmod", "700", previous)
		world.succeed("rm", "-r", data)
		restore_automatically(w, "a")
	end)
end)

describe("the supervisor", function()
	world.it("keeps a replaced etcd for the replay, and `check` warns once that is gone", function(w)
		local path = wrapper(w.root .. "/etcd", "", binary "3.5")
		use(w, path)
		archived.start(w, "a")
		wrapper(path, "", binary "3.6")
		local previous = w:machine "a".data .. ".state/etcd.previous"
		world.wait(function() return require "core.fs".stat(previous) end, 30, "the replaced etcd is saved")
		w:stop "a"
		local function warns()
			local run = w:beside("a", "check")
			assert.equal(0, run:exit())
			return run:log():find(WARNING, 1, true) ~= nil
		end
		assert.is_false(warns())
		assert(os.remove(previous))
		assert.is_true(warns())
	end)
end)

describe("a replay", function()
	world.it("accepts the etcd that wrote the archive after a downgrade was enabled", function(w)
		use(w, binary "3.6")
		archived.start(w, "a")
		assert(cluster.change(w:client "a", "/v3/maintenance/downgrade", { action = "ENABLE", version = "3.5.0" }))
		world.wait(function() return #history.listed(w, "a") > 1 end, 20, "the next series begins")
		archived.put(w, "a", "while downgrading")
		w:kill "a"
		assert.equal(archived.last_revision(w), (export(w)))
	end)

	world.it("that differs with another patch release names the snapshot's, and uses that if the node has it", function(w)
		local real = binary "3.5"
		use(w, real)
		archived.start(w, "a")
		w:must_put("a", "victim", "v")
		local first = history.listed(w, "a")[1]
		history.back_up(w, "a")
		assert(cluster.change(w:client "a", "/v3/kv/deleterange", { key = base64 "victim" }))
		archived.await(w, "a")
		w:kill "a"
		world.succeed("rm", "-f", ("%s/store/%s.json"):format(w.root, first), ("%s/store/%s.db"):format(w.root, first))
		-- Stands for a release that applies entries differently: its delete finds no key.
		local version = etcd_version.of(real)
		use(w, wrapper(w.root .. "/etcd", ('[ "$1" = --version ] && echo "etcd Version: 3.5.999" && exit\n'
			.. "sed -i s/victim/victom/g member/snap/db"), real))
		local output = command(w, "a", 1, "restore", "latest", "--aside")
		assert.matches(("3.5.999.*etcd %s.*restore %%S+ latest %%-%%-etcd"):format(version), output)
		assert.no_matches("allow%-mismatch", output)
		assert.no_matches("`[^`]*%-%-to%-index", output:match "%-%-etcd [^`]*`(.*)")
		w.policy.upgrade = ("{ from = %q }"):format(real)
		assert.equal(archived.last_revision(w), (export(w)))
	end)

	world.it("ends defragmented, and passes ETCD_UNSUPPORTED_ARCH from etcd.extra to etcd", function(w)
		w.etcd.extra = '{ ETCD_UNSUPPORTED_ARCH = "arm64" }'
		use(w, binary "3.6")
		archived.start(w, "a")
		for _ = 1, 8 do w:must_put("a", "k", ("x"):rep(1 << 20)) end
		local revision = archived.put(w, "a", "small")
		assert(cluster.call(w:client "a", "/v3/kv/compaction", { revision = tostring(revision), physical = true }, nil, 60))
		revision = archived.put(w, "a", "last")
		w:kill "a"
		assert.is_true(select(2, export(w)) < 1 << 20)
		use(w, wrapper(w.root .. "/etcd", '[ "$ETCD_UNSUPPORTED_ARCH" = arm64 ] || exit 1', binary "3.6"))
		assert.equal(revision, (export(w)))
		assert.matches(": ok", command(w, "a", 0, "backup", "--verify", "latest", "--replay"))
	end)
end)
