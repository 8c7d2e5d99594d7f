-- Which requests of a WAL a recovery replays.
-- SPDX-License-Identifier: MIT
local datadir = require "etcd.storage.datadir"
local fs = require "core.fs"
local raft_requests = require "etcd.raft_requests"
local replay = require "restore.recovery.replay"
local scratch = require "spec.support.scratch"
local wal_log = require "spec.support.wal_log"

local entry, commit, snapshot, message = wal_log.entry, wal_log.commit, wal_log.snapshot, wal_log.message

describe("restore.recovery.replay", function()
	local root, place, log
	before_each(function()
		root = scratch.new()
		place = datadir.at(root.dir)
		assert(fs.mkdir(place.wal))
		log = wal_log.create(place.wal)
	end)
	after_each(function() root:remove() end)

	local function source(applied, last)
		local count, refusal = replay.count(place, applied, last)
		return count and { wal = place.wal, applied = applied, last = last, count = count }, refusal
	end

	-- Returns "TERM/INDEX ..." of the requests, or the refusal.
	local function after(applied, last)
		local found, refusal = source(applied, last)
		if not found then return refusal end
		local keys = {}
		assert(replay.feed(found, function(requests)
			for _, request in ipairs(requests) do table.insert(keys, raft_requests.describe(request).changes[1].key) end
			return true
		end))
		return table.concat(keys, " ")
	end

	it("replays committed and uncommitted entries across segments, up to a torn record", function()
		log:append(entry(1, 1), entry(1, 2), commit(2)):cut(3):append(entry(1, 3)):write(string.pack("<I8B", 2048, 8))
		assert.equal("1/2 1/3", after(1))
		assert.equal("1/1 1/2", after(0, 2))
	end)

	it("drops entries that a later leader replaced", function()
		log:append(entry(1, 1), entry(1, 2), entry(1, 3), entry(2, 2))
		assert.same({ "2/2", "" }, { after(1), after(2) })
	end)

	it("drops the entries after a snapshot only if it replaced the log", function()
		log:append(entry(1, 1), entry(1, 2), entry(1, 3), snapshot(1, 2))
		assert.equal("1/3", after(2))
		log:append(snapshot(2, 2))
		assert.equal("", after(2))
	end)

	it("leaves out what concerns the old membership", function()
		log:append(entry(1, 1, nil, 1), entry(1, 2, ""), entry(1, 3, message(2, "PUT")), entry(1, 4, message(1301, "")),
			entry(1, 5))
		assert.equal("1/5", after(0))
	end)

	for name, records in pairs {
		["an entry is skipped"] = { entry(1, 4) },
		["the commit index is beyond the last entry"] = { commit(3) },
		["a snapshot that the database lacks replaced it"] = { commit(2), entry(1, 3), snapshot(2, 3), commit(3) },
	} do
		it("names the missing entry if " .. name, function()
			log:append(entry(1, 1), entry(1, 2), table.unpack(records))
			assert.matches("this node's data has a gap: Raft entry 3 is in neither", after(1))
		end)
	end

	it("refuses damage in the last segment", function()
		local offset = log:append(entry(1, 1)).offset
		log:append(entry(1, 2, ("x"):rep(50)), commit(2)):write("y", offset + 40)
		assert.equal(("the WAL segment %s is damaged: the record at byte %d does not match its checksum")
			:format(log.path, offset), after(0))
	end)

	it("refuses a directory without segments", function()
		assert(os.remove(log.path))
		assert.matches("has no segments", after(0))
	end)

	it("passes a large WAL on in parts, and stops at the first failure", function()
		for i = 1, 8 do log:append(entry(1, i, message(4, ("x"):rep(600000))), commit(i)) end
		local sizes = {}
		assert.same({ nil, "refused" }, { replay.feed(assert(source(0)), function(requests)
			table.insert(sizes, #requests)
			if #sizes == 3 then return nil, "refused" end
			return true
		end) })
		assert.same({ 1, 2, 2 }, sizes)
	end)

	it("fails if the WAL changes after it was counted", function()
		log:append(entry(1, 1))
		local found = assert(source(0))
		local function feed() return (select(2, replay.feed(found, function() return true end))) end
		log:append(entry(1, 2))
		assert.matches("has changed or become unreadable %(it has 2 requests instead of 1%); make sure", feed())
		assert(os.remove(log.path))
		assert.matches("has changed or become unreadable", feed())
	end)
end)
