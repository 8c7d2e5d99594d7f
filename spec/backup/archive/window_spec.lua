-- What `backup.window` retains. restorable_spec.lua has the random histories.
-- SPDX-License-Identifier: MIT
local archive = require "history.points.archive"
local archive_store = require "spec.support.archive_store"
local choice = require "history.timelines.choice"
local full_store = require "backup.full_store"
local retention = require "backup.retention"
local scratch = require "spec.support.scratch"

local DAY, MIB = 86400, 1 << 20

describe("retention with a WAL archive", function()
	local store, settings
	before_each(function()
		store = archive_store.new()
		settings = { to = store, every = 100, window = 200, keep = 1, continuous = 10 }
	end)

	-- Returns the indexes of the snapshots of cluster ff, and "SERIES:FIRST-LAST" for the files of each series.
	local function left()
		local history, list = store:history(), {}
		for i, backup in ipairs(history.clusters.ff.backups) do list[i] = backup.meta.archive.index end
		for _, series in ipairs(archive.series(history, "ff")) do
			list[#list + 1] = series.tip and ("%d:%d-%d"):format(series.number, series.files[1].first, series.tip.last)
		end
		return table.concat(list, " ")
	end

	local function prune(cluster)
		local history = store:history()
		scratch.logged(retention.apply, store, retention.plan(history, choice.last_good(history, cluster or "ff"), settings))
		return left()
	end

	local function regular(last)
		for index = 0, last, 100 do store:snapshot(index) end
		store:chunks(1, last + 50)
	end

	local function successor(count, cluster)
		for i = 1, count do
			store:snapshot(5, { cluster = cluster or "bb", revision = 1000000400, at = 30 * DAY + 100 * i, timeline = {
				cluster_id = cluster or "bb", kind = "restore", parent = "ff", first_revision = 1000000350,
				replaces = { ff = { revision = 350 } } } })
		end
	end

	it("keeps the snapshot at which the window begins, and the file that confirms its date", function()
		regular(900)
		assert.equal("600 700 800 900 1:591-950", prune())
	end)

	it("keeps the first snapshot of a series when a manual one follows, even before the first chunk", function()
		settings.keep = { hourly = 24, daily = 7 }
		store:snapshot(0)
		store:snapshot(20)
		assert.equal("0 20", prune())
		store:chunks(1, 20)
		assert.equal("0 20 1:1-20", prune())
	end)

	it("keeps no snapshot for an archive that is turned off and does not continue it", function()
		regular(100)
		store:snapshot(200)
		store:snapshot(300)
		settings.continuous, settings.window = nil, DAY
		assert.equal("0 100 300 1:1-150", prune())
	end)

	it("keeps only a few snapshots of a long window, and measures it across the deleted ones", function()
		settings.window = 1600
		for index = 0, 3000, 100 do
			store:snapshot(index)
			store:chunk(index + 1, index + 100)
			prune()
		end
		assert.equal("1200 1600 2000 2400 2800 3000 1:1101-3100", left())
	end)

	it("counts the snapshots of backup.keep towards those", function()
		settings.window, settings.keep = 1600, 4
		regular(700)
		assert.equal("0 400 500 600 700 1:1-750", prune())
	end)

	it("keeps the first snapshot after a hole, and that of another release of etcd", function()
		settings.window = DAY
		for index = 0, 500, 100 do store:snapshot(index, { release = index < 300 and "3.6.1" or "3.6.2" }) end
		store:chunks(1, 550)
		store.files[store:series().files[5].name] = nil
		assert.equal("0 100 300 500 1:1-550", prune())
	end)

	for name, at in pairs { ["a long stop, or a clock that is ahead"] = 2 * DAY, ["a clock that is behind"] = -2 * DAY } do
		it("keeps the window after " .. name, function()
			regular(900)
			prune()
			store:snapshot(950, { at = at })
			assert.matches("^%d00 .* 950 1:[56]91%-950$", prune())
		end)
	end

	it("keeps both snapshots around a jump of the clock", function()
		settings.window = DAY
		for index, at in ipairs { 100, 200, 400, 500, 701, 800, 900, 899, 1000, 1000, 1100 } do store:snapshot(index * 10, { at = at }) end
		store:chunks(11, 120)
		assert.equal("10 40 50 70 80 110 1:11-120", prune())
	end)

	it("does not count a snapshot that is damaged or corrupt", function()
		regular(700)
		store.files[store:snapshot(720, { at = 800 }) .. ".db"] = nil
		store.files[store:snapshot(730, { at = 900 }) .. ".corrupt"] = "{}"
		assert.equal("400 500 600 700 1:391-750", prune())
	end)

	it("keeps the file at which the archiver resumes", function()
		store:chunks(1, 50)
		for index = 0, 500, 100 do store:snapshot(index) end
		assert.equal("200 300 400 500 1:41-50", prune())
	end)

	it("deletes an earlier series once it has left the window", function()
		regular(100)
		for index = 300, 500, 100 do store:snapshot(index, { series = 2 }) end
		store:chunks(301, 620, { series = 2 })
		assert.equal("100 300 400 500 1:91-150 2:301-620", prune())
		store:snapshot(600, { series = 2 })
		assert.equal("300 400 500 600 2:301-620", prune())
	end)

	it("keeps the files of a series whose snapshot is lost until they leave the window", function()
		store:chunks(1, 50)
		for index = 100, 300, 100 do store:snapshot(index, { series = 2 }) end
		assert.equal("100 200 300 1:1-50", prune())
		store:snapshot(400, { series = 2 })
		assert.equal("100 200 300 400", prune())
	end)

	for name, later in pairs { ["has less"] = { revision = 120 }, ["is of another life"] = { life = "2" } } do
		it("keeps the end of an earlier series if the later one " .. name, function()
			regular(100)
			later.series, settings.keep = 2, 48
			for index = 300, 900, 100 do store:snapshot(index, later) end
			assert.matches(" 1:1%-150$", prune())
		end)
	end

	it("keeps the window of a replaced cluster across a long stop, and its end for good", function()
		regular(300)
		successor(1)
		assert.equal("0 100 200 300 1:91-350", prune "bb")
		successor(9)
		assert.equal("0 100 200 300 1:191-350", prune "bb")
	end)

	it("does not keep the window of a replaced cluster's earlier series for good", function()
		regular(100)
		store:snapshot(200, { series = 2 })
		store:snapshot(300, { series = 2 })
		store:chunks(201, 350, { series = 2 })
		successor(9)
		assert.equal("0 100 200 300 2:201-350", prune "bb")
	end)

	it("never shortens the archive of an unrelated cluster, or of the other side of a fork", function()
		regular(300)
		for at = 400, 900, 100 do store:snapshot(5, { cluster = "aa", at = at }) end
		assert.equal("0 100 200 300 1:1-350", prune "aa")
		successor(9)
		store:snapshot(400, { at = 30 * DAY + 900 })
		assert.equal("0 100 200 300 400 1:1-350", prune "bb")
	end)

	it("leaves files with other names alone", function()
		regular(900)
		store.files["ff-1.query"], store.files["notes.txt"] = "a", "b"
		prune()
		assert.same({ "a", "b" }, { store.files["ff-1.query"], store.files["notes.txt"] })
	end)

	describe("in a full store", function()
		local function give_way(name, argument)
			local logged, deleted = scratch.logged(full_store[name], settings, store:history(), "ff", argument)
			assert.equal(deleted, table.concat(logged):find "is full" ~= nil)
			return deleted and left()
		end

		before_each(function()
			settings.window = DAY
			regular(400)
		end)

		it("gives up the oldest points first, but none after the newest snapshot, and remembers that", function()
			settings.window = 400
			assert.is_false(full_store.shortened(settings))
			assert.equal("100 200 300 400 1:101-450", give_way("shorten", 1))
			assert.equal("300 400 1:301-450", give_way("shorten", 2))
			assert.equal("400 1:401-450", give_way("shorten", 8))
			assert.is_false(give_way("shorten", 1))
			assert.is_true(full_store.shortened(settings))
		end)

		it("keeps the snapshots of backup.keep", function()
			settings.keep = 48
			assert.equal("0 100 200 300 400 1:401-450", give_way("shorten", 8))
		end)

		it("tells whether more could give way after the oldest points", function()
			settings.window = 400
			local function has_surplus() return full_store.has_surplus(settings, store:history(), "ff") end
			assert.equal("200 300 400 1:201-450", give_way("shorten", 2))
			assert.is_true(has_surplus())
			assert.equal("300 400 1:301-450", give_way("shorten", 1))
			assert.is_false(has_surplus())
		end)

		it("needs snapshots until twice the database precedes the newest, and again after that was given up", function()
			local function after(snapshot, bytes, database)
				full_store.count(settings, snapshot, bytes)
				return full_store.needs_snapshot(settings, database or MIB)
			end
			assert.same({ false, true }, { after("a", MIB), after("a", 1) })
			assert.same({ false, true }, { after("b", 0), after("b", MIB + 1) })
			assert.same({ false, true }, { after("c", 9 * MIB), after("c", 0, 2 * MIB) })
			give_way("shorten", 1)
			assert.is_true(after("c", 0))
			assert.same({ false, false }, { after("d", 0), after("d", 2 * MIB) })
		end)

		it("counts no points that have left the window, and needs no snapshot for a few small writes", function()
			settings.window = 0
			for _, snapshot in ipairs { "a", "b", "c" } do full_store.count(settings, snapshot, MIB + 1) end
			assert.is_true(full_store.needs_snapshot(settings, MIB))
			full_store.count(settings, "d", 100000)
			full_store.count(settings, "e", 100000)
			assert.is_false(full_store.needs_snapshot(settings, 20000))
		end)
	end)
end)
