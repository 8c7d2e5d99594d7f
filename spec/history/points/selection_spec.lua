-- SPDX-License-Identifier: MIT
local archive_store = require "spec.support.archive_store"
local request = require "restore.request"
local scratch = require "spec.support.scratch"
local selection = require "history.points.selection"
local states = require "etcd.storage.state"

describe("in a fork", function()
	local store, production, practice
	before_each(function()
		store = archive_store.new()
		production = store:snapshot(100)
		store:chunks(101, 150)
		practice = store:snapshot(5, { cluster = "bb", revision = 1000000121, at = 120, timeline = { cluster_id = "bb",
			parent = "ff", kind = "restore", first_revision = 1000000120, replaces = { ff = { revision = 0 } } } })
	end)

	it("`latest` is this node's own side for commands that only read, with a warning", function()
		for name, clusters in pairs { [production] = { "ff" }, [practice] = { "ff", "bb" } } do
			local logged = scratch.logged(function()
				assert.equal(name, selection.find(store, store:history(), "latest", { clusters = clusters }).name)
			end)
			assert.matches("using " .. name, table.concat(logged), 1, true)
		end
	end)

	it("naming a backup, as the refusal of `latest` advises, warns that the archive has more", function()
		local dir = scratch.new()
		finally(function() dir:remove() end)
		local run = { policy = { backup = { to = store } }, state = states.open(dir:path "state", { readonly = true }) }
		local function log_of(name)
			return table.concat(scratch.logged(function() assert(request.select(run, store:history(), name, {})) end))
		end
		assert.matches("add --to-index 150", log_of(production), 1, true)
		assert.equal("", log_of(practice))
	end)
end)

describe("the advice of a refusal", function()
	local store, first, second
	before_each(function()
		store = archive_store.new()
		first, second = store:snapshot(0), store:snapshot(100)
		store:chunks(1, 150)
	end)

	local function refusal(wanted, node)
		return (select(2, selection.for_restore(store, store:history(), wanted, node or { clusters = {} })))
	end

	it("is the end of the archive on an older snapshot, if the newest one has lost a file", function()
		local expected, meta = ("`etcd-bootstrap restore %s --to-index 150`"):format(first), store.files[second .. ".json"]
		store.files[second .. ".json"] = "{"
		assert.matches(expected, refusal "latest", 1, true)
		store.files[second .. ".json"] = nil
		assert.matches(expected, refusal(second), 1, true)
		store.files[second .. ".db"] = nil
		assert.matches(expected, refusal("latest", { clusters = {}, last = { name = second, cluster_id = "ff", taken = 0 } }), 1, true)
		store.files[second .. ".json"] = meta
		assert.matches(expected, refusal "latest", 1, true)
		assert.matches(expected, refusal(second), 1, true)
	end)

	it("repeats the operator's command, and mentions the next upload only for a point after the archive", function()
		local dir = scratch.new()
		finally(function() dir:remove() end)
		local run = { policy = { path = "p.lua", backup = { to = store, continuous = 10 } },
			state = states.open(dir:path "state", { readonly = true }) }
		local function resolve(options)
			options.backup, options.given = "latest", { { name = "cluster" } }
			return (select(2, request.resolve(run, { cluster = {}, data_dir = {} }, options, store:history())))
		end
		assert.matches("restore %S*p.lua %S+ %-%-to%-index 150 %-%-cluster`.*next upload", resolve { to_index = 151 })
		assert.matches("is earlier than.*restore %S*p.lua %S+ %-%-cluster`$", resolve { to_time = 1 })
	end)

	it("is to pass the file, if keys are to be copied from another cluster's backup", function()
		for _, wanted in ipairs { first, "latest" } do
			local node = { clusters = { "77" } }
			assert.matches("move the state directory", refusal(wanted, node))
			local _, message = selection.for_restore(store, store:history(), wanted, node, { copy = true })
			assert.matches("member of. To copy keys from it anyway, download it and pass the file$", message)
		end
	end)

	it("is the same if the snapshot turns out to be damaged", function()
		assert.matches(first .. " --to-index 150", selection.damaged(store:history(), second, "damaged"), 1, true)
	end)

	it("is in the parent's archive if a restored cluster has no other snapshot", function()
		local name = store:snapshot(5, { cluster = "bb", revision = 1000000150, at = 200, timeline = { cluster_id = "bb",
			parent = "ff", kind = "restore", first_revision = 1000000150, replaces = { ff = { revision = 150 } } } })
		assert.matches(second .. " --to-index 150", selection.damaged(store:history(), name, "damaged"), 1, true)
	end)

	it("is a later snapshot if that has more than the archive", function()
		local third, fourth = store:snapshot(200, { series = 2 }), store:snapshot(300, { series = 2 })
		assert.matches("next newest backup, " .. third, selection.damaged(store:history(), fourth, "damaged"), 1, true)
	end)

	it("includes the archive of each side if `latest` is ambiguous", function()
		store:snapshot(7, { series = 2, revision = 110, at = 200, life = "2" })
		assert.matches(("pass `%s --to-index 150`"):format(second), refusal "latest", 1, true)
	end)

	it("is not needed for an earlier point, which the damaged snapshot does not affect", function()
		store.files[second .. ".db"] = nil
		for _, wanted in ipairs { "latest", second } do
			assert.equal(second, selection.for_restore(store, store:history(), wanted, { clusters = {} }, { timeline = true }).name)
		end
	end)
end)
