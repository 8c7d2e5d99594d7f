-- `recover` on real etcd, including the commands and output of docs/runbooks/quorum-lost.md.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local base64 = require "core.crypto".base64
local cluster = require "spec.integration.cluster"
local database = require "etcd.storage.database"
local datadir = require "etcd.storage.datadir"
local etcd = require "core.etcd"
local etcd_version = require "etcd.version"
local fs = require "core.fs"
local kept = require "spec.integration.kept"
local pki = require "spec.integration.pki"
local proc = require "core.proc"
local world = require "spec.integration.world"

local function recover(w, name, status, arguments)
	local run = w:beside(name, "recover", arguments)
	assert.equal(status, run:exit(60), run:log())
	return run:log(), run:stdout()
end

local function checksums(dir)
	return world.succeed("sh", "-c", 'cd "$0" && find . -type f | sort | xargs cksum', dir)
end

local function normalized(text)
	return (text:gsub("/%S+%.lua", "POLICY"):gsub("%f[%w]%x*%d%x*%f[%W]", "N"):gsub(" +", " "))
end

-- Returns a function that runs the runbook's next command and compares its output.
local function runbook(w)
	local blocks = assert(world.read "docs/runbooks/quorum-lost.md")
		:gmatch "```console\n(%a)%$ etcd%-bootstrap recover([^\n]*)\n(.-)```"
	return function(status)
		local name, flags, expected = blocks()
		local arguments = {}
		for flag in flags:gmatch "%S+" do table.insert(arguments, flag) end
		local _, output = recover(w, name, status, arguments)
		expected = normalized(expected:gsub("^%.%.%.\n", ""))
		assert.equal(expected, normalized(output):sub(-#expected))
	end
end

-- Shortens the waits for an election and for a client port that does not respond, and forces Raft snapshots.
local function hurry(w)
	for name in ("a b c d"):gmatch "%S" do
		w:machine(name).env = { ETCD_ELECTION_TIMEOUT = "500", ETCD_HEARTBEAT_INTERVAL = "100", ETCD_SNAPSHOT_COUNT = "5" }
	end
	w.etcd.probe_timeout = "2"
end

describe("recover", function()
	world.it("follows the runbook beside supervisors", function(w)
		hurry(w)
		w.policy.marker = ("file { path = %q }"):format(w.root .. "/marker.json")
		local old, step = kept.founded(w, "a b c"), runbook(w)
		w:must_put("a", "k", "v")
		assert.matches("has quorum.*%[recovery%]", (recover(w, "a", 4, { "--yes" })))
		w:stop "b"
		w:stop "c"
		w:wipe "c"
		kept.keep(w, "c")
		local child = kept.child(w, "a")
		step(4)
		assert.same({ child, {} }, { kept.child(w, "a"), w:asides "a" })
		step(0)
		local new = w:converge "a c"
		assert.not_equal(old, new)
		assert.matches(etcd.hex(new), world.read(w.root .. "/marker.json"))
		kept.keep(w, "b")
		assert.matches("policy.lua --rejoin --yes", kept.person(w, "b"), 1, true)
		step(0)
		world.invariant(assert.equal, new, w:converge "a b c")
		w:must_get("b", "k", "v")
		assert.is_true(tonumber(cluster.status(w:client "b").header.revision) > 1000000000)
		assert.same({ 1, 1 }, { #w:asides "a", #w:asides "b" })
		recover(w, "b", 4, { "--rejoin", "--yes" })
		kept.stop_all(w, "a b c")
	end)

	world.it("keeps committed and uncommitted writes that are only in a separate WAL", function(w)
		for name in ("a b"):gmatch "%S" do
			w:machine(name, { volume = "disk", env = { ETCD_BACKEND_BATCH_INTERVAL = "1h" } })
		end
		w.policy.backup = ("{ to = directory { path = %q } }"):format(w.root .. "/backups")
		local old = w:founded "a b"
		local name = w:leader "a b"
		local node = w:machine(name)
		local place = datadir.at(node.data, node.wal)
		for i = 1, 20 do w:must_put(name, "k" .. i, ("v"):rep(i * 5001)) end
		assert(cluster.call(w:client(name), "/v3/lease/grant", { ID = "7", TTL = "600" }))
		assert(cluster.call(w:client(name), "/v3/kv/txn", { -- succeeds only if it is replayed before the revision is bumped
			compare = { { key = base64 "k20", target = "MOD", result = "LESS", mod_revision = "1000" } },
			success = { { request_put = { key = base64 "txn", value = base64 "v", lease = "7" } } },
		}))
		w:pause(name == "a" and "b" or "a")
		assert.is_falsy(cluster.call(w:client(name), "/v3/kv/put", { key = base64 "tail", value = base64 "v" }, nil, 2))
		w:kill "a"
		w:kill "b"
		local log = datadir.extent(place)
		assert.is_true(database.applied(place.database) < log.committed and log.committed < log.index)
		local before = { checksums(node.data .. "/member"), checksums(node.wal) }
		recover(w, name, 0, { "--yes" })
		assert.matches("already recovered", (recover(w, name, 0, { "--yes" })))
		assert.is_false(datadir.read(place).unused)
		local aside = w:asides(name)[1]
		assert.same({ "member", aside }, fs.list(node.data))
		assert.same(before, { checksums(node.data .. "/" .. aside), checksums(node.wal .. aside:match "%..*") })
		w:boot(name)
		for i = 1, 20 do w:must_get(name, "k" .. i, ("v"):rep(i * 5001)) end
		w:must_get(name, "tail", "v")
		w:must_get(name, "txn", "v")
		local backup = w:beside(name, "backup")
		assert.equal(0, backup:exit())
		assert.matches('"restored_from":"' .. etcd.hex(old),
			world.read(("%s/backups/%s.json"):format(w.root, backup:stdout():match "[%w-]+")))
	end)

	world.it("is followed by a backup that an automatic restore can use, without a supervisor", function(w)
		local store = w.root .. "/backups"
		local function await_backup(id)
			world.wait(function()
				local finish = kept.child(w, "a")
				return table.concat(assert(fs.list(store)), " "):find(etcd.hex(id) .. "%S+%.json%f[ \0]")
					and (not finish or (world.read(("/proc/%d/environ"):format(finish)) or "") == "")
			end, 20, "finish has backed up the new cluster and exited")
		end
		hurry(w)
		w.policy.backup = ('{ to = directory { path = %q }, restore = "auto" }'):format(store)
		w:founded "a"
		assert.equal(0, w:beside("a", "backup"):exit())
		w:must_put("a", "after the backup", "v")
		w:stop "a"
		recover(w, "a", 0, { "--yes" })
		w:boot "a"
		await_backup(w:converge "a")
		w:stop "a"
		w:wipe "a"
		w:boot "a"
		await_backup(w:converge "a")
		w:must_get("a", "after the backup", "v")
	end)

	world.it("works as root beside an unprivileged supervisor, with mutual TLS and authentication", function(w)
		if proc.uid() ~= 0 then pending "requires root" end
		hurry(w)
		local dir = pki.authority(w.root .. "/pki")
		pki.issue(dir, "node", { w:address "a", w:address "b", "127.0.0.1" })
		w.scheme, w.tls = "https", { ca = dir .. "/ca.crt", cert = dir .. "/node.crt", key = dir .. "/node.key" }
		local files = ("@ca = %q, @cert = %q, @key = %q, @client_auth = true, "):format(w.tls.ca, w.tls.cert, w.tls.key)
		w.etcd.scheme, w.etcd.peer_scheme = '"https"', '"https"'
		w.etcd.tls = "{ " .. files:gsub("@", "") .. files:gsub("@", "peer_") .. "}"
		w.etcd.user, w.etcd.password_file = '"root"', ("%q"):format(dir .. "/password")
		w.policy.keep = "{ interval = 0.5, listen = false }"
		assert(fs.write(dir .. "/password", "secret", { mode = "0600" }))
		w:list { "a", "b" }
		world.succeed("cp", world.binary, assert(etcd_version.path(world.etcd)), dir)
		w.policy.exec = ("{ %q }"):format(dir .. "/" .. world.etcd:match "[^/]+$")
		world.succeed("chown", "-R", "65534:65534", w.root)
		local service = { verb = "supervise", wrap = { "setpriv", "--reuid=65534", "--regid=65534", "--clear-groups",
			"sh", "-c", 'shift; exec "$0" "$@"', dir .. "/" .. world.binary:match "[^/]+$" } }
		local function etcdctl(name, ...)
			return assert(proc.run { timeout = 30, "etcdctl", "--endpoints=" .. w:client(name), "--cacert=" .. w.tls.ca,
				"--cert=" .. w.tls.cert, "--key=" .. w.tls.key, ... }).stdout
		end
		w:boot_all("a b", service)
		w:converge "a b"
		etcdctl("a", "user", "add", "root:secret")
		etcdctl("a", "user", "grant-role", "root", "root")
		etcdctl("a", "auth", "enable")
		assert.equal("OK\n", etcdctl("a", "--user=root:secret", "put", "k", "v"))
		w:stop "b"
		w:wipe "b"
		w:boot("b", service)
		recover(w, "a", 0, { "--yes" })
		world.wait(function() return etcdctl("b", "--user=root:secret", "get", "k") == "k\nv\n" end, 30, "b has the key")
		assert.equal("", etcdctl("b", "get", "k"))
		kept.stop_all(w, "a b") -- find fails if a temporary file is renamed under it
		assert.equal("", world.succeed("find", w.machines.a.data, w.machines.a.data .. ".state", "!", "-uid", "65534"))
	end)

	world.it("refuses behind another survivor, and lets nodes join while an old member runs", function(w)
		hurry(w)
		w:founded "a b c d"
		w:kill "a"
		w:must_put("b", "k", "late")
		w:kill "c"
		w:kill "d"
		assert.matches("b is further ahead %(commit index.*%[survivors%]", (recover(w, "a", 4, { "--yes" })))
		w:stop "b"
		w:boot("b"):says "info: starting etcd"
		world.wait(function() return datadir.read(datadir.at(w:machine("b").data)).locked end, 20, "b runs")
		assert.matches("stop its service", (recover(w, "b", 4, { "--yes" })))
		assert.matches("b is further ahead", (recover(w, "a", 4, { "--yes" })))
		assert.same({ "member" }, fs.list(w:machine("a").data))
		w:stop "b"
		w:boot("a"):says "info: starting etcd"
		recover(w, "b", 0, { "--yes" })
		w:wipe "c"
		w:boot_all "b c"
		w:must_work "c"
		assert.equal(0, w:beside("c", "finish"):exit())
		w:must_get("c", "k", "late")
		assert.is_nil(w:machine("a").run.done)
		local status, returned = w:ends "d"
		assert.equal(4, status)
		assert.matches("--rejoin --yes", returned:log(), 1, true)
	end)
end)
