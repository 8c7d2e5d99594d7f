-- What one reading of a data directory shares, and what the next reading must see.
-- SPDX-License-Identifier: MIT
local bolt = require "spec.support.bolt"
local datadir = require "etcd.storage.datadir"
local fs = require "core.fs"
local scratch = require "spec.support.scratch"
local wal = require "etcd.storage.wal"
local wal_log = require "spec.support.wal_log"

describe("a reading of the data directory", function()
	local here, place, log, snapshot

	before_each(function()
		here, snapshot = scratch.new(), assert:snapshot()
		place = datadir.at(here:path "data")
		assert(fs.mkdir(place.wal) and fs.mkdir(place.snap))
		log = wal_log.create(place.wal)
		log:append(wal_log.entry(2, 1), wal_log.commit(1))
		local cluster = bolt.inline { { "clusterVersion", "3.5.0" } }
		local meta = bolt.inline { { "consistent_index", string.pack(">i8", 1) } }
		assert(fs.write(place.database, bolt.meta(0, 2, 1) .. bolt.meta(1, 2, 2)
			.. bolt.leaf_page(2, { { "cluster", cluster, true }, { "meta", meta, true } })))
	end)
	after_each(function()
		snapshot:revert()
		here:remove()
	end)

	local function segment(number) return place.wal .. "/" .. datadir.segments(place)[number] end

	for _, name in ipairs { "read", "doubt" } do
		it(("examines each WAL segment once in datadir.%s"):format(name), function()
			log:cut(2)
			log:append(wal_log.entry(2, 2), wal_log.commit(2))
			assert.equal("member", datadir.read(place).state)
			local stat, counts = spy.on(fs, "stat"), {}
			datadir[name](place)
			for _, call in ipairs(stat.calls) do
				local path = call.vals[1]
				counts[path] = path:find "%.wal$" and (counts[path] or 0) + 1 or nil
			end
			assert.same({ [segment(1)] = 1, [segment(2)] = 1 }, counts)
		end)
	end

	it("sees what has changed since the last one", function()
		assert.same({ "member", false }, { datadir.read(place).state, datadir.read(place).locked })
		do
			local _ <close> = assert(fs.lock(place.database))
			assert.is_true(datadir.read(place).locked)
		end
		assert(fs.write(segment(1), ("x"):rep(64)))
		assert.equal("damaged", datadir.read(place).state)
		assert(fs.remove(segment(1)) and fs.remove(place.database))
		assert.equal("empty", datadir.read(place).state)
	end)

	it("reports no damage if etcd has locked the database while the WAL was read", function()
		local lock
		stub(wal, "damage", "a record that etcd is writing")
		assert.equal("damaged", datadir.read(place).state)
		stub(wal, "damage", function()
			lock = assert(fs.lock(place.database))
			return "a record that etcd is writing"
		end)
		local state = datadir.read(place).state
		lock:close()
		assert.equal("member", state)
	end)
end)
