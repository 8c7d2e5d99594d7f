-- Continuous backup in a store with a quota.
-- SPDX-License-Identifier: MIT
local archive = require "history.points.archive"
local archived = require "spec.integration.archived"
local assert = require "luassert"
local backups = require "history.backups"
local cluster = require "spec.integration.cluster"
local database = require "etcd.storage.database"
local fs = require "core.fs"
local history = require "spec.integration.history"
local kept = require "spec.integration.kept"
local world = require "spec.integration.world"

-- The file STORE.quota has the limit in bytes. STORE.full appears when a write exceeds it.
local SETTINGS = [[{ continuous = 0.3, to = (function()
	local fs, store = require "fs", directory { path = %q }
	local put = store.put
	function store.put(name, read)
		local free = tonumber((fs.read(store.what .. ".quota")))
		for _, file in ipairs(fs.list(store.what) or {}) do
			free = free - (fs.stat(store.what .. "/" .. file) or { size = 0 }).size
		end
		return put(name, function(...)
			local bytes, message, code = read(...)
			free = free - #(bytes or "")
			if free >= 0 then return bytes, message, code end
			fs.write(store.what .. ".full", "")
			return nil, "Disk quota exceeded", "io"
		end)
	end
	return store
end)() }]]

-- Writes without making the database grow. Returns the revision, once a chunk or a snapshot has it.
local function overwrite(w, store)
	local compaction = { revision = history.revision(w, "a"), physical = true }
	assert(cluster.call(w:client "a", "/v3/kv/compaction", compaction, nil, 60))
	w:must_put("a", "k", ("x"):rep(50000))
	local revision = history.revision(w, "a")
	world.wait(function()
		for _, name in ipairs(fs.list(store)) do
			local file = archive.parse(name) or name:find "json$" and backups.parse(name)
			if file and file.revision >= revision then return true end
		end
	end, 60, "the store has revision " .. revision)
	return revision
end

-- Returns the bytes of the chunks before the newest snapshot, and of all files.
local function sizes(store)
	local snapshot, older, total = 0, 0, 0
	local names = assert(fs.list(store))
	for _, name in ipairs(names) do
		snapshot = math.max(snapshot, name:find "json$" and backups.parse(name).revision or 0)
	end
	for _, name in ipairs(names) do
		local size, file = (fs.stat(store .. "/" .. name) or { size = 0 }).size, archive.parse(name)
		older, total = older + (file and file.revision < snapshot and size or 0), total + size
	end
	return older, total
end

describe("a store that the chunks have filled before a second snapshot was due", function()
	world.it("gives up its oldest points, but no snapshot of backup.keep, and goes on", function(w)
		local store = history.configure(w)
		assert(fs.write(store .. ".quota", "1000000000"))
		w.policy.backup = SETTINGS:format(store)
		kept.founded(w, "a")
		archived.await_base(w, "a")
		local first, writes = history.listed(w, "a")[1], 0
		repeat
			overwrite(w, store)
			writes = writes + 1
			assert(writes < 200, "no extra snapshot was taken")
			local reserve = sizes(store)
		until reserve > 1.7 * tonumber(cluster.status(w:client "a").dbSize)
		local revision
		for _ = 1, 5 do -- the pruning after the last snapshot may free space after the quota was set
			assert(fs.write(store .. ".quota", tostring((select(2, sizes(store))))))
			revision = overwrite(w, store)
			if fs.stat(store .. ".full") then break end
		end
		world.wait(function()
			local response = kept.get(w, "a", "/metrics")
			return response and response.body:find "\netcd_bootstrap_archive_shortened 1"
		end, 60, "the alert's metric is set")
		w:kill "a"
		assert.equal(first, history.listed(w, "a")[1])
		history.command(w, "a", 0, "backup", "--export", w.root .. "/export.db")
		assert.is_true(database.revision(w.root .. "/export.db") >= revision)
	end)
end)
