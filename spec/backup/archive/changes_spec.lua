-- SPDX-License-Identifier: MIT
local archive_store = require "spec.support.archive_store"
local changes = require "backup.archive.changes"
local chunk = require "backup.archive.chunk"
local json = require "core.json"
local wal_log = require "spec.support.wal_log"

describe("the list of archived changes", function()
	local store
	before_each(function()
		store = archive_store.new()
		store:snapshot(0)
	end)

	local notes
	local function indexes(filter)
		local history, list = store:history(), {}
		filter.own_prefix, notes = "/own/", ""
		local problems = changes.each({ to = store, decrypt = filter.decrypt }, history, history.backups[#history.backups], filter,
			function(change) table.insert(list, change.discarded and -change.index or change.index) end,
			function(text) notes = notes .. text .. "\n" end)
		return list, problems
	end

	local function successor(kind, target)
		store:snapshot(5, { cluster = "bb", revision = 1000000004, at = 100, timeline = { cluster_id = "bb", parent = "ff",
			kind = kind, first_revision = 1000000004, began = archive_store.START + 100, replaces = { ff = { revision = 4 } },
			target = target } })
		store:chunk(6, 7, { cluster = "bb", revision = 1000000006, at = 110 })
	end

	it("has the range deletes that overlap a prefix, and not the archiver's marks", function()
		local entries = {}
		for i, range in ipairs { { "/a/", "/a0" }, { "/a/b/c", "" }, { "/a/a", "/a/b/" }, { "\0", "\0" }, { "/a/c", "\0" },
			{ "/a/b", "" }, { "/own/archive-mark/1", "" } } do
			entries[i] = { index = i, data = wal_log.message(5, wal_log.message(1, range[1], 2, range[2])) }
		end
		store.files[store:chunk(1, 7)] = chunk.encode({}, { cluster_id = "ff", series = 1, version = "3.6", first = 1, last = 7,
			term = 2, digest = "0", marks = { { index = 7, time = 0 } } }, entries)
		assert.same({ 1, 2, 4 }, (indexes { prefix = "/a/b/" }))
		assert.same({ 1, 2, 3, 4, 5, 6 }, (indexes {}))
	end)

	it("does not read files from before --since", function()
		store.files[store:chunk(1, 2)] = "damaged"
		store:chunk(3, 4)
		assert.same({ { 3, 4 }, {} }, { indexes { since = archive_store.START + 3 } })
	end)

	it("has the changes after a restore with etcdutl, although the indexes start again", function()
		store:chunk(1, 4)
		store:snapshot(1, { series = 2, at = 100 })
		store:chunk(2, 5, { series = 2, at = 110 })
		assert.same({ 1, 2, 3, 4, 2, 3, 4, 5 }, (indexes {}))
	end)

	it("goes on after a damaged or missing file, and repeats nothing where series overlap", function()
		store:chunk(1, 1)
		store.files[store:chunk(2, 2)] = "damaged"
		store:chunk(3, 3)
		store:chunk(5, 6)
		store:snapshot(5, { series = 2 })
		store:chunk(6, 7, { series = 2 })
		local list, problems = indexes {}
		assert.same({ { 1, 3, 5, 6, 7 }, 2 }, { list, #problems })
	end)

	it("includes the cluster before a recovery, and says how to use its indexes", function()
		store:chunk(1, 4)
		successor "recovery"
		assert.same({ { 1, 2, 3, 4, 6, 7 }, {} }, { indexes {} })
		assert.matches("cluster ff ends at index 4.* replaced by a recovery.*`restore ff%-%S+ %-%-to%-index N`", notes)
		assert.same({ 6, 7 }, (indexes { since = archive_store.START + 101 }))
		assert.matches("^the WAL archive ends at index 7", notes)
	end)

	it("marks the writes that a rollback has discarded", function()
		store:chunk(1, 4)
		successor("restore", { revision = 2, index = 2 })
		assert.same({ 1, 2, -3, -4, 6, 7 }, (indexes {}))
	end)

	it("says which entries were never archived", function()
		store:chunk(1, 2)
		store:snapshot(8, { series = 2 })
		store:chunk(9, 9, { series = 2 })
		assert.same({ { 1, 2, 9 }, {} }, { indexes {} })
		assert.matches("the entries 3 to 8 of cluster ff", notes)
	end)

	it("goes on after the chunks of an old key, also within a pack, and reports them once", function()
		local parts = {}
		for index, encrypt in ipairs { { "cat" }, { "cat" }, { "base64" } } do
			parts[index] = chunk.encode({ encrypt = encrypt }, { cluster_id = "ff", series = 1, version = "3.6", first = index,
				last = index, term = 2, digest = "0", marks = { { index = index, time = 0 } } },
				{ { index = index, data = archive_store.put_request "key" } })
		end
		local name = store:chunk(1, 3)
		store.files[name], store.files[name:gsub("wal$", "pack")] = nil, table.concat(parts)
		store:chunk(4, 4)
		local list, problems = indexes { decrypt = { "base64", "-d" } }
		assert.same({ { 3, 4 }, 1 }, { list, #problems })
		assert.matches("the entries 1 to 2 are not listed", problems[1])
	end)

	it("has the writes after --since even if their files or marks are dated earlier", function()
		store:chunk(1, 2)
		store:chunk(3, 3, { revision = 2, at = 2, marks = { { 3, 60, since = 2, late = true } } })
		store:chunk(4, 4, { at = 61 })
		store:chunk(5, 5, { at = -500 })
		assert.same({ 3, 4, 5 }, (indexes { since = archive_store.START + 30 }))
	end)

	it("has the writes that are dated in the future, with a note, but not the old ones after them", function()
		store:chunk(1, 1, { at = 1 << 32 })
		store:chunk(2, 2)
		store:chunk(3, 3, { at = 50 })
		assert.same({ 1, 3 }, (indexes { since = archive_store.START + 30 }))
		assert.matches("the times from index 1 on are in the future", notes)
	end)

	it("prints any key or user as one word of plain text", function()
		local change = { time = 0, index = 7, user = "a b", operation = "delete", key = "k\n\27[1m\\\255" }
		assert.matches("^1970%-01%-01T00:00:00Z +7  a\\x20b +delete +k\\x0a\\x1b%[1m\\x5c\\xff$", changes.text(change))
		assert.same({ time = "1970-01-01T00:00:00Z", index = 7, user = "a b", operation = "delete", key_base64 = "awobWzFtXP8=" },
			json.decode(changes.json(change)))
	end)
end)
