-- Which data of a stopped etcd counts as partly lost, and which only looks like it.
-- SPDX-License-Identifier: MIT
local attribution = require "report.attribution"
local bolt = require "spec.support.bolt"
local datadir = require "etcd.storage.datadir"
local fs = require "core.fs"
local scratch = require "spec.support.scratch"
local wal_log = require "spec.support.wal_log"

local commit, entry, snapshot, vote = wal_log.commit, wal_log.entry, wal_log.snapshot, wal_log.vote

describe("the data of a stopped etcd", function()
	local here, place, log

	before_each(function()
		here = scratch.new()
		place = datadir.at(here:path "data")
		assert(fs.mkdir(place.wal) and fs.mkdir(place.snap))
		log = wal_log.create(place.wal)
	end)
	after_each(function() here:remove() end)

	local function write_database(applied, version)
		local cluster = bolt.inline { version ~= false and { "clusterVersion", version or "3.7.0" } or nil }
		local meta = bolt.inline { { "consistent_index", string.pack(">i8", applied) } }
		assert(fs.write(place.database, bolt.meta(0, 2, 1) .. bolt.meta(1, 2, 2)
			.. bolt.leaf_page(2, { { "cluster", cluster, true }, { "meta", meta, true } })))
	end

	local FIRST = entry(1, 1, "adds the first member", 1)

	for _, case in ipairs {
		{ "damaged", "a restore", FIRST, vote(1, 1), snapshot(1, 1) },
		{ "damaged", "a restore and a snapshot", FIRST, vote(1, 1), snapshot(1, 1), entry(2, 2), vote(2, 2), snapshot(2, 2) },
		{ "damaged", "a restore and an uncommitted snapshot", FIRST, vote(1, 1), snapshot(1, 1), snapshot(2, 9) },
		{ "damaged", "a join by the leader's snapshot", snapshot(2, 9), commit(9) },
		{ "damaged", "the leader's snapshot", FIRST, entry(2, 2), snapshot(2, 9), commit(9), entry(2, 10) },
		{ "damaged", "a snapshot that replaced entries", FIRST, entry(2, 2), entry(2, 3), snapshot(3, 2), commit(2) },
		{ "member", "a bootstrap", FIRST, commit(1), vote(2, 1), entry(2, 2) },
		{ "member", "its own snapshots", FIRST, commit(1), snapshot(1, 1), entry(2, 2), vote(2, 2), snapshot(2, 2) },
		{ "member", "an uncommitted snapshot", FIRST, commit(1), snapshot(2, 9) },
		{ "member", "a snapshot that entries replaced", FIRST, commit(1), snapshot(2, 2), entry(2, 2), commit(2) },
	} do
		it(("has the state %s without its database after %s"):format(case[1], case[2]), function()
			log:append(table.unpack(case, 3))
			assert.equal(case[1], datadir.read(place).state)
			assert(fs.write(place.database, ""))
			assert.equal(case[1], datadir.read(place).state)
			write_database(0) -- an etcd that failed to start leaves this
			assert.equal(case[1], datadir.read(place).state)
			write_database(9)
			assert.same({ "member" }, { datadir.read(place).state, datadir.read(place).incomplete })
		end)

		local restored = case[2]:find "^a restore" ~= nil
		local starts = restored or case[1] == "member"
		it(("%s a snapshot file on etcd 3.6 after %s"):format(starts and "starts without" or "needs", case[2]), function()
			log:append(table.unpack(case, 3))
			write_database(11, "3.6.0")
			local function assert_without_snapshot()
				assert.equal(starts, not datadir.read(place).incomplete)
				local doubt, steps = datadir.doubt(place)
				assert.equal(restored, doubt ~= nil)
				assert.equal(restored and 2 or 1, #attribution.cut(doubt or "", steps))
			end
			assert_without_snapshot()
			local path = here:write(("data/member/snap/%016x-%016x.snap"):format(3, 11), wal_log.SNAPSHOT_FILE)
			assert_without_snapshot() -- etcd was stopped before it had recorded the file in its WAL
			for index = case[2]:find "uncommitted" and 2 or 10, 11 do log:append(entry(3, index)) end
			log:append(commit(11), snapshot(3, 11))
			assert.is_nil(datadir.read(place).incomplete)
			assert.is_nil(datadir.doubt(place))
			assert(fs.write(path, ""))
			assert_without_snapshot()
		end)
	end

	it("is damaged if etcd has already rebuilt the database of a restored member from its WAL", function()
		log:append(FIRST, vote(1, 1), snapshot(1, 1), entry(2, 2), commit(2))
		write_database(2, false)
		assert.equal("damaged", datadir.read(place).state)
	end)

	it("is intact if etcd was killed before it had renamed the leader's database", function()
		log:append(snapshot(2, 9), commit(9))
		write_database(0)
		assert(fs.write(place.snap .. "/0000000000000009.snap.db", "a database"))
		assert.equal("member", datadir.read(place).state)
	end)

	it("is incomplete only if the last segment is full and the database is beyond it", function()
		local function incomplete(applied)
			write_database(applied)
			local data = datadir.read(place)
			assert.equal("member", data.state)
			return data.incomplete ~= nil
		end
		log:append(FIRST)
		assert.is_false(incomplete(70))
		for index = 2, 65 do log:append(entry(2, index, ("x"):rep(1000000)), commit(index)) end
		assert.is_false(incomplete(65))
		assert.is_true(incomplete(66))
		assert(fs.remove(place.database))
		assert.equal("damaged", datadir.read(place).state)
		log:append(snapshot(2, 68))
		assert.is_false(incomplete(68))
		log:cut(69)
		assert.is_false(incomplete(70))
		assert(fs.write(log.path, ""))
		assert.is_false(incomplete(68))
		assert.is_true(incomplete(70))
		assert.is_nil(datadir.doubt(place))
	end)
end)
