-- Replaying Raft entries into a scratch etcd, and comparing the result with a later snapshot, on etcd 3.4 to 3.7.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local base64 = require "core.crypto".base64
local cluster = require "spec.integration.cluster"
local contents = require "etcd.storage.contents"
local database = require "etcd.storage.database"
local datadir = require "etcd.storage.datadir"
local etcd_version = require "etcd.version"
local fs = require "core.fs"
local http = require "core.http"
local proc = require "core.proc"
local protobuf = require "etcd.protobuf"
local raft_requests = require "etcd.raft_requests"
local scratch_etcd = require "restore.scratch_etcd"
local task = require "core.task"
local wal_tail = require "etcd.storage.wal_tail"
local world = require "spec.integration.world"

local PUT, COMPACTION, GRANT, CHECKPOINT, HEADER = 4, 7, 8, 11, 100 -- fields of etcdserverpb.InternalRaftRequest

local function request(kind, ...)
	return protobuf.field(kind, protobuf.encode(...)) .. protobuf.field(HEADER, protobuf.encode(1))
end

-- Starts a cluster of one member, and returns functions that use it.
local function source(w, binary)
	local self, count = { binary = assert(etcd_version.path(binary)), login = {} }, 0
	w:process("a", { binary, "--logger=zap", "--data-dir=" .. w:machine("a").data, "--bcrypt-cost=4", "--unsafe-no-fsync",
		"--heartbeat-interval=10", "--election-timeout=100", "--initial-cluster=default=" .. w:peer "a",
		"--listen-peer-urls=" .. w:peer "a", "--initial-advertise-peer-urls=" .. w:peer "a",
		"--listen-client-urls=" .. w:client "a", "--advertise-client-urls=" .. w:client "a" })
	w:must_work "a"

	function self.call(path, body)
		return cluster.call(w:client "a", "/v3/" .. path, body, nil, 20)
	end

	function self.etcdctl(arguments)
		local command = { "etcdctl", "--endpoints=" .. w:client "a", table.unpack(self.login) }
		for argument in arguments:gmatch "%S+" do table.insert(command, argument) end
		return world.succeed(table.unpack(command))
	end

	function self.snapshot()
		count = count + 1
		local path = ("%s/%d.db"):format(w.root, count)
		self.etcdctl("snapshot save " .. path)
		return path
	end

	-- Returns the requests between two snapshots.
	function self.requests(first, second)
		local tail <close> = wal_tail.open(datadir.at(w:machine("a").data).wal, assert(database.applied(first)))
		local last, requests = database.applied(second), {}
		self.etcdctl "alarm list" -- writes the commit index
		for _, entry in ipairs(assert(tail:read(math.maxinteger))) do
			if entry.index <= last and raft_requests.kind(entry.data) then table.insert(requests, entry.data) end
		end
		return requests
	end

	return self
end

local function difference(first, second)
	return contents.difference(assert(contents.summarize(first)), assert(contents.summarize(second)))
end

local function await_exit(pid)
	world.wait(function()
		return not (world.read(("/proc/%d/stat"):format(pid)) or ""):find "%) [^Z]"
	end, 20, "the scratch etcd has exited")
end

describe("a scratch etcd", function()
	for _, version in ipairs { "3.4", "3.5", "3.6", "3.7" } do
		world.it(version .. " rebuilds a snapshot from the previous one, and every change is a difference", function(w)
			local etcd = source(w, assert(cluster.binary(version)))
			for i = 1, 30 do w:must_put("a", "k" .. i % 20, ("v"):rep(i * 300)) end
			assert(etcd.call("lease/grant", { ID = "1", TTL = "600" }))
			etcd.etcdctl "put --lease=1 revoked v"
			local first = etcd.snapshot()
			local previous = first
			local function change(arguments, expected)
				etcd.etcdctl(arguments)
				if arguments == "auth enable" then etcd.login = { "--user=root:hunter2" } end
				local current = etcd.snapshot()
				local found = difference(previous, current)
				assert.matches(expected, found or "nothing")
				assert.not_matches("hunter", found or "")
				previous = current
			end

			change("put k1 hunter", "the revision %(32 and 33%); the contents of keys$")
			change("del --prefix k1", "the number of keys %(21 and 10%)$")
			change("compaction --physical 34", "^nothing$")
			change("defrag", "^nothing$")
			assert(etcd.call("lease/grant", { ID = "2", TTL = "600" }))
			change("put --lease=2 leased v", "the number of leases.* %(1 and 2%)$")
			change("lease revoke 1", "the number of leases.* %(2 and 1%)$")
			local alarm = { action = "ACTIVATE", alarm = "NOSPACE", memberID = "1" }
			assert(etcd.call("maintenance/alarm", alarm))
			assert.is_nil(etcd.call("kv/put", { key = base64 "rejected" }))
			local alarmed = etcd.snapshot()
			change("alarm disarm", "^nothing$")
			change("user add root:hunter1", "the number of users %(0 and 1%)")
			change("role add root", "the number of roles %(0 and 1%)")
			change("user grant-role root root", "the contents of users")
			change("role grant-permission root read k", "the contents of roles")
			local password = assert(proc.run { "etcdctl", "--endpoints=" .. w:client "a", "user", "passwd", "root",
				"--interactive=false", input = "hunter2\n", timeout = 60 })
			assert.equal(0, password.status, password.stderr)
			change("get k", "differ in the auth revision")
			assert.is_false(database.auth_enabled(previous))
			change("auth enable", "whether authentication is enabled %(false and true%)$")
			assert.is_true(database.auth_enabled(previous))
			assert.is_nil(etcd.call("kv/put", { key = base64 "anonymous" }))
			etcd.etcdctl "put authenticated v"
			etcd.etcdctl "lease grant 600" -- on etcd 3.4, this is beyond the snapshot's consistent index
			local second = etcd.snapshot()

			local before = world.read(first)
			local scratch <close> = assert(scratch_etcd.start(first, w.root .. "/scratch", etcd.binary))
			assert.equal(32, scratch:revision())
			assert(scratch:send(etcd.requests(first, second)))
			assert.equal(37, scratch:revision())
			local replayed = assert(scratch:finish())
			assert.is_nil(difference(second, replayed))
			assert.is_false(database.compacting(replayed))
			assert.is_true(before == world.read(first))

			local full <close> = assert(scratch_etcd.start(alarmed, w.root .. "/alarmed", etcd.binary))
			assert(full:send { request(PUT, "k", "v") })
			assert.equal(36, full:revision())

			etcd.etcdctl "put more v"
			local third = etcd.snapshot()
			local again <close> = assert(scratch_etcd.start(second, w.root .. "/again", etcd.binary))
			assert(again:send(etcd.requests(second, third)))
			assert.is_nil(difference(third, assert(again:finish())))
		end)
	end

	world.it("reports exact revisions above 1e9 across batches, in a private directory with a long path", function(w)
		local etcd = source(w, world.etcd)
		w:must_put("a", "k", "v")
		world.succeed("etcdutl", "snapshot", "restore", etcd.snapshot(), "--data-dir=" .. w.root .. "/bumped",
			"--bump-revision=123456789000", "--mark-compacted")
		local dir, revision = w.root .. "/" .. ("long"):rep(50), 123456789002
		local descriptors = #fs.list "/proc/self/fd"
		local scratch <close> = assert(scratch_etcd.start(datadir.at(w.root .. "/bumped").database, dir, etcd.binary))
		assert.equal("700", ("%o"):format(fs.stat(dir).mode & 511))
		for _, step in ipairs { { 0, 1 }, { 1, 1 }, { 10000, 1 }, { 5, 1400000 } } do
			local requests = {}
			for i = 1, step[1] do requests[i] = request(PUT, "k" .. i, ("v"):rep(step[2])) end
			assert(scratch:send(requests))
			assert.is_true(scratch.sent - scratch.applied <= 4096 and scratch.last - scratch.sent < 4096)
			revision = revision + step[1]
			assert.equal(revision, scratch:revision())
		end
		for behind = 50, 0, -1 do assert(scratch:send { request(COMPACTION, revision - behind) }) end
		local path, rows = assert(scratch:finish()), 0
		assert(database.each(path, "key", function(_, row)
			rows = rows + (row == "" and 0 or 1)
			return true
		end))
		assert.same({ 10001, revision }, { rows, scratch_etcd.verify(path) })
		assert.matches("has already finished", select(2, scratch:send { request(PUT, "k", "v") }))
		assert.is_true(#fs.list "/proc/self/fd" <= descriptors + 1) -- etcd's output

		local resumed <close> = assert(scratch_etcd.start(path, w.root .. "/resumed", etcd.binary))
		assert.same({}, database.keys(datadir.at(w.root .. "/resumed").database, "members_removed"))
		assert(resumed:send { request(PUT, "k", "v") })
		assert.equal(revision + 1, (database.revision(assert(resumed:finish()))))
	end)

	world.it("expires no lease, and accepts entries after elections have timed out", function(w)
		local etcd = source(w, world.etcd)
		-- The source could expire a lease of one second before it has stopped.
		local granting <close> = assert(scratch_etcd.start(etcd.snapshot(), w.root .. "/granting", etcd.binary))
		assert(granting:send { request(GRANT, 1, 1) })
		local dir = w.root .. "/scratch"
		local scratch <close> = assert(scratch_etcd.start(assert(granting:finish()), dir, etcd.binary))
		assert(scratch:send { request(PUT, "k", "v", 1) })
		assert.equal(2, scratch:revision())
		world.wait(function()
			local metrics = assert(http.request { url = "http://localhost/metrics", socket = dir .. "/localhost:4" })
			return metrics.body:find "\netcd_server_has_leader 0"
		end, 20, "the member has given up on its leader")
		assert(scratch:send { request(PUT, "k", "v", 1) })
		assert.equal(3, scratch:revision())
		local summary = assert(contents.summarize(assert(scratch:finish())))
		assert.same({ 1, 1 }, { summary.keys.count, summary.attached_leases.count })
	end)

	world.it("stores lease checkpoints on etcd 3.5 only if the cluster did", function(w)
		local etcd = source(w, assert(cluster.binary "3.5"))
		assert(etcd.call("lease/grant", { ID = "1", TTL = "360" }))
		local function checkpoint(path, name, binary, remaining)
			local scratch <close> = assert(scratch_etcd.start(path, w.root .. "/" .. name, binary))
			assert(scratch:send { request(CHECKPOINT, protobuf.encode(1, remaining)) })
			local result, stored = assert(scratch:finish()), nil
			assert(database.each(result, "lease", function(_, lease)
				stored = protobuf.decode(lease)[3] or 0
				return true
			end))
			return stored, result
		end
		local persisting, snapshot = w.root .. "/persisting", etcd.snapshot()
		assert(fs.write(persisting, ([[#!/bin/sh
			sed -i 's/{/{"experimental-enable-lease-checkpoint":true,"experimental-enable-lease-checkpoint-persist":true,/' etcd.json
			exec %s "$@"]]):format(etcd.binary), { mode = "0755" }))
		assert.equal(0, (checkpoint(snapshot, "plain", etcd.binary, 60)))
		local remaining, with_checkpoint = checkpoint(snapshot, "source", persisting, 60)
		assert.equal(60, remaining)
		assert.equal(0, (checkpoint(with_checkpoint, "renewed", etcd.binary, 0)))
		assert.equal(0, (checkpoint(with_checkpoint, "upgraded", assert(etcd_version.path(cluster.binary "3.6")), 0)))
	end)

	world.it("fails with the cause, and then returns no database", function(w)
		local etcd = source(w, world.etcd)
		local snapshot = etcd.snapshot()
		local function start(name, path, binary)
			return scratch_etcd.start(path or snapshot, w.root .. "/" .. name, binary or etcd.binary)
		end
		assert.equal("conflict", select(3, start "a"))
		assert.matches("etcdutl snapshot restore failed on .*none", select(2, start("1", w.root .. "/none")))
		assert.equal("missing", select(3, start("2", nil, w.root .. "/none")))
		assert.matches("(/bin/false) exited with status 1", select(2, start("3", nil, "/bin/false")), 1, true)

		local crashed <close> = assert(start "4")
		assert(crashed:send { "\255" })
		assert.matches("exited with status 2: panic: ", select(2, crashed:finish()))
		assert.matches("panic: ", select(2, crashed:send {}))

		local killed <close> = assert(start "5")
		assert(killed:send { request(PUT, "k", "v") })
		killed.child:kill "KILL"
		assert.matches("was killed by signal 9", select(2, killed:revision()))
		assert.is_nil(killed:finish())
	end)

	world.it("ends when its task is cancelled, or its parent is killed", function(w)
		local etcd = source(w, world.etcd)
		local snapshot = etcd.snapshot()
		local function wrapper(name, command)
			local path = ("%s/%s.sh"):format(w.root, name)
			assert(fs.write(path, ('#!/bin/sh\n[ "$1" = --version ] && exit 1\necho $$ >pid\nexec %s\n'):format(command),
				{ mode = "0755" }))
			return path
		end
		local function pid_in(dir)
			return world.wait(function() return tonumber(world.read(dir .. "/pid") or "") end, 20, "etcd has started")
		end
		local starting = task.spawn(scratch_etcd.start, snapshot, w.root .. "/starting", wrapper("slow", "sleep 600"))
		local pid = pid_in(w.root .. "/starting")
		starting:cancel()
		await_exit(pid)

		local binary = wrapper("etcd", etcd.binary .. ' "$@"')
		do
			local _ <close> = assert(scratch_etcd.start(snapshot, w.root .. "/closed", binary))
		end
		await_exit(pid_in(w.root .. "/closed"))

		world.write(w.root .. "/parent.lua", [[
			local scratch <close> = assert(require "restore.scratch_etcd".start(...))
			io.stderr:write "started\n"
			require "core.task".sleep(600)]])
		local parent = w:process("b", { world.binary, "lua", w.root .. "/parent.lua", snapshot, w.root .. "/orphan", binary })
		parent:says "started"
		parent:kill "KILL"
		await_exit(pid_in(w.root .. "/orphan"))
	end)
end)
