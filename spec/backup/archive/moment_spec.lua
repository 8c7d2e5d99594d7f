-- SPDX-License-Identifier: MIT
local archive_store = require "spec.support.archive_store"
local moment = require "backup.archive.moment"
local points = require "history.points.points"
local upkeep = require "backup.archive.upkeep"

local START, DAY = archive_store.START, 86400

describe("a restore to a time", function()
	local store
	before_each(function() store = archive_store.new() end)

	-- Returns "INDEX from BASES[, by date][: WARNING]", or the refusal.
	local function resolve(time, now)
		local history = store:history(now or 1000)
		local point, message = points.find(store, history, history.backups[#history.backups], { time = START + time })
		if point then point, message = moment.resolve(store, point) end
		if not point then return "refused: " .. message end
		local bases = {}
		for i, base in ipairs(point.bases) do bases[i] = base.meta.archive.index end
		assert.same({ point.bases[1], START + time }, { point.backup, point.time })
		return ("%d from %s%s%s"):format(point.target.index, table.concat(bases, ","), point.by_date and ", by date" or "",
			message and ": " .. message or "")
	end

	local function with_snapshot(index, options)
		store:snapshot(0)
		store:snapshot(index, options)
		store:chunks(1, 150)
	end

	it("ends at the last mark up to that time, on the newest snapshot that is certainly not past it", function()
		with_snapshot(95, { limit = 110 })
		for time, expected in pairs { [1] = "0 from 0, by date", [10] = "10 from 0", [109] = "100 from 0",
			[110] = "110 from 95,0", [150] = "150 from 95,0" } do
			assert.equal(expected, resolve(time))
		end
	end)

	it("uses the marks within a file", function()
		store:snapshot(0)
		store:chunk(1, 30, { marks = { { 10, 10 }, { 20, 20 }, { 30, 30 } } })
		assert.same({ "10 from 0", "20 from 0" }, { resolve(19.5), resolve(20) })
	end)

	it("uses a mark directly after the snapshot, and one in the same second as the file before it", function()
		store:snapshot(0)
		store:chunk(1, 30, { marks = { { 1, 10 }, { 30, 30 } } })
		store:chunk(31, 50, { marks = { { 40, 30 }, { 50, 50 } } })
		assert.same({ "1 from 0", "40 from 0" }, { resolve(15), resolve(30) })
		store.files[store:series().files[1].name] = "damaged"
		store:snapshot(35, { at = 40 })
		assert.matches("^refused: .* is damaged", resolve(40))
	end)

	it("does not warn of a snapshot whose date is only slightly after the time", function()
		with_snapshot(95, { at = 101 })
		assert.equal("100 from 95,0", resolve(100))
	end)

	it("reads every file whose name is rounded up to the same second", function()
		store:snapshot(0)
		for i, time in ipairs { 10.25, 10.5, 11 } do store:chunk(i, i, { at = 11, marks = { { i, time } } }) end
		assert.equal("2 from 0", resolve(10.75))
	end)

	it("accepts the first snapshot by its date, if no mark proves it", function()
		store:snapshot(5, { limit = 25 })
		store:chunks(6, 45)
		assert.same({ "5 from 5, by date", "15 from 5, by date", "25 from 5" }, { resolve(6), resolve(15), resolve(25) })
	end)

	it("does not start from a snapshot that a slow clock has dated before it", function()
		with_snapshot(100, { at = 20 })
		assert.matches("^50 from 0: the marks .* do not confirm the date of backup ff%-0+100", resolve(55))
		assert.equal("20 from 0", resolve(23))
	end)

	it("is refused if that snapshot is the only one", function()
		store:snapshot(25, { at = 2 })
		store:chunk(1, 30, { marks = { { 10, 10 }, { 20, 20 }, { 30, 30 } } })
		assert.matches("^refused: .* backup ff%S+ has later writes. The next point", resolve(15))
		assert.matches("^25 from 25, by date: the marks .* do not confirm", resolve(22))
	end)

	it("warns of a snapshot whose date says that the marks before it are slow, unless that is in the future", function()
		with_snapshot(100, { at = 500 })
		assert.matches("^120 from 100,0: the marks .* do not confirm", resolve(120))
		assert.equal("120 from 100,0", resolve(120, 160))
		assert.equal("100 from 100,0", resolve(100))
	end)

	it("leaves out writes that were archived late, with a warning", function()
		store:snapshot(0)
		store:chunks(1, 10)
		for _, last in ipairs { 20, 30 } do
			store:chunk(last - 9, last, { revision = 10, at = 12, marks = { { last, 70, since = 12, late = true } } })
		end
		assert.matches("^refused: .* does not reach", resolve(40))
		store:chunk(31, 40, { at = 71, marks = { { 40, 71, since = 12 } } })
		assert.matches("^10 from 0: the writes between %S+22:13:32Z and %S+22:14:30Z were archived late", resolve(40))
		assert.same({ "10 from 0", "40 from 0" }, { resolve(12), resolve(71) })
	end)

	it("is refused within a backlog that an earlier release dated by its upload", function()
		store:snapshot(0)
		store:chunks(1, 10)
		store:chunk(11, 20, { revision = 10, at = 70, marks = { { 20, 70, since = 10, late = true } } })
		assert.matches("^refused: .* may lack any write after %S+22:13:30Z.*%-%-to%-index 20`", resolve(70))
	end)

	it("includes the last entries of a cluster that was stopped before it could mark them", function()
		store:snapshot(0)
		store:chunk(1, 10, { marks = { { 10, 10, late = true } } })
		assert.equal("10 from 0", resolve(10))
	end)

	describe("around a coordinator whose clock", function()
		local function boot(offset)
			store:snapshot(0)
			store:chunks(1, 50)
			store:chunk(51, 60, { at = 60 + offset })
			store:chunks(61, 100)
		end

		it("is ahead, is exact except during its term", function()
			boot(2 * DAY)
			assert.same({ "40 from 0", "70 from 0" }, { resolve(45), resolve(75) })
			assert.matches("^50 from 0: the writes after index 50 were archived by a node with a wrong clock", resolve(65))
		end)

		it("was ahead long ago, and returned, is exact with a warning", function()
			boot(2 * DAY)
			assert.equal("40 from 0", resolve(45, 3 * DAY))
			assert.matches("^50 from 0: the writes after index 50", resolve(65, 3 * DAY))
			assert.matches("^70 from 0: a clock went back", resolve(75, 3 * DAY))
		end)

		it("may have been either ahead or behind, ends too soon rather than too late", function()
			boot(60)
			assert.matches("^50 from 0: a clock went back", resolve(75))
		end)

		it("is behind, never includes its later writes", function()
			boot(-40)
			assert.equal("10 from 0", resolve(19))
			for time, index in pairs { [20] = 20, [55] = 50, [80] = 80 } do
				assert.matches(("^%d from 0: a clock went back"):format(index), resolve(time))
			end
		end)

		it("was wrong at random, ends at the same write and still warns after the chunks are packed", function()
			local size = upkeep.PACK
			finally(function() upkeep.PACK = size end)
			upkeep.PACK = 4
			for seed = 1, tonumber(os.getenv "SEEDS") or 20 do
				math.randomseed(seed)
				local first, length, step = math.random(2, 6), math.random(10), ({ 25, 65, 2 * DAY, -200, -2 * DAY })[seed % 5 + 1]
				store = archive_store.new()
				store:snapshot(0)
				for i = 1, 24 do store:chunk(i * 10 - 9, i * 10, { at = i * 10 - (i >= first and i < first + length and step or 0) }) end
				local function ends()
					local list = {}
					for time = 7, 157, 10 do
						local result = resolve(time)
						table.insert(list, result:match "^%w+" .. (result:find ": " and "!" or ""))
					end
					return table.concat(list, " ")
				end
				local expected = ends()
				assert(upkeep.pack(store, store:series()))
				assert(upkeep.delete_packed(store, store:series()))
				assert.is_true(24 - #store:series().files >= 6, "seed " .. seed)
				assert.equal(expected, ends(), "seed " .. seed)
			end
		end)

		it("went back to the start of a pack, does not take that pack for a leap", function()
			store:snapshot(0)
			store:chunks(1, 1200)
			for last = 1210, 1900, 10 do store:chunk(last - 9, last, { at = last - 545 }) end
			assert(upkeep.pack(store, store:series()))
			assert(upkeep.delete_packed(store, store:series()))
			for _, time in ipairs { 700, 1100 } do
				assert.matches(("^%d from 0: a clock went back"):format(time), resolve(time, 2000))
			end
		end)

		it("went back within a pack, warns", function()
			store:snapshot(0)
			local parts = {}
			for i, at in ipairs { 10, 200, 30, 40 } do
				local name = store:chunk(i * 10 - 9, i * 10, { at = at })
				parts[i], store.files[name] = store.files[name], nil
			end
			store.files[store:chunk(1, 40)] = table.concat(parts)
			assert.matches("^30 from 0: a clock went back", resolve(35))
		end)
	end)

	it("works on a node whose own clock is behind", function()
		with_snapshot(100)
		assert.equal("120 from 100,0", resolve(120, -DAY))
	end)

	it("names a damaged file, unless a snapshot or the time comes first", function()
		with_snapshot(103)
		store.files[store:series().files[10].name] = "damaged"
		assert.matches("^refused: the archive file .* is damaged.*%-%-to%-index 90`", resolve(95))
		assert.same({ "80 from 0", "103 from 103, by date", "110 from 103,0" }, { resolve(85), resolve(105), resolve(110) })
	end)

	it("names a missing file", function()
		with_snapshot(100)
		store.files[store:series().files[5].name] = nil
		assert.equal("40 from 0", resolve(40))
		assert.matches("^refused: .* lacks the entries 41 to 50.*%-%-to%-index 40`", resolve(75))
	end)
end)
