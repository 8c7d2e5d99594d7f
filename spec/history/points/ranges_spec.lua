-- SPDX-License-Identifier: MIT
local archive_store = require "spec.support.archive_store"
local listing = require "backup.listing"
local ranges = require "history.points.ranges"

local START, DAY = archive_store.START, 86400

describe("the restorable ranges", function()
	local store
	before_each(function() store = archive_store.new() end)

	-- Returns "FROM-TO" for each range.
	local function listed(kind)
		local list = {}
		for i, range in ipairs(ranges.list(store:history(1000))) do
			local offset = kind == "time" and START or 0
			list[i] = ("%d-%d"):format(range.from[kind] - offset, range.to[kind] - offset)
			if kind == "time" and range.undated then list[i] = list[i] .. " undated" end
			if kind == "time" and range.uncertain then list[i] = ("%s uncertain from %d"):format(list[i], range.uncertain - START) end
		end
		return table.concat(list, ", ")
	end

	local function delete_files(first, last)
		local files = store:series().files
		for i = first, last do store.files[files[i].name] = nil end
	end

	it("end at a hole, and begin again at the next snapshot", function()
		for _, index in ipairs { 0, 100, 150, 155 } do store:snapshot(index) end
		store:chunks(1, 150)
		assert.same({ "0-150", "0-150", "1-150" }, { listed "index", listed "revision", listed "time" })
		delete_files(5, 5)
		assert.same({ "0-40, 100-150", "1-40, 101-150" }, { listed "index", listed "time" })
	end)

	it("include a second snapshot at the same index", function()
		store:snapshot(0)
		store:snapshot(0, { at = 5 })
		store:chunks(1, 50)
		assert.equal("0-50", listed "index")
	end)

	it("begin where the first snapshot certainly ends", function()
		store:snapshot(0, { limit = 15, revision_limit = 14 })
		store:chunks(1, 50)
		store:snapshot(100, { limit = 110, series = 2 })
		store:chunks(101, 150, { series = 2 })
		store:snapshot(200, { limit = 215, revision_limit = 215, series = 3 })
		store:chunks(201, 210, { series = 3 })
		assert.same({ "15-50, 110-150, 210-210", "14-50, 110-150, 210-210" }, { listed "index", listed "revision" })
	end)

	it("are those of each timeline, once", function()
		store:snapshot(0)
		store:chunks(1, 50)
		store:snapshot(5, { series = 2, life = "2", at = 100 })
		store:chunk(6, 10, { series = 2, at = 110 })
		store:snapshot(5, { cluster = "bb", revision = 1000000010, at = 200, timeline = { cluster_id = "bb", parent = "ff",
			kind = "restore", first_revision = 1000000010, replaces = { ff = { revision = 50 } } } })
		store:chunk(6, 20, { cluster = "bb", revision = 1000000020, at = 210 })
		assert.equal("1-50, 101-110, 201-210", listed "time")
	end)

	for name, case in pairs {
		["whose date fits"] = { 103, "104-150" }, ["that is dated just before the previous file"] = { 97, "100-150" },
		["dated by a slow clock"] = { 96, "110-150" }, ["that is dated just after the next file"] = { 111, "112-150" },
		["dated by a fast clock"] = { 112, "110-150" }, ["dated in the future"] = { 2 * DAY, "110-150" },
	} do
		it(("begin at %s with a snapshot %s"):format(case[2], name), function()
			store:snapshot(103, { at = case[1] })
			store:chunks(91, 150)
			assert.equal(case[2], listed "time")
		end)
	end

	it("do not rely on a snapshot's date once the file before it has expired", function()
		store:snapshot(101, { at = 50 })
		store:chunks(101, 150)
		assert.equal("110-150", listed "time")
	end)

	it("do not take a chunk without an exact mark as proof of a snapshot's time", function()
		store:snapshot(105, { at = 50, revision = 100 })
		store:chunk(91, 100)
		store:chunk(101, 110, { revision = 100, at = 100 })
		assert.equal("51-100 undated", listed "time")
		store:chunk(111, 120)
		assert.equal("120-120", listed "time")
	end)

	it("check a snapshot's date against the series before it, as far as that precedes it", function()
		store:snapshot(0)
		store:chunks(1, 150)
		store:snapshot(100, { series = 2 })
		store:chunks(101, 200, { series = 2 })
		store:snapshot(300, { series = 3, at = 190 })
		store:chunks(301, 320, { series = 3 })
		assert.equal("1-150, 101-200, 310-320", listed "time")
	end)

	it("check a restored cluster's clock against what its parent had archived by then", function()
		store:snapshot(0)
		store:chunks(1, 150)
		store:snapshot(5, { cluster = "bb", revision = 1000000100, at = 90, timeline = { cluster_id = "bb", parent = "ff",
			kind = "restore", first_revision = 1000000100, replaces = { ff = { revision = 100 } } } })
		store:chunk(6, 20, { cluster = "bb", revision = 1000000120, at = 120 })
		assert.equal("1-150, 120-120", listed "time")
	end)

	it("claim no time in the future, and none that goes back", function()
		store:snapshot(0)
		store:chunks(1, 50)
		store:chunk(51, 60, { at = 1301 })
		assert.equal("1-50", listed "time")
		store:chunk(61, 70, { at = 48 })
		store:chunk(71, 80, { at = 30, revision = 70 })
		assert.equal("1-50", listed "time")
		store:chunk(81, 90, { at = 20 })
		store:chunk(91, 100, { at = 47 })
		assert.equal("1-50 uncertain from 20", listed "time")
		store:chunk(101, 110, { at = 1300 })
		assert.equal("1-1300 uncertain from 20", listed "time")
	end)

	describe("in `backup --list`", function()
		before_each(function()
			store:snapshot(0)
			store:chunks(1, 50)
		end)

		it("say from when a clock may have been wrong", function()
			store:chunk(51, 60, { at = 20 })
			local entries = assert(listing.entries(store))
			assert.matches("indexes 0 to 60\n  A clock may have been wrong from 2023%-11%-14T22:13:40Z on", listing.text(entries))
			assert.matches('"uncertain_from":1700000020', listing.json(entries))
		end)

		it("end before the backlog that an earlier release dated by its upload", function()
			store:chunk(51, 60, { revision = 50, at = 200, marks = { { 60, 200, since = 55, late = true } } })
			assert.same({ index = 60, revision = 50, time = START + 55 }, listing.entries(store).ranges[1].to)
			store:chunk(61, 70, { revision = 50, at = 210, marks = { { 70, 210, since = 55 } } })
			assert.equal(START + 210, listing.entries(store).ranges[1].to.time)
		end)
	end)
end)
