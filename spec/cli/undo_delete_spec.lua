-- SPDX-License-Identifier: MIT
local archive = require "history.points.archive"
local archive_store = require "spec.support.archive_store"
local changes = require "backup.archive.changes"
local chunk = require "backup.archive.chunk"
local message = require "spec.support.wal_log".message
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
		local undo = undo_delete.new({ path = "/p.lua", backup = { to = store }, keep = { prefix = "/own/" } }, history,
			history.backups[1], { prefix = filter })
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
		assert.same({ nil, nil, {} }, { advice { { 6, "/c", operation = "put" } } })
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

describe("the command that undoes a delete by Kubernetes", function()
	local NS, POD, SET = "/registry/namespaces/n", "/registry/pods/n/p", "/registry/statefulsets/n/s"
	local CRD, CUSTOM = "/registry/apiextensions.k8s.io/customresourcedefinitions/ws.a.io", "/registry/a.io/ws/n/w"
	local ALL, ENCRYPTED = "/registry/", "k8s:enc:aescbc:v1:k:x"

	local function object(...) return "k8s\0" .. message(2, message(1, message(1, "name", ...))) end
	local PLAIN, MARKED, FOREGROUND = object(), object(9, "t"), object(9, "t", 14, "foregroundDeletion", 14, "other")
	local JSON_MARKED = '{"metadata":{"deletionTimestamp":"t"}}'

	local function txn(revision, operation) return message(6, message(1, message(2, 2, 6, revision), 2, operation)) end
	local function create(key, value) return txn(0, message(2, message(1, key, 2, value))) end
	local function update(key, value) return txn(7, message(2, message(1, key, 2, value))) end
	local function delete(key) return txn(7, message(3, message(1, key))) end

	-- Request N has index N + 1, so `before = N` is the point before it.
	local function advice(case)
		local store, entries, marks = archive_store.new(), {}, {}
		for i, data in ipairs { create("/first", ""), table.unpack(case) } do
			entries[i], marks[i] = { index = i, data = data }, { index = i, time = (archive_store.START + i) * 1000 }
		end
		store:snapshot(0)
		store.files[store:chunk(1, #entries)] = chunk.encode({}, { cluster_id = "ff", series = 1, version = "3.6",
			first = 1, last = #entries, term = 2, digest = "0", marks = marks }, entries)
		local history, policy = store:history(), { path = "/p.lua", backup = { to = store }, keep = { prefix = "/own/" } }
		local since = case.since and archive_store.START + case.since + 1
		local filter = { prefix = case.list or POD, own_prefix = "/own/", since = since }
		local undo = undo_delete.new(policy, history, history.backups[1], filter)
		changes.each(policy.backup, history, history.backups[1], filter, function(change) undo:add(change) end)
		return undo:advice()
	end

	for name, case in pairs {
		["keeps the last update of an unmarked object"] = { before = 4, update(POD, PLAIN), update(POD, "k8s\0\255"),
			update(POD, '{"metadata":{"deletionTimestamp":null},"spec":' .. JSON_MARKED .. "}"), delete(POD) },
		["precedes the first marked put, even before --since"] = { before = 2, since = 4,
			update(POD, PLAIN), update(POD, MARKED), update(POD, MARKED), delete(POD) },
		["is not misled by failed requests"] = { before = 1,
			update(POD, MARKED), update(POD, PLAIN), create(POD, PLAIN), delete(POD), update(POD, MARKED), delete(POD) },
		["ignores earlier and later objects of the same name"] = { before = 4, update(POD, MARKED), delete(POD),
			create(POD, PLAIN), update(POD, MARKED), delete(POD), create(POD, PLAIN), update(POD, MARKED) },
		["precedes the original mark after a marked object was restored"] = { before = 1,
			update(POD, MARKED), delete(POD), create(POD, MARKED), delete(POD) },
		["precedes the namespace's mark"] = { before = 2, prefix = ALL, warns = "every Kubernetes object.*list them$",
			update(POD, ENCRYPTED), update(NS, MARKED), delete(POD), update(NS, MARKED), delete(NS) },
		["says to wait for a namespace that is still terminating"] = { before = 1, prefix = ALL, warns = "not finished",
			update(NS, MARKED), delete(POD) },
		["precedes the definition's mark"] = { before = 1, prefix = ALL, list = CUSTOM,
			update(CRD, JSON_MARKED), delete(CUSTOM), delete(CRD) },
		["precedes the mark of an owner in foreground deletion"] = { before = 1, prefix = ALL,
			update(SET, FOREGROUND), update(POD, object(9, "t", 13, "owner")), delete(POD), delete(SET) },
		["ignores a foreground deletion if the object has no owner"] = { before = 2,
			update(SET, FOREGROUND), update(POD, MARKED), delete(POD) },
		["says that it leaves out an owner that was deleted first"] = { before = 2, warns = "neither the owner",
			delete(SET), delete(POD) },
		["ignores finished deletions and other namespaces"] = { before = 5, update(SET, FOREGROUND), delete(SET),
			update(NS .. "2", MARKED), update("/registry/jobs/n2/j", FOREGROUND), delete(POD) },
		["precedes every encrypted update since --since"] = { before = 2, since = 2, warns = "lacks all later updates",
			update(POD, ENCRYPTED), update(POD, ENCRYPTED), update(POD, ENCRYPTED), delete(POD) },
		["takes no encrypted creation, or update of a remaining namespace, for a mark"] = { before = 3,
			create(POD, ENCRYPTED), update(NS, ENCRYPTED), delete(POD) },
		["skips an update of an encrypted namespace that grew afterwards"] = { before = 3, prefix = ALL, list = NS,
			update(NS, ENCRYPTED), create(POD, ENCRYPTED), update(NS, ENCRYPTED), create(SET, ENCRYPTED), delete(POD),
			delete(SET), update(NS, ENCRYPTED), delete(NS) },
	} do
		it(name, function()
			local _, command, warnings = advice(case)
			assert.equal(("--to-index %d --prefix %s --yes"):format(case.before, case.prefix or POD), command:match "%-%-to.*")
			assert.matches("Kubernetes.*garbage collector.*owner.*" .. (case.warns or ""), table.concat(warnings, "\n"))
		end)
	end
end)
