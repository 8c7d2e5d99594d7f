-- Behaviour of etcd that would make the WAL archive incomplete, or its replay wrong.
-- SPDX-License-Identifier: MIT
local archive = require "history.points.archive"
local archived = require "spec.integration.archived"
local archiver = require "backup.archive.archiver"
local assert = require "luassert"
local base64 = require "core.crypto".base64
local catalog = require "history.catalog"
local chunk = require "backup.archive.chunk"
local cluster = require "spec.integration.cluster"
local contents = require "etcd.storage.contents"
local database = require "etcd.storage.database"
local datadir = require "etcd.storage.datadir"
local directory = require "stores.directory"
local fs = require "core.fs"
local history = require "spec.integration.history"
local session = require "tools.chaos.archive.session"
local wal_tail = require "etcd.storage.wal_tail"
local world = require "spec.integration.world"

local function use(w, version)
	w.policy.exec = ("{ %q, '--logger=zap', '--bcrypt-cost=4' }"):format(assert(cluster.binary(version)))
end

-- Starts a supervised node that archives, and returns a client.
local function start(w, version)
	use(w, version)
	assert(fs.write(w.root .. "/password", session.ROOT_PASSWORD, { mode = "0600" }))
	w.etcd.user, w.etcd.password_file = '"root"', ("%q"):format(w.root .. "/password")
	archived.start(w, "a", 'encrypt = { "base64" }, decrypt = { "base64", "-d" }')
	return session.new { w:client "a" }
end

local function put(client, key)
	return client:call("kv/put", { key = base64(key) })
end

local function alarm(root, action)
	root:must("maintenance/alarm", { action = action, alarm = "NOSPACE", memberID = "1" })
end

local function back_up(w)
	return history.back_up(w, "a")
end

-- Exports the member's current revision, and compares it with the member's database. Returns the command's output.
local function export_latest(w, root)
	local path, copy = w.root .. "/export.db", w.root .. "/member.db"
	assert(put(root, "last"))
	world.succeed("etcdctl", "--endpoints=" .. w:client "a", "--user=root:" .. session.ROOT_PASSWORD, "snapshot", "save",
		copy)
	local revision = archived.await(w, "a", database.revision(copy))
	local output = history.command(w, "a", 0, "backup", "--export", path, "--to-revision", tostring(revision))
	assert.is_nil(contents.difference(assert(contents.summarize(copy)), assert(contents.summarize(path))))
	return output
end

-- Drops the requests for a key from the archive, as if a replay rejected them.
local function spoil(w, key)
	for _, file in ipairs(archived.files(w)) do
		local path, entries = w.root .. "/store/" .. file.name, {}
		local parts = { world.read(path) }
		local found = assert(chunk.split(function() return table.remove(parts) end)())
		for _, entry in ipairs(assert(chunk.entries(found, { "base64", "-d" }))) do
			table.insert(entries, not entry.data:find(key, 1, true) and entry or nil)
		end
		world.write(path, assert(chunk.encode({}, found.header, entries)))
	end
end

describe("the last write of an idle member, whose commit index is not in the WAL,", function()
	for _, version in ipairs { "3.4", "3.7" } do
		world.it("is archived by the next poll on etcd " .. version, function(w)
			use(w, version)
			local store = history.configure(w, "continuous = true")
			w:founded "a b c"
			back_up(w)
			local place, via = datadir.at(w:machine("a").data), { endpoints = { w:client "a" }, api = "/v3" }
			local settings = { to = directory { path = store }, continuous = 1 }
			local known = assert(catalog.read(settings.to))
			local series = assert(archive.current(known, known.backups[1].cluster_id))
			local active <close> = assert(archiver.open(settings, series, place, "/own/"))
			assert(active:poll(via))
			world.wait(function()
				w:must_put("a", "k", "last")
				local tail <close> = wal_tail.open(place.wal, 0)
				assert(tail:read(math.maxinteger))
				return tail.held[1] and (tail.held[#tail.held].data or ""):find "last"
			end, 20, "the write is not committed in the WAL")
			assert(active:poll(via))
			local file = table.remove(archived.files(w))
			assert.equal(history.revision(w, "a"), file.revision)
			assert.matches("last", world.read(store .. "/" .. file.name))
		end)
	end
end)

describe("a replay", function()
	-- A member that was running when the alarm was raised skips permission checks, and one that starts with it does not.
	for _, case in ipairs { { "3.4", 1, "a snapshot that contains" }, { "3.5", 3, "three snapshots that contain" } } do
		local version, snapshots, words = table.unpack(case)
		world.it(("on etcd %s passes over %s an alarm"):format(version, words), function(w)
			local root = start(w, version)
			root:must("auth/user/add", { name = "root", password = session.ROOT_PASSWORD })
			root:must("auth/user/add", { name = "guest", password = "guest" })
			root:must("auth/role/add", { name = "root" })
			root:must("auth/user/grant", { user = "root", role = "root" })
			root:must("auth/enable", {})
			local guest, delete = root:as("guest", "guest"), { key = base64 "victim" }
			assert(put(root, "victim"))
			assert.matches("permission denied", select(2, guest:call("kv/deleterange", delete)))
			local clean = back_up(w)
			alarm(root, "ACTIVATE")
			for _ = 1, snapshots do back_up(w) end
			assert.equal("1", guest:must("kv/deleterange", delete).deleted)
			alarm(root, "DEACTIVATE")
			-- The second put would make up for a lost delete before the next mark shows the difference.
			local revision = put(root, "first").header.revision
			assert(put(root, "second"))
			assert.equal(clean, export_latest(w, root):match ".*replaying the WAL archive on backup (%S+)")
			assert.equal(clean, history.command(w, "a", 0, "backup", "--export", w.root .. "/between.db", "--to-revision", revision)
				:match ".*replaying the WAL archive on backup (%S+)")
		end)
	end

	world.it("that has lost a write does not reach its revision with a later one instead", function(w)
		local root = start(w, "3.6")
		local revision = archived.await(w, "a", tonumber(assert(put(root, "lost")).header.revision))
		archived.await(w, "a", tonumber(assert(put(root, "later")).header.revision))
		w:kill "a"
		spoil(w, "lost")
		assert.matches("where the cluster had revision " .. revision,
			history.command(w, "a", 1, "backup", "--export", w.root .. "/export.db", "--to-revision", tostring(revision)))
	end)

	world.it("on etcd 3.4 does not apply a rejected put again on a snapshot taken just after a disarm", function(w)
		local root = start(w, "3.4")
		assert(put(root, "accepted"))
		alarm(root, "ACTIVATE")
		local raised = tonumber(cluster.status(w:client "a").raftIndex)
		assert.matches("space exceeded", select(2, put(root, "rejected")))
		alarm(root, "DEACTIVATE")
		local name = back_up(w)
		world.succeed("sh", "-c", 'base64 -d "$0" > "$1"', ("%s/store/%s.db"):format(w.root, name), w.root .. "/plain.db")
		assert.is_true(database.applied(w.root .. "/plain.db") <= raised)
		assert.matches(name, export_latest(w, root), 1, true)
	end)
end)
