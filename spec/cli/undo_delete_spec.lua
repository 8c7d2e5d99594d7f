-- SPDX-License-Identifier: MIT
local archive = require "history.archive"
local archive_store = require "spec.support.archive_store"
local proc = require "core.proc"
local undo_delete = require "cli.undo_delete"

describe("the command that undoes a delete", function()
	local store, base
	before_each(function()
		store = archive_store.new()
		store:snapshot(2)
		store:chunk(1, 9)
		base = store:history().backups[1].name
	end)

	-- Each change is { index, key, range_end }.
	local function advice(list, filter)
		local history = store:history()
		local undo = undo_delete.new({ path = "/p.lua", backup = { to = store }, keep = { prefix = "/own/" } }, history, filter)
		local series = archive.current(history, "ff")
		for _, change in ipairs(list) do
			undo:add { operation = change.operation or "delete", index = change[1], key = change[2], range_end = change[3],
				discarded = change.discarded, series = series }
		end
		return undo:advice()
	end

	local function command(list, filter) return (select(2, advice(list, filter))) end

	-- Returns the prefixes that a shell passes.
	local function prefixes(list, filter)
		local script = command(list, filter)
		assert.not_matches("[^ -~]", script)
		local result = assert(proc.run { "sh", "-c", [[f() { printf '%s\0' "$7"; }; ]] .. script:gsub("etcd%-bootstrap", "f"),
			timeout = 120 })
		local found = {}
		for prefix in result.stdout:gmatch "([^\0]*)\0" do table.insert(found, prefix) end
		return found
	end

	it("names the index before the last delete, and ignores puts, own keys and discarded writes", function()
		assert.equal(("etcd-bootstrap restore /p.lua %s --to-index 4 --prefix /b/ --yes"):format(base), command {
			{ 4, "/a" }, { 5, "/b/", "/b0" }, { 6, "/c", operation = "put" }, { 7, "/own/lock" }, { 8, "/d", discarded = true },
		})
		assert.is_nil(advice { { 6, "/c", operation = "put" } })
	end)

	it("covers a range, and stays within the listing's prefix", function()
		assert.same({ "/a/" }, prefixes { { 5, "/a/b", "/a/x" } })
		assert.same({ "/a/b" }, prefixes { { 5, "/a/bb", "/a/c" } })
		assert.same({ "/a/" }, prefixes { { 5, "/a/b", "/a/cc" } })
		assert.same({ "/a\255" }, prefixes { { 5, "/a\255", "/b" } })
		assert.same({ "/a/b/" }, prefixes({ { 5, "\0", "\0" } }, "/a/b/"))
		assert.same({ "/a/b/c" }, prefixes({ { 5, "/a/b/c" } }, "/a/"))
	end)

	it("covers every delete of a transaction", function()
		assert.same({ "a", "b" }, prefixes { { 4, "z" }, { 5, "a" }, { 5, "b" } })
		assert.same({ "/k" }, prefixes { { 5, "/k1" }, { 5, "/k2" }, { 5, "/k3" }, { 5, "/k4" }, { 5, "/k5" } })
	end)

	it("passes any key through a shell, up to its first NUL", function()
		for _, key in ipairs { "a b", "'; exit 1; '", "$(exit)`x`\\n%s!", "-\27[2J\n%d\\\255é1", "--yes", "password=x", "~*" } do
			assert.same({ key }, prefixes { { 5, key } })
		end
		assert.same({ "/a" }, prefixes { { 5, "/a\n\0b" } })
	end)

	it("only previews a rollback if the keys have no common prefix", function()
		assert.matches(" %-%-to%-index 4 %-%-cluster$", command { { 5, "\0", "\0" } })
		assert.matches(" %-%-cluster$", command { { 5, "/a", "\0" } })
	end)

	it("is left out if the point before the delete cannot be restored", function()
		local text, missing = advice { { 2, "/a" } }
		assert.matches("cannot be restored", text)
		assert.is_nil(missing)
	end)
end)
