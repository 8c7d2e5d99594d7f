-- SPDX-License-Identifier: MIT
local archive = require "history.points.archive"
local archive_store = require "spec.support.archive_store"
local choice = require "history.timelines.choice"
local json = require "core.json"
local points = require "history.points.points"

local START = archive_store.START

describe("a point in the WAL archive", function()
	local store
	before_each(function() store = archive_store.new() end)

	-- Returns "SERIES from BASES [to INDEX]", "snapshot", or the refusal.
	local function choose(target)
		local history = store:history()
		local backup = choice.latest(history, {}).backup
		local point, message = (target and points.find or points.latest)(store, history, backup, target)
		if not point then return message or "snapshot" end
		local bases = {}
		for i, base in ipairs(point.bases) do bases[i] = base.meta.archive.index end
		return ("%s/%d from %s%s"):format(point.series.cluster_id, point.series.number, table.concat(bases, ","),
			point.tip and " to " .. point.tip.last or "")
	end

	local function two_snapshots()
		store:snapshot(0)
		store:snapshot(100)
		store:chunks(1, 150)
	end

	local function restored(at)
		return store:snapshot(5, { cluster = "bb", revision = 1000000121, at = at, timeline = { cluster_id = "bb", parent = "ff",
			kind = "restore", first_revision = 1000000120, began = START + at, replaces = { ff = { revision = 150 } } } })
	end

	it("that is listed for another life of the cluster is refused with the backup that leads to it", function()
		local name = store:snapshot(0)
		store:chunks(1, 100)
		store:snapshot(100, { life = "2", series = 2 })
		store:chunks(101, 150, { series = 2 })
		for _, target in ipairs { { revision = 50 }, { time = START + 50 } } do
			assert.matches("with the backup name " .. name, choose(target), 1, true)
			local history = store:history()
			assert.truthy((points.find(store, history, history.backups[1], target)))
		end
	end)

	describe("for latest", function()
		it("is the end of the archive, replayed on the newest snapshot", function()
			two_snapshots()
			assert.equal("ff/1 from 100,0 to 150", choose())
		end)

		it("is the snapshot if the archive has nothing newer", function()
			two_snapshots()
			store:snapshot(150)
			assert.equal("snapshot", choose())
		end)

		it("includes entries that change no revision", function()
			store:snapshot(100)
			store:chunk(101, 105, { revision = 100 })
			assert.equal("ff/1 from 100 to 105", choose())
		end)

		it("is replayed on an older snapshot if an earlier release took the newest", function()
			two_snapshots()
			store:snapshot(120, { series = false })
			assert.equal("ff/1 from 100,0 to 150", choose())
		end)

		it("is in the earlier series until the archiver has changed to the new one", function()
			two_snapshots()
			store:snapshot(120, { series = 2 })
			assert.equal("ff/1 from 100,0 to 150", choose())
			store:chunks(121, 160, { series = 2 })
			assert.equal("ff/2 from 120 to 160", choose())
		end)

		it("is refused if the cluster was rolled back below the archive", function()
			two_snapshots()
			store:snapshot(7, { series = 2, revision = 110, at = 200 })
			assert.matches("may have been rolled back.*%-%-to%-index 150", choose())
		end)

		it("is in doubt while the archive of an earlier life has more than the new one", function()
			two_snapshots()
			store:snapshot(7, { series = 2, revision = 110, at = 200, life = "2" })
			assert.equal("fell", choice.latest(store:history(), {}).doubt)
			store:chunk(8, 60, { series = 2, revision = 160, at = 210 })
			assert.is_nil(choice.latest(store:history(), {}).doubt)
			assert.equal("ff/2 from 7 to 60", choose())
		end)

		it("continues a snapshot whose member was lost before it reported the life", function()
			two_snapshots()
			store:snapshot(120, { series = false, life = false })
			assert.equal("ff/1 from 100,0 to 150", choose())
		end)

		it("is refused if a snapshot without a life is later than the archive, and has less", function()
			two_snapshots()
			store:snapshot(120, { series = false, life = false, at = 200 })
			assert.matches("may have been rolled back", choose())
		end)

		it("is refused if newer entries have lost their snapshot", function()
			two_snapshots()
			local name = store:chunk(201, 210, { series = 2 })
			assert.matches(name, choose(), 1, true)
		end)

		it("is refused while the cluster that was restored from goes on writing", function()
			two_snapshots()
			restored(200)
			assert.equal("snapshot", choose())
			store:chunk(151, 160, { at = 210 })
			assert.matches("ambiguous.*%-%-to%-index 160", choose())
			store:chunk(6, 10, { cluster = "bb", revision = 1000000125, at = 211 + 86400 })
			assert.equal("bb/1 from 5 to 10", choose())
		end)

		it("is not ambiguous because of entries that changed nothing", function()
			two_snapshots()
			restored(200)
			store:chunk(151, 160, { revision = 150, at = 210 })
			assert.equal("snapshot", choose())
			assert.is_nil(points.fork(store:history(), "bb"))
		end)

		it("counts the old cluster's writes from when the restore began, and names them for `recover`", function()
			two_snapshots()
			store:snapshot(5, { cluster = "bb", revision = 1000000121, at = 300, timeline = { cluster_id = "bb", parent = "ff",
				kind = "restore", first_revision = 1000000120, began = START + 200, replaces = { ff = { revision = 150 } } } })
			store:chunk(151, 160, { at = 210 })
			assert.matches("^ff%-0+100%-%S+ %-%-to%-index 160$", points.fork(store:history(), "bb"))
			store:chunk(6, 10, { cluster = "bb", revision = 1000000125, at = 210 + 86400 })
			assert.is_nil(points.fork(store:history(), "bb"))
		end)

		it("includes the archive after a snapshot that a fast clock has dated later", function()
			two_snapshots()
			store:snapshot(120, { at = 500 })
			assert.equal("ff/1 from 120,100,0 to 150", choose())
		end)

		it("is a fork if the old cluster returns, and only the archive has its successor's writes", function()
			store:snapshot(150)
			store:snapshot(5, { cluster = "bb", revision = 1000000150, at = 200, timeline = { cluster_id = "bb", parent = "ff",
				kind = "restore", first_revision = 1000000150, replaces = { ff = { revision = 150 } } } })
			store:chunk(6, 10, { cluster = "bb", revision = 1000000155, at = 210 })
			local best, needed = choice.best_backup(store:history(), "ff")
			assert.same({ "bb", math.maxinteger }, { best.cluster_id, needed })
			store:snapshot(160, { at = 300 })
			assert.equal("fork", choice.latest(store:history(), {}).doubt)
		end)

		it("is found again by its identity after a later chunk has arrived", function()
			two_snapshots()
			local history = store:history()
			local point = assert(points.latest(store, history, history.backups[2]))
			local identity = points.identity(point, 150, 150)
			store:chunk(151, 160)
			assert.same({ index = 150 }, points.identified(store:history(), point.backup.name, identity).target)
			assert.is_nil(points.identified(store:history(), point.backup.name, points.identity(point, 150, 149)))
		end)
	end)

	describe("for a target", function()
		for _, case in ipairs {
			{ { revision = 99 }, "^ff/1 from 0$" }, { { revision = 100 }, "^ff/1 from 100,0$" },
			{ { index = 99 }, "^ff/1 from 0$" }, { { index = 150 }, "^ff/1 from 100,0$" },
			{ { time = START + 1 }, "^ff/1 from 100,0$" }, { { time = START + 150 }, "^ff/1 from 100,0$" },
			{ { revision = 151 }, "does not reach revision 151.*index 150 %(revision 150, 2023%-11%-14T22:15:50Z%)" },
			{ { index = 151 }, "does not reach index 151" }, { { time = START + 151 }, "does not reach 2023" },
			{ { time = START }, "is earlier than the WAL archive in /backups. The next point .* revision 0 " },
		} do
			local kind, value = next(case[1])
			it(("%s %d gives %s"):format(kind, value, case[2]), function()
				two_snapshots()
				assert.matches(case[2], choose(case[1]))
			end)
		end

		it("is found if the newest snapshot was taken without quorum, and so has no life", function()
			two_snapshots()
			store:snapshot(150, { series = false, life = false, at = 200 })
			assert.equal("ff/1 from 100,0", choose { revision = 130 })
		end)

		it("is refused between two series", function()
			two_snapshots()
			store:snapshot(300, { series = 2 })
			assert.matches("does not reach revision 200.*%-%-to%-index 150`$", choose { revision = 200 })
			store:chunks(301, 310, { series = 2 })
			assert.matches("does not reach revision 200.*%-%-to%-index 150.*next point .* revision 300 ", choose { revision = 200 })
		end)

		it("is looked for in the parent timeline, unless it is an index", function()
			two_snapshots()
			restored(200)
			assert.equal("ff/1 from 100,0", choose { revision = 130 })
			assert.equal("ff/1 from 100,0", choose { time = START + 50 })
			assert.matches("does not reach index 130 *. The last point .* restore bb%-", choose { index = 130 })
		end)

		it("is looked for beyond a parent that was lost before its first backup", function()
			two_snapshots()
			store.files["aa-00000000001000000150-1.timeline"] = json.encode { cluster_id = "aa", kind = "restore", parent = "ff",
				first_revision = 1000000150, replaces = { ff = { revision = 150 } } }
			store:snapshot(5, { cluster = "bb", revision = 2000000150, at = 200, timeline = { cluster_id = "bb", parent = "aa",
				kind = "recovery", first_revision = 2000000150, replaces = { ff = { revision = 150 }, aa = { revision = 0 } } } })
			assert.equal("ff/1 from 100,0", choose { revision = 130 })
		end)

		it("is looked for in an earlier attempt at the same rollback", function()
			two_snapshots()
			restored(200)
			store:chunk(6, 10, { cluster = "bb", revision = 1000000125, at = 210 })
			store:snapshot(5, { cluster = "cc", revision = 2000000130, at = 300, timeline = { cluster_id = "cc", parent = "ff",
				kind = "restore", first_revision = 2000000130, replaces = { ff = { revision = 150 }, bb = { revision = 1000000125 } } } })
			assert.same({ "bb/1 from 5", "bb/1 from 5" }, { choose { revision = 1000000123 }, choose { time = START + 205 } })
			assert.matches("does not reach index 8", choose { index = 8 })
		end)

		it("is refused, and does not hang, if two clusters name each other as their parent", function()
			store:snapshot(100, { timeline = { cluster_id = "ff", parent = "bb", kind = "restore", first_revision = 1 } })
			restored(200)
			assert.matches("is earlier than", choose { revision = 50 })
		end)

		it("has expired if the oldest files are gone, and the refusal names the points on both sides", function()
			two_snapshots()
			for i, file in ipairs(store:series().files) do store.files[file.name] = i > 9 and store.files[file.name] or nil end
			assert.matches("is earlier than .* have expired.* the snapshot %(revision 0,.* next point .* revision 100 ",
				choose { revision = 50 })
			assert.equal("ff/1 from 0", choose { revision = 0 })
		end)

		it("is left to the replay, which names the file, if it lies in a hole", function()
			two_snapshots()
			store.files[store:series().files[5].name] = nil
			for _, target in ipairs { { revision = 41 }, { index = 99 }, { time = START + 60 } } do
				assert.equal("ff/1 from 0", choose(target))
			end
			store.files[store:series().files[12].name] = nil
			assert.equal("ff/1 from 100", choose { index = 150 })
			assert.matches("does not reach index 151.*%-%-to%-index 120", choose { index = 151 })
		end)

		it("prefers a series that certainly holds it to a snapshot that may be past it", function()
			two_snapshots()
			store:snapshot(120, { series = 2, limit = 130 })
			store:chunks(121, 160, { series = 2 })
			assert.same({ "ff/1 from 100,0", "ff/2 from 120" }, { choose { index = 129 }, choose { index = 130 } })
		end)

		it("is tried on a snapshot that may be past it, if there is no other", function()
			store:snapshot(100, { limit = 115 })
			store:chunks(101, 150)
			assert.same({ "ff/1 from 100", "ff/1 from 100" }, { choose { index = 100 }, choose { revision = 100 } })
		end)

		it("is replayed on the named snapshot, or on a later one if only that leads there", function()
			two_snapshots()
			store:snapshot(140, { series = 2 })
			store:chunks(141, 200, { series = 2 })
			local history = store:history()
			local function base(index) return points.find(store, history, history.backups[1], { index = index }).backup.revision end
			assert.same({ 0, 140 }, { base(150), base(151) })
		end)

		it("is found by its index, but not by its time, in a range whose times are all wrong", function()
			store:snapshot(0)
			store:chunks(1, 50)
			store:snapshot(100, { series = 2, at = -500 })
			store:chunk(101, 110, { series = 2, at = -490 })
			assert.equal("ff/2 from 100", choose { index = 105 })
			assert.matches("is earlier than", choose { time = START - 495 })
		end)

		it("needs an archive", function()
			store:snapshot(100, { series = false })
			assert.matches("backup.continuous", choose { revision = 100 })
		end)
	end)

	describe("is continued by a new snapshot", function()
		for name, case in pairs {
			["of the same history"] = { 1 }, ["unless the life has changed"] = { 2, life = "2" },
			["unless the version has changed"] = { 2, version = "3.7" }, ["unless the revision fell"] = { 2, revision = 99 },
			["unless the Raft log is shorter"] = { 2, index = 149 }, ["unless the archiver found a gap"] = { 2, outdated = 1 },
		} do
			it(name, function()
				two_snapshots()
				local meta = { cluster_id = "ff", life = case.life or "1", revision = case.revision or 200 }
				local position = { version = case.version or "3.6", index = case.index or 200, index_limit = case.index or 200 }
				assert.equal(case[1], archive.series_for(store:history(), meta, position, { outdated = case.outdated }))
			end)
		end
	end)
end)
