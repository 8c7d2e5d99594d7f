-- Comparing databases, on hand-made files. spec/integration/restore/scratch_etcd_spec.lua compares those of real etcd.
-- SPDX-License-Identifier: MIT
local bolt = require "spec.support.bolt"
local contents = require "etcd.storage.contents"
local database = require "etcd.storage.database"
local protobuf = require "etcd.protobuf"
local scratch = require "spec.support.scratch"
local task = require "core.task"

local function revision(main) return string.pack(">i8c1i8", main, "_", 0) end

local function put(main, key, o)
	o = o or {}
	return { revision(main), protobuf.encode(key, o.create or main, o.mod or main, o.version or 1, o.value or "secret", o.lease) }
end

local function delete(main, key) return { revision(main) .. "t", protobuf.encode(key) } end
local function lease(id, ttl, remaining) return { string.pack(">i8", id), protobuf.encode(id, ttl, remaining) } end
local function user(name, password, role) return { name, protobuf.encode(name, password, role) } end
local function role(name, key) return { name, protobuf.encode(name, protobuf.encode(1, key)) } end

describe("etcd.storage.contents", function()
	local dir
	before_each(function() dir = scratch.new() end)
	after_each(function() dir:remove() end)

	local function write(root, ...)
		return dir:write("db", table.concat { bolt.meta(0, 2, 1), bolt.meta(1, 2, 2), bolt.leaf_page(2, root), ... })
	end

	local function summary(buckets)
		local root = { not buckets.key and { "key", bolt.inline {}, true } or nil }
		for name, rows in pairs(buckets) do table.insert(root, { name, bolt.inline(rows), true }) end
		return assert(contents.summarize(write(root)))
	end

	local function difference(a, b)
		return (contents.difference(summary(a), summary(b)) or "nothing"):gsub("^the databases differ in ", "") .. ""
	end

	it("ignores how far a compaction has got", function()
		local rows = { put(2, "a"), put(3, "b"), put(4, "a", { create = 2, version = 2 }), delete(5, "b") }
		local meta = { { "scheduledCompactRev", revision(5) } }
		for _, left in ipairs { { rows[2], rows[3], rows[4] }, { rows[3], rows[4] }, { rows[3] } } do
			assert.equal("nothing", difference({ key = rows }, { key = left, meta = meta }))
		end
	end)

	it("ignores members, alarms, remaining and minimum TTLs, and password salts", function()
		assert.equal("nothing", difference(
			{ members = { { "1", "{}" } }, lease = { lease(1, 600, 7), lease(2, 2) }, authUsers = { user("u", "salt 1") } },
			{ alarm = { { "\8\1\16\1", "" } }, lease = { lease(1, 600), lease(2, 8) }, authUsers = { user("u", "salt 2") } }))
	end)

	it("reports a key with another name, value, create or mod revision, version or lease", function()
		for _, other in ipairs { put(5, "b"), put(5, "a", { value = "other" }), put(5, "a", { create = 2 }),
			put(5, "a", { mod = 4 }), put(5, "a", { version = 2 }), put(5, "a", { lease = 1 }) } do
			assert.equal("the contents of keys", difference({ key = { put(5, "a") } }, { key = { other } }))
		end
	end)

	it("names every difference", function()
		assert.equal("the revision (2 and 3); the number of keys (1 and 0)",
			difference({ key = { put(2, "a") } }, { key = { put(2, "a"), delete(3, "a") } }))
		assert.equal("the contents of leases", difference({ lease = { lease(1, 600) } }, { lease = { lease(2, 600) } }))
		assert.equal("the contents of leases", difference({ lease = { lease(1, 600) } }, { lease = { lease(1, 601) } }))
		assert.equal("the contents of users",
			difference({ authUsers = { user("u", "", "r") } }, { authUsers = { user("u", "", "s") } }))
		assert.equal("the contents of roles", difference({ authRoles = { role("r", "a") } }, { authRoles = { role("r", "b") } }))
		assert.equal("whether authentication is enabled (false and true)",
			difference({ auth = { { "authEnabled", "\0" } } }, { auth = { { "authEnabled", "\1" } } }))
	end)

	it("compares only the leases with keys if either database is from etcd 3.4", function()
		local cluster, key = { { "clusterVersion", "3.4.0" } }, { put(2, "a", { lease = 1 }) }
		local snapshot = { cluster = cluster, key = key, lease = { lease(1, 600), lease(2, 600) } }
		assert.equal("nothing", difference(snapshot, { key = key, lease = { lease(1, 600) } }))
		assert.equal("the number of leases with keys (1 and 0)", difference(snapshot, { key = key, lease = { lease(2, 600) } }))
	end)

	it("refuses a missing, foreign or damaged file", function()
		local function failure(path) return (select(3, contents.summarize(path))) end
		local tree = { { "key", string.pack("<i8i8", 3, 0), true } }
		local twice = bolt.full(bolt.header(3, 1, 2) .. string.pack("<I4I4i8I4I4i8", 32, 1, 3, 17, 1, 3) .. "xy")
		assert.equal("io", failure(dir:path "missing"))
		assert.equal("parse", failure(dir:write("text", "no database")))
		assert.equal("parse", failure(write {}))
		assert.equal("parse", failure(write(tree)))
		assert.equal("parse", failure(write(tree, twice)))
		for _, bucket in ipairs { "key", "lease", "authUsers", "authRoles" } do
			for _, value in ipairs { "\255", protobuf.encode(1, "x") } do
				assert.matches(('bucket "%s" is damaged'):format(bucket),
					select(2, contents.summarize(write { { bucket, bolt.inline { { revision(2), value } }, true } })))
			end
		end
		assert.is_true(database.auth_enabled(dir:path "text"))
	end)

	it("lets other tasks run while it reads", function()
		local path = write { { "key", bolt.inline { put(2, "a"), put(3, "b") }, true } }
		local clock, now, ran = 0, task.now, false
		finally(function() task.now = now end)
		task.now = function()
			clock = clock + 1
			return clock
		end
		task.spawn(function() ran = true end)
		assert.equal(2, assert(contents.summarize(path)).keys.count)
		assert.is_true(ran)
	end)
end)
