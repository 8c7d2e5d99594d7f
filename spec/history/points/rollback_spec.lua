-- SPDX-License-Identifier: MIT
local archive_store = require "spec.support.archive_store"
local catalog = require "history.catalog"
local etcdutl = require "restore.etcdutl"
local points = require "history.points.points"
local replay_etcd = require "restore.replay_etcd"
local request = require "restore.request"
local rollback = require "history.points.rollback"
local scratch = require "spec.support.scratch"
local selection = require "history.points.selection"
local states = require "etcd.storage.state"

describe("`latest` after a restore whose cluster took no backup", function()
	local store, dir, first, second, restores
	before_each(function()
		store, dir, restores = archive_store.new(), scratch.new(), 0
		first, second = store:snapshot(0), store:snapshot(100)
		store:chunks(1, 150)
	end)
	after_each(function() dir:remove() end)

	-- Records a restore on some of three nodes. Returns the cluster ID. In `fields`, false removes a field.
	local function restore(source, target, nodes, revision, fields)
		restores = restores + 1
		local id = "b" .. restores
		for member = 1, nodes or 3 do
			local record = { cluster_id = id, member = tostring(member), kind = "restore", parent = "ff",
				source = source, target = target, first_revision = restores * 1000000000 + (revision or 150), steps = restores,
				peer_urls = { "a", "b", "c" },
				replaces = { ff = { revision = 150, life = "1", sequence = 2 } } }
			for key, value in pairs(fields or {}) do record[key] = value or nil end
			assert(catalog.publish(store, record))
		end
		return id
	end

	-- Returns "BASE" or "BASE to INDEX", or the refusal; and the log.
	local function latest(held)
		local run = { policy = { backup = { to = store } }, state = states.open(dir:path "state", { readonly = true }) }
		local logged, backup, point = scratch.logged(request.select, run, store:history(), "latest", {}, held)
		if not backup then return point end
		local target = point and " to " .. (point.target.index or "revision " .. point.target.revision)
		return backup.revision .. (target or ""), table.concat(logged)
	end

	it("is the recorded point, with a warning that says how to undo that", function()
		restore(first, { revision = 55, index = 55 }, 2)
		local point, logged = latest()
		assert.equal("0 to 55", point)
		assert.matches(("`etcd-bootstrap restore %s --to-index 150`"):format(second), logged, 1, true)
	end)

	-- Makes the store deny reading the files whose names match.
	local function deny(pattern)
		local get = store.get
		function store.get(name)
			return name:find(pattern) and function() return nil, name .. " is forbidden", "denied" end or get(name)
		end
	end

	it("is refused if the store denies reading the records", function()
		restore(first, { revision = 55, index = 55 })
		deny "%.timeline$"
		assert.matches("timeline is forbidden.*pass a backup's name", latest())
		assert.is_nil(store:history().unreadable) -- which would stop the WAL archive
	end)

	it("needs no denied file that repeats what another one has", function()
		restore(first, { revision = 55, index = 55 })
		deny "%-1%.timeline$"
		assert.equal("0 to 55", (latest()))
	end)

	it("warns of the writes that it lacks, if the archive shows that the cluster's backups were lost", function()
		local id = restore(first, { revision = 55, index = 55 })
		assert.not_matches("lacks", (select(2, latest())))
		store:chunk(6, 15, { cluster = id, revision = 1000000160, at = 210 })
		assert.matches("cluster b1 up to revision 1000000160.*lacks those writes", (select(2, latest())))
	end)

	it("is the recorded snapshot", function()
		restore(first, { revision = 0 })
		assert.equal("0", (latest()))
		restore(second, { revision = 100 })
		assert.equal("100", (latest()))
	end)

	it("follows the operator's last restore, and is not changed by an automatic one", function()
		restore(second, { revision = 120, index = 120 })
		restore(second, { revision = 130, index = 130 })
		restore(second, nil, 3, 130, { automatic = true })
		assert.equal("100 to 130", (latest()))
		restore(second, {}, 1)
		assert.same({ "100 to 150", "" }, { latest() })
	end)

	for name, arrange in pairs {
		["only a minority of the nodes was restored"] = function() restore(first, { revision = 55, index = 55 }, 1) end,
		["the operator named the end of the archive"] = function() restore(second, { revision = 150, index = 150 }) end,
		["the record has no target, and began there"] = function() restore(first, nil) end,
	} do
		it("is the end of the archive if " .. name, function()
			arrange()
			assert.same({ "100 to 150", "" }, { latest() })
		end)
	end

	describe("by an earlier release, which recorded no target,", function()
		it("is the revision from which that cluster's revision step counts", function()
			restore(first, nil, 3, 55)
			local point, logged = latest()
			assert.equal("0 to revision 55", point)
			assert.matches(("rollback to revision 55.*restore %s %%-%%-to%%-index 150"):format(second:gsub("%-", "%%-")), logged)
			restore(second, nil, 3, 149)
			assert.equal("100 to revision 149", (latest()))
		end)

		it("is the snapshot, also if compaction had removed its last rows", function()
			restore(second, nil, 3, 100)
			assert.equal("100", (latest()))
			restore(second, nil, 3, 98)
			assert.equal("100", (latest()))
		end)

		it("is a snapshot that holds more than its name says, if no archive follows it", function()
			store = archive_store.new()
			local plain, bounded = store:snapshot(10, { series = false }), store:snapshot(20, { limit = 22 })
			store:snapshot(150, { series = 2 })
			local replaces = { replaces = { ff = { revision = 150 } } }
			restore(plain, nil, 3, 12, replaces)
			assert.equal("10", (latest()))
			restore(bounded, nil, 3, 22, replaces)
			assert.equal("20", (latest()))
			restore(bounded, nil, 3, 23, replaces)
			assert.matches("records a rollback to revision 23.*does not reach", latest())
		end)

		it("is the end of the archive once that release has restored the end again", function()
			restore(first, nil, 3, 55)
			restore(second, nil, 3, 150)
			assert.same({ "100 to 150", "" }, { latest() })
		end)

		it("is the end of the archive if only a minority was restored, or on a node that has the restored data", function()
			restore(first, nil, 1, 55)
			assert.same({ "100 to 150", "" }, { latest() })
			assert.equal("100 to 150", (latest(restore(first, nil, 3, 55))))
		end)

		it("is found again by its identity", function()
			restore(first, nil, 3, 55)
			local history = store:history()
			local point = rollback.find(store, history, history.backups[2]).point
			assert.same({ revision = 55 }, rollback.identified(store, history, points.identity(point, nil, 55)).target)
		end)
	end)

	describe("from a file", function()
		local UNKNOWN = { parent = false }

		local function assert_refused(revision)
			local message = latest()
			for _, choice in ipairs { "restore before.db`", second .. " --to-index 150`" } do
				assert.matches(choice, message, 1, true)
			end
			assert.equal(revision ~= nil, message:find(("--to-revision %s`"):format(revision), 1, true) ~= nil)
		end

		it("is the file's revision in the archive of its cluster", function()
			restore("before.db", nil, 3, 55)
			assert.equal("0 to revision 55", (latest()))
			restore("before.db", { revision = 120 }, 3, 118)
			assert.equal("100 to revision 120", (latest()))
		end)

		it("is the backup that the file was copied or exported from", function()
			restore(second .. ".db", nil, 3, 98)
			assert.equal("100", (latest()))
			restore("export.db", { revision = 100 }, 3, 100)
			assert.equal("100", (latest()))
		end)

		it("is not a backup with the same revision in its name that may hold more", function()
			store.files[second .. ".json"], store.sequence = nil, 1
			store:snapshot(100, { limit = 102, revision_limit = 102 })
			restore("export.db", { revision = 100 }, 3, 100)
			assert.equal("100 to revision 100", (latest()))
		end)

		it("is the end of the archive if the file had as much", function()
			restore("copy.db", { revision = 150 }, 3, 150, UNKNOWN)
			assert.same({ "100 to 150", "" }, { latest() })
		end)

		it("is refused with the choices if the file's cluster is unknown, and each choice ends the refusal", function()
			restore("before.db", { revision = 55 }, 3, 55, UNKNOWN)
			assert_refused(55)
			restore(second, { revision = 150, index = 150 })
			assert.same({ "100 to 150", "" }, { latest() })
			restore("before.db", nil, 3, 55, UNKNOWN)
			assert_refused(55)
			restore(first, { revision = 55, index = 55 })
			assert.equal("0 to 55", (latest()))
		end)

		it("is refused if the file's revision has expired", function()
			restore("before.db", { revision = 55 })
			store.files[first .. ".db"], store.files[first .. ".json"] = nil, nil
			assert_refused(nil)
		end)

		it("is refused if the file's cluster was bootstrapped twice", function()
			store.sequence = -1
			store:snapshot(60, { life = "0", series = false, at = -100 })
			restore("before.db", { revision = 55 })
			assert_refused(55)
		end)

		it("is refused if new nodes restored it after the last write, although they knew of no cluster", function()
			restore("before.db", nil, 3, 55, { parent = false, replaces = false, began = archive_store.START + 140 })
			assert.same({ "100 to 150", "" }, { latest() })
			restore("before.db", nil, 3, 55, { parent = false, replaces = false, began = archive_store.START + 149 })
			assert_refused(55)
		end)
	end)

	it("is the newest data if the old cluster has gone on", function()
		restore(first, { revision = 55, index = 55 })
		local name = store:chunk(151, 160)
		assert.equal("100 to 160", (latest()))
		store.files[name] = nil
		store:snapshot(150)
		assert.equal("150", (latest()))
	end)

	it("is the end of the archive on a node that still has the restored data", function()
		local point, logged = latest(restore(first, { revision = 55, index = 55 }))
		assert.equal("100 to 150", point)
		assert.matches("brings back what was discarded", logged)
		assert.equal("0 to 55", (latest "ff"))
	end)

	it("is refused if the recorded snapshot is gone", function()
		restore(first, { revision = 0 })
		store.files[first .. ".db"] = nil
		assert.matches("records a rollback to revision 0.* is missing or damaged.*%-%-to%-index 150", latest())
	end)

	describe("that can be restored", function()
		local function back_up(id) return store:snapshot(5, { cluster = id, revision = 3000000000, at = 200 }) end
		local function advice(kept)
			return ("To keep the rollback to revision %s`. To restore the writes that it discarded, run `etcd-bootstrap "
				.. "restore %s --to-index 150`"):format(kept, second)
		end

		it("is refused with the recorded point, however that backup was lost", function()
			local id = restore(first, { revision = 55, index = 56 })
			local name, expected = back_up(id), advice(("55, run `etcd-bootstrap restore %s --to-index 56"):format(first))
			assert.matches(expected, selection.damaged(store:history(), name, "damaged"), 1, true)
			store.files[name .. ".db"] = nil
			assert.matches(expected, latest(), 1, true)
			assert.matches(expected, select(2, selection.find(store, store:history(), name, { clusters = {} })), 1, true)
			store.files[name .. ".json"] = nil
			local node = { clusters = { "ff", id }, last = { name = name, cluster_id = id, taken = 0 } }
			assert.matches(expected, select(2, selection.latest(store, store:history(), node)), 1, true)
		end)

		it("is refused with the recorded point if the replay finds that backup damaged", function()
			local id = restore(first, { revision = 55, index = 56 })
			back_up(id)
			store:chunk(6, 15, { cluster = id, revision = 3000000010, at = 210 })
			local find_etcd, find_etcdutl = replay_etcd.find, etcdutl.find
			finally(function() replay_etcd.find, etcdutl.find = find_etcd, find_etcdutl end)
			replay_etcd.find = function() return { { version = "3.6.0", path = "etcd" } } end
			etcdutl.find = function() return "etcdutl" end
			local run, f = { policy = { path = "/p.lua", backup = { to = store } }, place = { path = dir:path "data" },
				state = states.open(dir:path "state", { readonly = true }) }, { me = {}, data_dir = {} }
			local choice = assert(request.resolve(run, f, { backup = "latest" }))
			local _, _, message = scratch.logged(request.stage, { run = run, facts = f, choice = choice, options = {} },
				run.place.path)
			local expected = advice(("55, run `etcd-bootstrap restore %s --to-index 56"):format(first))
			assert.matches(expected:gsub("bootstrap restore", "%0 /p.lua"), message, 1, true)
		end)

		it("is refused with the recorded snapshot, also after an automatic restore of that", function()
			restore(first, { revision = 0 })
			local name = back_up(restore(first, nil, 3, 0, { automatic = true }))
			assert.matches(advice("0, run `etcd-bootstrap restore " .. first),
				selection.damaged(store:history(), name, "damaged"), 1, true)
		end)

		it("is refused with the end of the archive if the restore discarded nothing", function()
			local name = back_up(restore(second, { revision = 150, index = 150 }))
			assert.matches("^damaged. The last point .* %-%-to%-index 150`$", selection.damaged(store:history(), name, "damaged"))
		end)

		it("is refused with an older backup of that cluster, if it has one", function()
			local id = restore(first, { revision = 55, index = 55 })
			local older, name = back_up(id), store:snapshot(9, { cluster = id, revision = 3000000004, at = 300 })
			assert.matches("next newest backup, " .. older, selection.damaged(store:history(), name, "damaged"), 1, true)
		end)
	end)

	it("no longer counts a survivor's data as discarded once that has had quorum again", function()
		local began = archive_store.START + 150
		restore(first, { revision = 55 }, 1, 55, { peer_urls = { "a" }, previous_urls = { "a", "b" }, began = began })
		assert.equal(150, rollback.of_cluster(store:history(), "ff", began).discarded)
		assert.equal(0, rollback.of_cluster(store:history(), "ff", began + 3).discarded)
	end)

	it("is found again by its identity", function()
		restore(first, { revision = 55, index = 55 })
		local history = store:history()
		local point = rollback.find(store, history, history.backups[2]).point
		assert.same({ index = 55 }, rollback.identified(store, history, points.identity(point, 55, 55)).target)
		assert.is_nil(rollback.identified(store, history, points.identity(point, 55, 54)))
	end)
end)

describe("the recorded target of an operator's restore", function()
	it("is empty for the newest data, and otherwise the snapshot's revision or the replayed point", function()
		local staged = { source = { metadata = { revision = 7 } } }
		assert.same({}, rollback.target(staged))
		staged.chosen = true
		assert.same({ revision = 7 }, rollback.target(staged))
		staged.point = { revision = 9, index = 20, time = 100.5 }
		assert.same({ revision = 9, index = 20, time = 100 }, rollback.target(staged))
	end)
end)
