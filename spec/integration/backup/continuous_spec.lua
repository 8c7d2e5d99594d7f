-- Continuous backup and point-in-time restore on real etcd.
-- SPDX-License-Identifier: MIT
local archived = require "spec.integration.archived"
local assert = require "luassert"
local busted = require "busted"
local chunk = require "backup.archive.chunk"
local cluster = require "spec.integration.cluster"
local crypto = require "core.crypto"
local database = require "etcd.storage.database"
local fs = require "core.fs"
local gateway = require "etcd.gateway"
local history = require "spec.integration.history"
local json = require "core.json"
local kept = require "spec.integration.kept"
local task = require "core.task"
local world = require "spec.integration.world"

local command = history.command

local function delete(w, name, key)
	assert(cluster.change(w:client(name), "/v3/kv/deleterange", { key = crypto.base64(key) }))
end

local function revoke_leases(w, name)
	local via = { endpoints = { w:client(name) }, api = "/v3" }
	for _, lease in ipairs(assert(gateway.call(via, "/lease/leases", {})).leases) do
		gateway.call(via, "/lease/revoke", { ID = lease.ID })
	end
end

-- Exports a point, and returns the revision of the file.
local function exported(w, name, ...)
	local path = w.root .. "/export.db"
	command(w, name, 0, "backup", "--export", path, ...)
	world.succeed("etcdutl", "snapshot", "restore", path, "--data-dir", w.root .. "/checked")
	local revision = database.revision(path)
	world.succeed("rm", "-r", path, w.root .. "/checked")
	return revision
end

describe("with backup.continuous", function()
	world.it("an automatic restore has the writes of two coordinators, and nodes agree on its revision", function(w)
		archived.start(w, "a b c", 'restore = "auto", compress = "zstd"')
		archived.put(w, "a", "first")
		local first = kept.keeper(w, "a b c")
		local others = kept.others("a b c", first)
		w:must_put(first, "unarchived", "at the time of the crash")
		w:kill(first)
		archived.put(w, others[1], "second")
		assert.equal(1, #archived.ranges(w, others[1]))
		assert.equal(1, #history.listed(w, others[1]))
		history.kill(w, table.concat(others, " "))

		local revision = archived.last_revision(w)
		w:list { "d", "e", "f" }
		history.start(w, "d e f")
		w:must_get("e", "k", "second")
		w:must_get("f", "unarchived", "at the time of the crash")
		-- The old coordinator's lease is restored too. Its expiry deletes a key, which takes one revision.
		for name in ("d e f"):gmatch "%S" do
			w:must_get(name, "/etcd-bootstrap/keeper", nil)
			assert.equal(revision + 1000000000 + 1, history.revision(w, name))
		end
	end)

	world.it("a delete is found, undone, and undone again at another point", function(w)
		archived.start(w, "a")
		local early = archived.put(w, "a", "early")
		local earliest = archived.ranges(w, "a")[1].from.time
		world.wait(function() return task.time() >= earliest end, 5, "the clock reaches the restorable range")
		local between = task.time()
		local late = archived.put(w, "a", "late")
		delete(w, "a", "k")
		w:must_put("a", "other", "after the delete")
		local last = archived.await(w, "a")

		local listed = json.decode(command(w, "a", 0, "backup", "--changes", "--prefix", "k", "--since", "1h", "--json"))
		local operations = {}
		for i, change in ipairs(listed.changes) do operations[i] = change.operation .. " " .. change.key end
		assert.same({ "put k", "put k", "delete k" }, operations)
		local index = listed.changes[3].index
		assert.matches(index .. "  %-  +delete +k\n", command(w, "a", 0, "backup", "--changes"))
		assert.matches(" to " .. last .. ", indexes ", command(w, "a", 0, "backup", "--list"), 1, true)
		assert.equal(last, exported(w, "a"))
		assert.equal(late, exported(w, "a", "--to-index", tostring(index - 1)))
		assert.matches("does not reach revision " .. last + 1,
			command(w, "a", 1, "backup", "--export", w.root .. "/x", "--to-revision", tostring(last + 1)))

		w:stop "a"
		local time = os.date("!%Y-%m-%dT%H:%M:%S", math.floor(between)) .. (".%06dZ"):format(between % 1 * 1e6 // 1)
		assert.equal(early, exported(w, "a", "--to-time", time))
		history.restore(w, "a", "latest", "--aside", "--to-revision", tostring(early))
		kept.keep(w, "a")
		w:must_get("a", "k", "early")
		archived.await_base(w, "a")
		local first_attempt = archived.put(w, "a", "in the first new timeline")
		local original = history.listed(w, "a")[1]
		assert.matches("delete +k\n", command(w, "a", 0, "backup", "--changes", "--from", original))
		assert.equal(late, exported(w, "a", "--from", original, "--to-index", tostring(index - 1)))
		w:stop "a"
		history.restore(w, "a", "latest", "--aside", "--to-revision", tostring(late))
		history.start(w, "a")
		w:must_get("a", "k", "late")
		assert.is_nil((w:get("a", "other")))
		assert.is_true(history.revision(w, "a") > first_attempt)
	end)

	world.it("the archive keeps its timeline when all leases are revoked", function(w)
		archived.start(w, "a", "keep = 1")
		local before = archived.put(w, "a", "before")
		archived.put(w, "a", "overwritten")
		revoke_leases(w, "a")
		history.back_up(w, "a")
		local after = archived.put(w, "a", "after")
		for _, revision in ipairs { before, after } do
			assert.equal(revision, exported(w, "a", "--to-revision", tostring(revision)))
		end
		assert.equal(1, #archived.ranges(w, "a"))
	end)

	world.it("a rollback still counts if its cluster is lost before its first backup", function(w)
		archived.start(w, "a", 'restore = "auto"')
		local good = archived.put(w, "a", "good")
		archived.put(w, "a", "accident")
		w:kill "a"
		history.restore(w, "a", "latest", "--aside")
		history.restore(w, "a", "latest", "--aside", "--to-revision", tostring(good))
		w:list { "d" }
		history.start(w, "d")
		w:must_get("d", "k", "good")
		w:kill "d"
		w:list { "e" }
		history.restore(w, "e", "latest")
		history.start(w, "e")
		w:must_get("e", "k", "good")
	end)

	world.it("a node joins a drill by repeating its restore with the point that the first node printed", function(w)
		archived.start(w, "a")
		archived.put(w, "a", "first")
		w:list { "d", "e", "f" }
		local name, index, id = command(w, "d", 0, "restore", "latest", "--drill")
			:match "(%S+) %-%-to%-index (%d+) was restored as new cluster (%x+)"
		archived.put(w, "a", "second")
		assert.are_not.equal(id, history.restore(w, "e", "latest", "--drill"))
		assert.equal(id, history.restore(w, "d e f", name, "--to-index", index, "--drill", "--aside"))
	end)

	world.it("a restored cluster archives without waiting for the old coordinator's lease", function(w)
		history.configure(w, "continuous = 0.3")
		local slow = { keep = ("{ interval = 0.5, lease = 3600, listen = %q }"):format(w:address "a" .. ":2382") }
		kept.founded(w, "a", slow)
		archived.await_base(w, "a")
		archived.put(w, "a", "before")
		w:stop "a"
		history.restore(w, "a", history.listed(w, "a")[1], "--aside")
		kept.keep(w, "a", slow):says "is now the coordinator"
		archived.await_base(w, "a")
		archived.put(w, "a", "after")
	end)

	world.it("a missing or damaged chunk is refused by name, and an automatic restore waits", function(w)
		local store = archived.start(w, "a", 'restore = "auto"')
		local good, before = archived.put(w, "a", "good")
		local _, lost = archived.put(w, "a", "lost")
		archived.put(w, "a", "beyond")
		w:kill "a"
		local path = store .. "/" .. lost.name
		local bytes, way_out = world.read(path), ("index %d (revision %d"):format(before.last, good)
		for _, damage in ipairs { bytes:sub(1, -2), (bytes:gsub("lost", "LOST")), "", false } do
			if damage then world.write(path, damage) else assert(fs.remove(path)) end
			local output = command(w, "a", 1, "restore", "latest", "--aside")
			assert.matches(lost.name, output, 1, true)
			assert.matches(way_out, output, 1, true)
		end
		assert.matches("put +k\n.*put +k\n", command(w, "a", 1, "backup", "--changes"))
		assert.same({}, w:asides "a")

		w:list { "d" }
		w:boot("d"):says(lost.name)
		assert.is_false(w:has_log "d")
		local advice = command(w, "d", 3, "diagnose"):match "what to do:.*"
		assert.matches("%-%-to%-index " .. before.last .. ".*stop the service on all nodes", advice)
		assert.no_matches(" latest", advice)
		w:kill "d"
		history.restore(w, "d", "latest", "--to-index", tostring(before.last))
		history.start(w, "d")
		w:must_get("d", "k", "good")
	end)

	world.it("damaged snapshots are replaced by the last intact one, and a wrong revision is refused", function(w)
		local store = archived.start(w, "a")
		archived.put(w, "a", "before the second snapshot")
		local second = history.back_up(w, "a")
		archived.put(w, "a", "before the third snapshot")
		local third = history.back_up(w, "a")
		archived.put(w, "a", "good")
		archived.put(w, "a", "last")
		w:kill "a"
		local files = archived.files(w)
		local file, revision, good = files[#files], files[#files].revision, files[#files - 1].revision
		for _, name in ipairs { second, third } do world.write(("%s/%s.db"):format(store, name), "damaged") end
		assert.equal(revision, exported(w, "a"))

		local path = store .. "/" .. file.name
		local parts = { world.read(path) }
		local header = assert(chunk.split(function() return table.remove(parts) end)()).header
		world.write(path, assert(chunk.encode({}, header, {})))
		assert.matches(("gives revision %d at index %d, where the cluster had revision %d.*%%(revision %d,")
			:format(good, file.last, revision, good), command(w, "a", 1, "restore", "latest", "--aside"))
		assert.equal(good, exported(w, "a", "--allow-mismatch"))
	end)

	world.it("latest is the snapshot if the archive ends while that was being taken", function(w)
		local store = archived.start(w, "a", "keep = 1")
		local _, before = archived.put(w, "a", "before the snapshot")
		local _, last = archived.put(w, "a", "last in the archive")
		archived.put(w, "a", "only in the snapshot")
		local path = ("%s/%s.json"):format(store, history.back_up(w, "a"))
		w:kill "a"
		local meta = json.decode(world.read(path))
		meta.archive.index = before.last
		world.write(path, json.encode(meta))
		for _, file in ipairs(archived.files(w)) do assert(fs.remove(store .. "/" .. file.name)) end
		world.write(store .. "/" .. last.name, "never read")
		assert.equal(meta.revision, exported(w, "a"))
	end)

	world.it("another minor version of etcd is refused, unless the operator names the right one", function(w)
		local other, why = cluster.binary(world.etcd_version():find "^3%.7" and "3.6" or "3.7")
		if not other then busted.pending(why) end
		archived.start(w, "a")
		archived.put(w, "a", "archived")
		w:kill "a"
		w.policy.exec = ("{ %q }"):format(other)
		local code, run = w:ends("a", { verb = "restore", "latest", "--aside" })
		assert.equal(1, code)
		assert.matches("written by etcd 3%.%d.*can be restored is the snapshot", run:log())
		assert.equal(1, (w:ends("a", { verb = "restore", "latest", "--aside", "--etcd", other })))
		assert.equal(other:find "3%.6" and 1 or 0, (w:ends("a", { verb = "restore", "latest", "--aside", "--etcd", world.etcd })),
			"only a newer etcd can take over the result")
	end)

	world.it("a write just before all nodes stop is archived, and so is a restored cluster that lacks a member", function(w)
		archived.start(w, "a b c")
		archived.put(w, "a", "the archiver has started")
		w:must_put("a", "k", "before the stop")
		kept.stop_together(w, "a b c")
		history.restore(w, "a b", "latest", "--aside")
		for _, name in ipairs { "a", "b" } do kept.keep(w, name) end
		w:must_get("a", "k", "before the stop")
		world.wait(function() return #history.listed(w, "a") == 2 end, 20, "the restored cluster has a snapshot")
		archived.put(w, "a", "without c")
		history.kill(w, "a b")
		world.wait(function() return kept.running(w) == 0 end, 10, "every etcd has exited")
	end)

	world.it("a follower that stops beside a serving cluster leaves the archive to the coordinator", function(w)
		history.configure(w, 'continuous = "10m"')
		kept.founded(w, "a b c")
		local coordinator = kept.keeper(w, "a b c")
		local followers = kept.others("a b c", coordinator)
		w:must_put(followers[1], "k", "new")
		local revision = history.revision(w, followers[1])
		kept.stop_together(w, followers[1])
		for _, file in ipairs(archived.files(w)) do assert.is_true(file.revision < revision) end
		w:kill(coordinator)
		kept.stop_together(w, followers[2])
		assert.is_true(archived.last_revision(w) >= revision)
	end)

	world.it("a rollback on the coordinator archives every write that was acknowledged during it", function(w)
		archived.start(w, "a b c")
		local good, node = archived.put(w, "a", "good"), kept.keeper(w, "a b c")
		local url, put = w:client(kept.others("a b c", node)[1]), { key = crypto.base64 "k" }
		local old, last = cluster.status(url).header.cluster_id, nil
		local rollback = w:beside(node, "restore", { "latest", "--to-revision", tostring(good), "--cluster", "--yes" })
		world.wait(function()
			local response = gateway.call({ endpoints = { url }, api = "/v3" }, "/kv/put", put)
			if not response or response.header.cluster_id ~= old then return true end
			last = response.header.revision
		end, 120, "the old cluster stops", 0.005)
		assert.equal(0, rollback:exit(180), rollback:log())
		w:must_get("a", "k", "good")
		assert.equal(tonumber(last), exported(w, node, "--to-revision", last))
	end)

	world.it("recover refuses a survivor that has less than the archive", function(w)
		archived.start(w, "a b c")
		local stale = kept.others("a b c", kept.keeper(w, "a b c"))[1]
		local others = kept.others("a b c", stale)
		archived.put(w, "a", "old")
		w:must_get(stale, "k", "old")
		w:stop(stale) -- the etcd of a killed supervisor could still receive the next write
		archived.put(w, others[1], "new")
		history.kill(w, table.concat(others, " "))
		world.wait(function() return kept.running(w) == 0 end, 10, "every etcd has exited")
		w:list { stale }
		assert.matches("with its WAL archive has newer data.*restore .*latest", command(w, stale, 4, "recover", "--yes"))
	end)

	world.it("a lost file causes a new snapshot, from which the archive goes on", function(w)
		local store = archived.start(w, "a")
		local _, lost = archived.put(w, "a", "1")
		archived.put(w, "a", "2")
		assert(fs.remove(store .. "/" .. lost.name))
		w.machines.a.run:says "the WAL archive needs a new snapshot"
		world.wait(function() return #history.listed(w, "a") == 2 end, 20, "the second snapshot is taken")
		local revision, file = archived.put(w, "a", "3")
		assert.equal(2, file.series)
		assert.is_true(exported(w, "a") >= revision)
	end)
end)
