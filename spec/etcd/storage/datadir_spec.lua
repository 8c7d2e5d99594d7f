-- What a data directory holds: logs as etcd writes them, and logs that nobody should trust.
-- SPDX-License-Identifier: MIT
local bolt = require "spec.support.bolt"
local claims = require "etcd.storage.claims"
local datadir = require "etcd.storage.datadir"
local etcd = require "core.etcd"
local framed = require "spec.support.framed"
local fs = require "core.fs"
local installer = require "etcd.storage.installer"
local proc = require "core.proc"
local task = require "core.task"

local dir, place

local function path(name) return dir .. "/" .. name end

local int, bytes, frame = framed.int, framed.bytes, framed.frame

local function founder(index, name, url, term)
	local context = ('{"id":%d,"peerURLs":["%s"],"name":"%s"}'):format(index, url, name)
	local change = int(1, index) .. int(2, 0) .. int(3, index) .. bytes(4, context)
	return frame(2, int(1, 1) .. int(2, term or 1) .. int(3, index) .. bytes(4, change))
end

local function meta(member_id, cluster_id) return frame(4, "") .. frame(1, int(1, member_id) .. int(2, cluster_id)) .. frame(5, "") end

local META = meta(1, 0x869b3badfbf1d6b7) -- what members 1 and 2 found
local FOUNDERS = founder(1, "b", "http://127.9.1.2:2380") .. founder(2, "a", "http://127.9.1.1:2380")
local NORMAL = frame(2, int(1, 0) .. int(2, 2) .. int(3, 3) .. bytes(4, "w"))

local FIRST, SECOND = "0000000000000000-0000000000000000.wal", "0000000000000001-0000000000000009.wal"

-- A segment as it is given, else with the right sums; one that has a name goes on from where the last ended.
local function raw(content, name)
	assert(fs.mkdir(path "member/wal"))
	assert(fs.write(path("member/wal/" .. (name or FIRST)), content))
end
local rolled
local function wal(content, name)
	content, rolled = framed.sealed(content, name and rolled or 0)
	raw(content, name)
end

-- Writes a snapshot file, and returns the WAL records without which etcd ignores it.
local function save_snapshot(index, content)
	assert(fs.mkdir(path "member/snap"))
	assert(fs.write(path(("member/snap/0000000000000002-%016x.snap"):format(index)),
		int(1, framed.roll(0, content)) .. bytes(2, content)))
	return frame(3, int(1, 2) .. int(2, 1) .. int(3, index)) .. frame(5, int(1, index) .. int(2, 2))
end

local function permit(allowed)
	return { take = function(_, action)
		assert.equal(allowed.action, action)
		return allowed
	end }
end

describe("datadir", function()
	before_each(function()
		dir = os.tmpname()
		os.remove(dir)
		place = datadir.at(dir)
	end)
	after_each(function() proc.run { "rm", "-rf", dir } end)

	it("is empty when it does not exist, or holds no log", function()
		assert.same({ "empty", dir }, { datadir.read(place).state, datadir.read(place).path })
		assert.equal("empty", datadir.read(datadir.at "none/below").state)
		assert(fs.mkdir(path "member/wal"))
		assert.equal("empty", datadir.read(place).state)
		assert(fs.write(path "member/wal/0.tmp", ("\0"):rep(64)))
		assert.equal("empty", datadir.read(place).state)
	end)

	it("reads ids above 2^63 exactly", function()
		wal(meta(0xfedcba9876543210, 0x8000000000000001) .. FOUNDERS .. ("\0"):rep(4096))
		local data = datadir.read(place)
		assert.equal("member", data.state)
		assert.equal("18364758544493064720", data.member_id)
		assert.equal("9223372036854775809", data.cluster_id)
	end)

	local cases = {
		{ "bootstrap entries alone are unused", META .. FOUNDERS, true },
		{ "bootstrap entries and votes are unused", META .. FOUNDERS .. frame(3, int(1, 7) .. int(2, 1)), true },
		{ "a normal entry is use", META .. FOUNDERS .. NORMAL, false, true },
		{ "a membership change of a later term is use", META .. FOUNDERS .. frame(2, int(1, 1) .. int(2, 2) .. int(3, 3)), false, true },
		{ "a member added in a later term is use", META .. FOUNDERS .. founder(3, "c", "http://127.9.1.3:2380", 2), false, true },
		{ "a snapshot is use", META .. frame(5, int(1, 10) .. int(2, 2)) .. FOUNDERS, false, true },
		{ "no entry at all is not a founding", META, false },
		{ "a founder whose id is no number is use", META .. frame(2, int(1, 1) .. int(2, 1) .. int(3, 1) .. bytes(4, int(1, 1) .. int(2, 0)
			.. bytes(3, "x") .. bytes(4, '{"name":"b","peerURLs":["http://127.9.1.2:2380"]}'))), false, true },
		{ "a record that was being written ends the log", META .. FOUNDERS .. NORMAL:sub(1, 12), true },
		{ "entries that were cut short are not a founding", META .. FOUNDERS:sub(1, #FOUNDERS // 2), false },
		{ "entries of another founding are use", meta(1, 5) .. FOUNDERS, false },
	}
	for _, case in ipairs(cases) do
		it(case[1], function()
			wal(case[2])
			local data = datadir.read(place)
			assert.equal("member", data.state)
			assert.equal(case[3], data.unused)
			assert.equal(case[4], data.used)
		end)
	end

	it("lists the founders of an unused log by name", function()
		wal(META .. FOUNDERS)
		assert.same({
			{ id = "2", name = "a", peer_urls = { "http://127.9.1.1:2380" } },
			{ id = "1", name = "b", peer_urls = { "http://127.9.1.2:2380" } },
		}, datadir.read(place).founders)
	end)

	it("knows the founding of a log without entries by the configuration written last, if that proves it", function()
		local list = { { name = "a", peer_urls = { "http://127.9.1.1:2380" } }, { name = "b", peer_urls = { "http://127.9.1.2:2380" } } }
		local cluster_id, ids = etcd.identify(list, "t")
		local function last(token) return { initial_cluster = list, env = { ETCD_INITIAL_CLUSTER_TOKEN = token } } end
		local function number(id) return tonumber("0x" .. etcd.hex(id)) end
		wal(meta(number(ids[2]), number(cluster_id)))
		assert.is_false(datadir.read(place).unused)
		assert.is_false(datadir.read(place, last "other").unused)
		assert.is_false(datadir.read(place, last(nil)).unused)
		assert.is_false(datadir.read(place, { initial_cluster = { { name = "a", peer_urls = { 1 } } }, env = { ETCD_INITIAL_CLUSTER_TOKEN = "t" } }).unused)
		local data = datadir.read(place, last "t")
		assert.is_true(data.unused)
		assert.same({ { id = ids[1], name = "a", peer_urls = list[1].peer_urls }, { id = ids[2], name = "b", peer_urls = list[2].peer_urls } },
			data.founders)
		wal(meta(77, number(cluster_id))) -- a member that joined later
		assert.is_false(datadir.read(place, last "t").unused)
		wal(meta(number(ids[2]), number(cluster_id)) .. NORMAL)
		assert.is_false(datadir.read(place, last "t").unused)
		wal(meta(number(ids[2]), number(cluster_id)))
		wal(meta(number(ids[2]), number(cluster_id)), SECOND)
		assert.is_false(datadir.read(place, last "t").unused, "a second segment is use")
	end)

	it("finds the claim again with which etcd began a log, unless something was saved in it or the database shows more", function()
		local list = { { name = "a", peer_urls = { "http://127.9.1.1:2380" } }, { name = "b", peer_urls = { "http://127.9.1.2:2380" } } }
		local last = { initial_cluster = list, env = { ETCD_INITIAL_CLUSTER_TOKEN = "t" } }
		local cluster_id, ids = etcd.identify(list, "t")
		local mine = { kind = "founding", cluster_id = cluster_id, member_id = ids[2], token = "t", list = list }
		local begun = meta(tonumber("0x" .. etcd.hex(ids[2])), tonumber("0x" .. etcd.hex(cluster_id)))
		local vote <const>, cut <const> = frame(3, int(1, 2) .. int(2, 1) .. int(3, 0)), FOUNDERS:sub(1, #FOUNDERS - 20)
		local function database(keys)
			local buckets = { { "auth", bolt.inline(keys), true }, { "key", bolt.inline {}, true } }
			assert(fs.mkdir(path "member/snap"))
			assert(fs.write(path "member/snap/db", bolt.meta(0, 3, 5) .. bolt.meta(1, 3, 4) .. bolt.full "" .. bolt.leaf_page(3, buckets)))
		end
		local function claim() return datadir.read(place, last).claim end
		wal(begun)
		assert.is_nil(claim())
		database { { "authRevision", string.pack(">i8", 1) } }
		for _, case in ipairs { { begun .. vote }, { begun .. FOUNDERS .. vote }, { begun .. FOUNDERS, mine }, { begun .. cut, mine }, { begun, mine },
			{ begun .. frame(2, int(1, 0) .. int(2, 1) .. int(3, 1) .. bytes(4, "w")), mine } } do
			wal(case[1])
			assert.same(case[2], claim())
			if case[2] then assert.is_true(datadir.read(place, last).unused) end
			assert.is_nil(datadir.read(place).claim)
		end
		database { { "authRevision", string.pack(">i8", 2) } }
		assert.is_nil(claim())
		database { { "authRevision", string.pack(">i8", 1) } }
		assert(claims.renew(place, claim()))
		assert.is_table(fs.stat(place.claim))
		assert(claims.move_claim(place))
		assert.is_nil(fs.stat(place.claim), "no claim outlives a log")
		local mark <const> = ".aside-19700101T000000Z"
		assert(claims.renew(place, claim()))
		assert.equal(place.wal .. "/" .. FIRST .. mark, installer.aside_segment(place, FIRST, 0))
		local data = datadir.read(place)
		assert.same({ "empty", mine }, { data.state, data.claim })
		assert(os.remove(place.claim))
		assert.equal("damaged", datadir.read(place).state)
	end)

	it("takes a second segment for use", function()
		wal(META .. FOUNDERS)
		wal(META, SECOND)
		assert.is_false(datadir.read(place).unused)
	end)

	it("tells how far a log goes, by its newest segment that has an entry", function()
		assert.same({ nil, "there is no WAL in " .. place.wal }, { datadir.extent(place) })
		local state = frame(3, int(1, 2) .. int(2, 1) .. int(3, 3))
		wal(META .. FOUNDERS .. NORMAL .. state .. NORMAL:sub(1, 12))
		assert.same({ term = 2, index = 3, committed = 3 }, datadir.extent(place))
		wal(META .. frame(3, int(1, 5) .. int(2, 1) .. int(3, 4)), "0000000000000001-0000000000000004.wal")
		assert.same({ term = 2, index = 3, committed = 4 }, datadir.extent(place))
	end)

	it("counts no entry that etcd will throw away, behind a record that was cut", function()
		local log, sum = framed.sealed(META .. FOUNDERS .. NORMAL, 0)
		local cut = string.pack("<i8", 1 | 0x87 << 56) .. "\8" .. ("\0"):rep(7)
		local later = framed.sealed(frame(2, int(1, 0) .. int(2, 2) .. int(3, 4) .. bytes(4, "w")), sum)
		raw(log .. later)
		assert.equal(4, datadir.extent(place).index)
		raw(log .. cut .. later)
		assert.equal("member", datadir.read(place).state)
		assert.equal(3, datadir.extent(place).index)
	end)

	it("knows of no entry that an etcd could not read, where there is none", function()
		assert.is_nil(datadir.unreadable(place, 7))
		wal(META .. FOUNDERS .. NORMAL)
		assert.is_nil(datadir.unreadable(place, 6))
	end)

	it("knows the last entry that a newer etcd could not read, unless it begins after that", function()
		local function unreadable(request, records)
			wal(META .. FOUNDERS .. frame(2, int(1, 0) .. int(2, 2) .. int(3, 3) .. bytes(4, int(1, 7) .. bytes(2, request)))
				.. (records or ""))
			return { datadir.unreadable(place, 5) or 0, datadir.unreadable(place, 6) or 0, datadir.unreadable(place, 7) or 0 }
		end
		assert.same({ 0, 3, 3 }, unreadable "QGET")
		assert.same({ 0, 0, 3 }, unreadable "/0/members/1")
		local records = save_snapshot(3, "x")
		assert.same({ 0, 3, 3 }, unreadable "QGET")
		assert.same({ 0, 0, 0 }, unreadable("QGET", records))
		assert(fs.write(path "member/snap/0000000000000002-0000000000000003.snap", ""))
		assert.same({ 0, 3, 0 }, unreadable("QGET", records), "etcd 3.7 does not read the file")
		assert(os.remove(path "member/snap/0000000000000002-0000000000000003.snap"))
		assert.same({ 0, 3, 3 }, unreadable("QGET", records), "the database may be lost too")
	end)

	it("knows it in a log whose first segment is gone", function()
		wal(META .. frame(2, int(1, 0) .. int(2, 2) .. int(3, 9) .. bytes(4, int(1, 7) .. bytes(2, "QGET"))), SECOND)
		assert.equal(9, datadir.unreadable(place, 6))
	end)

	it("is unfit for etcd 3.6 where the snapshot that it starts from has keys of the v2 API", function()
		local function snapshot(index, keys)
			wal(META .. FOUNDERS .. NORMAL .. save_snapshot(index, '{"Path":"/0/members"}' .. keys))
			return datadir.unfit(place, {}, 6)
		end
		assert.is_nil(snapshot(3, ""))
		assert.matches("keys written by the v2 API", snapshot(4, '{"Path":"/1/old"}'), 1, true)
		assert.is_nil(datadir.unfit(place, {}, 7))
		save_snapshot(5, "{}")
		assert.matches("keys written by the v2 API", datadir.unfit(place, {}, 6), 1, true)
		assert.is_nil(snapshot(5, ""))
	end)

	it("says so of a log that holds no entry", function()
		wal(META)
		assert.same({ nil, "the WAL in " .. place.wal .. " has no entries" }, { datadir.extent(place) })
	end)

	for name, content in pairs { ["of no length"] = "", ["of zeros"] = ("\0"):rep(512), ["of noise"] = ("\x7f"):rep(512),
		["without metadata"] = frame(4, ""), ["with metadata cut"] = META:sub(1, 20),
		["without the cluster's id"] = frame(4, "") .. frame(1, int(1, 5)) .. FOUNDERS,
		["of cluster 0"] = frame(4, "") .. frame(1, int(1, 5) .. int(2, 0)) .. FOUNDERS } do
		it("calls a log " .. name .. " damaged", function()
			wal(content)
			local data = datadir.read(place)
			assert.equal("damaged", data.state)
			assert.matches("wal", data.why, 1, true)
		end)
	end

	-- Offsets below are those of the frames, of which META has three.
	local function flip(log, at) return log:sub(1, at) .. string.char(log:byte(at + 1) ~ 4) .. log:sub(at + 2) end
	local function damaged(at, what, name)
		local data = datadir.read(place)
		assert.equal("damaged", data.state)
		assert.equal(("%s: the record at byte %d %s"):format(path("member/wal/" .. (name or FIRST)), at, what),
			data.why)
	end
	local SUM, ZEROS = "does not match its checksum", ("\0"):rep(4096)
	local BIG = frame(2, int(1, 0) .. int(2, 2) .. int(3, 4) .. bytes(4, ("w"):rep(1500)))

	it("calls a log damaged from whose first, middle or last record a bit was lost", function()
		local log = framed.sealed(META .. FOUNDERS .. NORMAL, 0)
		local metadata, middle, last = #framed.sealed(frame(4, ""), 0), #framed.sealed(META, 0), #framed.sealed(META .. FOUNDERS, 0)
		raw(log .. ZEROS)
		assert.equal("member", datadir.read(place).state)
		raw(flip(log, 11) .. ZEROS) -- the sum that the segment begins with
		damaged(metadata, SUM)
		raw(flip(log, metadata + 24) .. ZEROS)
		damaged(metadata, SUM)
		raw(flip(log, middle + 40) .. ZEROS)
		damaged(middle, SUM)
		raw(flip(log, last + 20) .. ZEROS)
		damaged(last, SUM)
	end)

	it("calls a log damaged where a record is none, or none that etcd knows", function()
		local log = framed.sealed(META .. FOUNDERS .. NORMAL, 0)
		local middle = #framed.sealed(META, 0)
		raw(log:sub(1, middle + 9) .. "\9" .. log:sub(middle + 11))
		damaged(middle, "has an unknown type")
		raw(log:sub(1, middle + 8) .. "\0" .. log:sub(middle + 10))
		damaged(middle, "cannot be parsed")
	end)

	it("leaves what a crash did to the end of a log to etcd", function()
		local log = framed.sealed(META .. FOUNDERS .. BIG, 0)
		local start = #framed.sealed(META .. FOUNDERS, 0)
		for cut = start + 1, #log - 1, 7 do
			raw(log:sub(1, cut))
			assert.equal("member", datadir.read(place).state)
		end
		local sector = 1024
		raw(log:sub(1, sector) .. ("\0"):rep(512) .. log:sub(sector + 513) .. ZEROS)
		assert.equal("member", datadir.read(place).state)
		raw(log:sub(1, sector) .. ("\0"):rep(511) .. log:sub(sector + 512) .. ZEROS)
		damaged(start, SUM)
	end)

	it("follows the sums from segment to segment, of which only the last one may be cut", function()
		wal(META .. FOUNDERS .. BIG .. ZEROS)
		local first, sum = framed.sealed(META .. FOUNDERS .. BIG, 0)
		wal(META .. NORMAL .. ZEROS, SECOND)
		assert.equal("member", datadir.read(place).state)
		raw(framed.sealed(META .. NORMAL, sum ~ 1), SECOND)
		damaged(0, SUM, SECOND)
		wal(META .. FOUNDERS .. BIG)
		wal(META .. NORMAL, SECOND)
		raw(first:sub(1, -9))
		damaged(#framed.sealed(META .. FOUNDERS, 0), "is truncated")
		raw(first:sub(1, 1024) .. ("\0"):rep(512) .. first:sub(1537))
		damaged(#framed.sealed(META .. FOUNDERS, 0), SUM)
	end)

	it("minds no segment that the newest snapshot makes needless", function()
		wal(META .. FOUNDERS .. NORMAL)
		wal(META .. NORMAL, SECOND)
		raw(flip(framed.sealed(META .. FOUNDERS .. NORMAL, 0), 200))
		assert.equal("damaged", datadir.read(place).state)
		assert(fs.mkdir(path "member/snap"))
		assert(fs.write(path "member/snap/0000000000000002-0000000000000008.snap", "x"))
		assert.equal("damaged", datadir.read(place).state)
		assert(fs.write(path "member/snap/0000000000000002-0000000000000009.snap", "x"))
		assert.equal("member", datadir.read(place).state)
	end)

	it("calls no log damaged that an etcd has open", function()
		raw(flip(framed.sealed(META .. FOUNDERS, 0), 60))
		assert(fs.mkdir(path "member/snap"))
		local database = assert(fs.lock(path "member/snap/db"))
		assert.equal("member", datadir.read(place).state)
		database:close()
		assert.equal("damaged", datadir.read(place).state)
	end)

	local STRAY = { "x.wal", "0-backup.wal", "~.wal", "0.tmp", "1.tmp", FIRST .. ".broken", "claim.json", "-.wal",
		"00000000000000000-0000000000000000.wal", "0000000000000000-00000000000000000.wal", "0000000000000000-.wal" }
	it("reads no file in the log's directory that etcd ignores", function()
		wal(META .. FOUNDERS)
		local before = datadir.read(place)
		for _, name in ipairs(STRAY) do raw(("\1"):rep(64), name) end
		assert(fs.mkdir(path "member/wal/old.wal"))
		assert(proc.run { "ln", "-s", "/nowhere", path "member/wal/link.wal" })
		local data = datadir.read(place)
		assert.same({ "member", before.member_id, true, before.founders }, { data.state, data.member_id, data.unused, data.founders })
		assert.equal(2, datadir.extent(place).index)
	end)

	it("calls a log damaged of which all files have names that etcd ignores", function()
		raw(framed.sealed(META .. FOUNDERS, 0), "x.wal")
		local data = datadir.read(place)
		assert.equal("damaged", data.state)
		assert.matches("none is named like a WAL segment (SEQUENCE-INDEX.wal)", data.why, 1, true)
		assert(claims.joined(place, "5", "6"))
		assert.equal("damaged", datadir.read(place).state)
	end)

	for what, names in pairs { ["after it"] = { SECOND }, ["with digits left out"] = { "1-9.wal" }, ["and more"] = { SECOND .. ".wal" },
		["one after another"] = { SECOND, "0000000000000002-000000000000000A.wal" }, ["far from the first"] = { "0000000000000007-0000000000000009.wal" } } do
		for how, content in pairs { empty = "", ["all zeros"] = ("\0"):rep(4096) } do
			it(("starts on a log with a segment %s that is %s, as a power cut leaves it"):format(what, how), function()
				wal(META .. FOUNDERS .. NORMAL)
				for _, name in ipairs(names) do raw(content, name) end
				local data = datadir.read(place)
				assert.same({ "member", "", "1" }, { data.state, data.why, data.member_id })
				assert.same({ 2, 3 }, { datadir.extent(place).term, datadir.extent(place).index })
				assert.is_false(data.unused)
			end)
		end
	end

	it("starts on a log that went on in such a segment, and calls it damaged where a snapshot made it the first", function()
		wal(META .. FOUNDERS .. NORMAL)
		local snapshot = frame(5, int(1, 9) .. int(2, 2))
		wal(frame(2, int(1, 0) .. int(2, 2) .. int(3, 9) .. bytes(4, "w")) .. frame(3, int(1, 2) .. int(2, 1) .. int(3, 9)) .. ZEROS, SECOND)
		assert.same({ "member", "1" }, { datadir.read(place).state, datadir.read(place).member_id })
		assert.same({ term = 2, index = 9, committed = 9 }, datadir.extent(place))
		wal(META .. FOUNDERS .. NORMAL)
		wal(frame(2, int(1, 0) .. int(2, 2) .. int(3, 9) .. bytes(4, "w")) .. frame(3, int(1, 2) .. int(2, 1) .. int(3, 9)) .. snapshot .. ZEROS, SECOND)
		assert.equal("member", datadir.read(place).state) -- 3.7 begins there, all before it at the first
		assert(fs.mkdir(path "member/snap"))
		local function snap(index, sum)
			assert(fs.write(path(("member/snap/0000000000000002-%016x.snap"):format(index)), int(1, sum) .. bytes(2, "x")))
		end
		snap(9, framed.roll(0, "x"))
		damaged(0, SUM, SECOND)
		snap(5, framed.roll(0, "x")) -- of which the log does not know
		snap(12, framed.roll(0, "x"))
		damaged(0, SUM, SECOND)
		snap(9, framed.roll(0, "y")) -- not to be read
		assert.equal("member", datadir.read(place).state)
	end)

	it("calls a log damaged that goes on in a segment which does not say whose it is, where a snapshot made it the first", function()
		wal(META .. FOUNDERS .. NORMAL)
		wal(frame(4, "") .. frame(2, int(1, 0) .. int(2, 2) .. int(3, 9) .. bytes(4, "w")) .. frame(3, int(1, 2) .. int(2, 1) .. int(3, 9))
			.. frame(5, int(1, 9) .. int(2, 2)), SECOND)
		assert.equal("member", datadir.read(place).state)
		assert(fs.mkdir(path "member/snap"))
		assert(fs.write(path "member/snap/0000000000000002-0000000000000009.snap", int(1, framed.roll(0, "x")) .. bytes(2, "x")))
		local data = datadir.read(place)
		assert.equal("damaged", data.state)
		assert.matches(SECOND .. ": the WAL segment has no metadata", data.why, 1, true)
	end)

	it("warns of a last segment that has no beginning", function()
		wal(META .. FOUNDERS .. NORMAL)
		assert.is_nil(datadir.doubt(place))
		local log, sum = path "member/wal/" .. SECOND, rolled
		raw(ZEROS, SECOND)
		assert.matches(log .. " is empty, probably after a power failure", datadir.doubt(place), 1, true)
		raw(framed.sealed(NORMAL, sum) .. ZEROS, SECOND)
		assert.matches(log .. " has no WAL header", datadir.doubt(place), 1, true)
		raw(framed.sealed(META .. NORMAL, sum) .. ZEROS, SECOND)
		assert.is_nil(datadir.doubt(place))
		raw("", FIRST)
		os.remove(log)
		assert.is_nil(datadir.doubt(place))
	end)

	it("calls segments damaged whose numbers do not follow one another", function()
		wal(META .. FOUNDERS .. NORMAL)
		raw("", SECOND)
		raw("", "0000000000000003-000000000000000a.wal")
		assert.equal("damaged", datadir.read(place).state)
		assert.matches("segment numbers have a gap", datadir.read(place).why, 1, true)
		os.remove(path "member/wal/0000000000000003-000000000000000a.wal")
		raw("", "0000000000000001-000000000000000a.wal")
		assert.equal("damaged", datadir.read(place).state)
	end)

	it("calls a log damaged of which the beginning is missing, unless a snapshot replaces it", function()
		wal(META .. FOUNDERS .. NORMAL)
		wal(META .. frame(2, int(1, 0) .. int(2, 2) .. int(3, 9) .. bytes(4, "w")) .. frame(3, int(1, 2) .. int(2, 1) .. int(3, 9)), SECOND)
		os.remove(path("member/wal/" .. FIRST))
		assert.equal("damaged", datadir.read(place).state)
		assert.matches("the WAL segment with entry 1 is missing", datadir.read(place).why, 1, true)
		rolled = 0
		wal(META .. frame(2, int(1, 0) .. int(2, 2) .. int(3, 9) .. bytes(4, "w")) .. frame(5, int(1, 9) .. int(2, 2))
			.. frame(3, int(1, 2) .. int(2, 1) .. int(3, 9)), SECOND)
		assert(fs.mkdir(path "member/snap"))
		assert(fs.write(path "member/snap/db", "a database that cannot be read"))
		assert.equal("member", datadir.read(place).state)
	end)

	it("calls a log damaged that goes on from a snapshot, where the snapshot and the database are lost", function()
		local after = META .. frame(2, int(1, 0) .. int(2, 2) .. int(3, 9) .. bytes(4, "w")) .. frame(5, int(1, 9) .. int(2, 2))
			.. frame(3, int(1, 2) .. int(2, 1) .. int(3, 9))
		wal(META .. FOUNDERS .. NORMAL)
		wal(after, SECOND)
		assert.equal("member", datadir.read(place).state, "an etcd before 3.7 makes the database anew")
		assert.matches("the database .* is older than the WAL's snapshot at entry 9", datadir.doubt(place))
		assert.matches("move " .. path "member" .. " away", datadir.doubt(place), 1, true)
		os.remove(path("member/wal/" .. FIRST))
		rolled = 0
		wal(after, SECOND)
		assert.equal("damaged", datadir.read(place).state)
		assert.matches("the WAL segment with entry 1 is missing", datadir.read(place).why, 1, true)
		assert(fs.mkdir(path "member/snap"))
		assert(fs.write(path "member/snap/0000000000000009.snap.db", "x"))
		assert.equal("member", datadir.read(place).state, "etcd was killed as the leader's database arrived")
		assert.is_nil(datadir.doubt(place))
		assert(os.remove(path "member/snap/0000000000000009.snap.db"))
		assert(fs.write(path "member/snap/db", "a database that cannot be read"))
		assert.equal("member", datadir.read(place).state, "how far it goes is not known")
		assert.is_nil(datadir.doubt(place))
	end)

	it("follows links to segments, and calls a directory in the place of one damage", function()
		wal(META .. FOUNDERS .. NORMAL)
		assert(proc.run { "sh", "-c", ("cd %s/member/wal && mv %s .. && ln -s ../%s %s"):format(dir, FIRST, FIRST, FIRST) })
		assert.same({ "member", "1" }, { datadir.read(place).state, datadir.read(place).member_id })
		assert(fs.mkdir(path("member/wal/" .. SECOND)))
		assert.equal("damaged", datadir.read(place).state)
	end)

	it("does not call damaged what it cannot open", function()
		raw(META)
		assert(proc.run { "sh", "-c", ("cd %s/member/wal && rm %s && ln -s /nowhere %s"):format(dir, FIRST, FIRST) })
		assert.equal("unknown", datadir.read(place).state)
	end)

	it("calls nothing empty that lies behind a link to a volume that is not mounted", function()
		for _, link in ipairs { "", "/member", "/member/wal", "/member/snap" } do
			assert(proc.run { "sh", "-ec", ("rm -rf %s; mkdir -p $(dirname %s); ln -s /nowhere/etcd %s"):format(dir, dir .. link, dir .. link) })
			for _, at in ipairs { place, link == "" and datadir.at(dir .. "/below") or nil } do
				local data = datadir.read(at)
				assert.same({ "unknown", true }, { data.state, data.why:find(dir .. link .. " is a dangling symbolic link", 1, true) ~= nil })
			end
			assert(os.remove(dir .. link))
			assert.equal("empty", datadir.read(place).state)
		end
	end)

	it("makes no log at a mount point, by whatever link that is named", function()
		assert(proc.run { "sh", "-ec", ("mkdir %s; ln -s / %s/link"):format(dir, dir) })
		for _, at in ipairs { "/proc", dir .. "/link/proc" } do
			assert.matches(at .. " is a mount point", claims.unusable(datadir.at(dir, at)), 1, true)
		end
		for _, at in ipairs { dir .. "/proc", dir .. "/link", "proc", "/nowhere" } do assert.is_nil(claims.unusable(datadir.at(dir, at))) end
		local read = fs.read
		fs.read = function() return ("36 35 98:0 / %s/my\\040log rw,noatime - ext3 /dev/root rw\n"):format(dir) end
		local why = claims.unusable(datadir.at(dir, dir .. "/my log"))
		fs.read = read
		assert.matches("/my log is a mount point", why)
	end)

	it("makes no log in the place of a directory that holds more than the log", function()
		for _, at in ipairs { dir, dir .. "/member/", dir:match "^(.*)/", ".", "../..", dir .. "/x/.." } do
			assert.matches("cannot be the WAL directory", claims.unusable(datadir.at(dir, at)))
		end
		assert.matches("cannot be the WAL directory", claims.unusable(datadir.at("/x/my-etcd", "/x/my-etcd")))
		for _, at in ipairs { "wal", "./wal", dir .. "/wal", dir .. ".wal", dir .. "/member/snap/wal" } do
			assert.is_nil(claims.unusable(datadir.at(dir, at)))
		end
	end)

	it("finds out before a change that etcd could not make its log, or its database", function()
		assert.is_true(claims.rehearse(place))
		assert.is_true(claims.rehearse(datadir.at(false)))
		assert.is_true(claims.rehearse(datadir.at(dir, dir .. "-wal/wal")))
		for _, at in ipairs { datadir.at "/proc/none/d", datadir.at(dir, "/proc/none/wal"), datadir.at("/proc/none/d", dir .. "/wal") } do
			assert.is_nil(claims.rehearse(at))
		end
		assert.is_nil(fs.stat(dir))
	end)

	it("finds the log where the words of exec have etcd write it", function()
		for _, words in ipairs { { "etcd", "--wal-dir=/w/wal" }, { "etcd", "-wal-dir", "/w/wal/" } } do
			assert.equal("/w/wal", datadir.of { exec = words, etcd = { data_dir = "/d", extra = {} } }.wal)
		end
	end)

	it("finds the log where a unit's environment has etcd write it, unless there is one in the usual place", function()
		local getenv, policy = os.getenv, { etcd = { data_dir = dir, extra = {} } }
		os.getenv = function(name) return name == "ETCD_WAL_DIR" and "/w/wal" or nil end -- luacheck: ignore 122
		local elsewhere = datadir.of(policy).wal
		wal(META .. FOUNDERS)
		local usual = datadir.of(policy).wal
		os.getenv = getenv -- luacheck: ignore 122
		assert.same({ "/w/wal", place.wal }, { elsewhere, usual })
	end)

	it("calls a database without a log damaged, whatever claim lies in the log's place", function()
		assert(fs.mkdir(path "member/snap"))
		assert(fs.write(path "member/snap/db", "x"))
		assert.equal("damaged", datadir.read(place).state)
		assert(claims.joined(place, "5", "18446744073709551615"))
		assert.equal("damaged", datadir.read(place).state)
		assert(fs.write(path "member/snap/db", ""))
		local data = datadir.read(place)
		assert.equal("empty", data.state)
		assert.same({ kind = "join", cluster_id = "5", member_id = "18446744073709551615" }, data.claim)
		assert.equal(fs.stat(path "member/wal/claim.json").mtime, data.claimed)
		assert(fs.write(path "member/snap/0000000000000002-0000000000000008.snap", "x"))
		assert.equal("damaged", datadir.read(place).state)
	end)

	it("keeps a founding claim as it was allowed", function()
		local list = { { name = "a", peer_urls = { "http://127.9.1.1:2380" } } }
		assert(claims.claim(permit { action = "claim", cluster_id = "18446744073709551615", member_id = "7", token = "t", members = list }, place))
		assert.same({ kind = "founding", cluster_id = "18446744073709551615", member_id = "7", token = "t", list = list }, datadir.read(place).claim)
		assert.equal(tonumber("700", 8), fs.stat(dir).mode & 0x1ff)
	end)

	it("replaces a linked WAL directory for a claim, unless it has a WAL", function()
		local function claim_behind_link(file)
			assert(proc.run { "sh", "-ec", 'mkdir -p "$0/fast"; cd "$0"; rm -rf link; ln -s fast link; echo {} >"fast/$1"', dir, file })
			assert(claims.joined(datadir.at(dir, path "link"), "5", "6"))
			assert.equal("6", datadir.parse_claim(fs.read(path "link/claim.json")).member_id)
			return fs.stat(path "link").type
		end
		assert.equal("directory", claim_behind_link "claim.json")
		assert.same({}, fs.list(path "fast"))
		assert.equal("link", claim_behind_link(FIRST))
	end)

	it("names the claim that will remain behind a link that only etcd may delete", function()
		assert(proc.run { "sh", "-ec", 'mkdir -p "$0/fast"; ln -s fast "$0/link"', dir })
		local log = require "core.log"
		local remove, warn, warning = fs.remove, log.warn, nil
		finally(function() fs.remove, log.warn = remove, warn end)
		fs.remove = function() return nil, "Permission denied", "denied" end
		log.warn = function(text) warning = text end
		assert(claims.joined(datadir.at(dir, path "link"), "5", "6"))
		assert.same({ "claim.json" }, fs.list(path "fast"))
		assert.matches("Permission denied. Once etcd has started, delete " .. path "fast/claim.json", warning, 1, true)
	end)

	it("gives a claim to the user whose directory it is, also behind a link", function()
		if proc.uid() ~= 0 then pending "only root gives files away" end
		local function given(uid, gid, at)
			assert(fs.mkdir(dir .. "/" .. uid, { mode = "0700", owner = { uid = uid, gid = gid } }))
			assert(claims.joined(datadir.at(dir .. "/" .. at), "5", "6"))
			local stat = fs.stat(("%s/%d/member/wal/claim.json"):format(dir, uid))
			return { stat.uid, stat.gid }
		end
		assert(proc.run { "sh", "-ec", ("mkdir %s; ln -s 1234 %s/link"):format(dir, dir) })
		assert.same({ 1234, 1235 }, given(1234, 1235, "link"))
	end)

	for name, text in pairs { cut = '{"kind":"join"', ["of another kind"] = '{"kind":"x","cluster_id":"1","member_id":"2"}',
		["without ids"] = '{"kind":"join"}', ["of no founders"] = '{"kind":"founding","cluster_id":"1","member_id":"2","token":"t","list":[]}' } do
		it("calls a claim " .. name .. " damage: what was promised is not known", function()
			assert(fs.mkdir(path "member/wal"))
			assert(fs.write(path "member/wal/claim.json", text))
			assert.equal("damaged", datadir.read(place).state)
		end)
	end

	it("tells of data elsewhere that clients have written: below, where Debian's etcd has it, or where ETCD_DATA_DIR says", function()
		local function below(keys)
			assert(fs.mkdir(path "default/member/snap"))
			assert(fs.write(path "default/member/snap/db", bolt.meta(0, 3, 5) .. bolt.meta(1, 3, 4) .. bolt.full ""
				.. bolt.leaf_page(3, { { "key", bolt.inline(keys), true } })))
			local data = datadir.read(place)
			assert.equal("empty", data.state)
			return data.elsewhere
		end
		assert.is_nil(below {})
		assert.equal(path "default", below { { "revision", "value" } })
		assert(fs.rename(path "default", path "restoring.replay"))
		assert.is_nil(datadir.read(place).elsewhere, "a killed restore leaves that")
		assert(fs.rename(path "restoring.replay", path "default"))
		local getenv <const> = os.getenv
		finally(function() os.getenv = getenv end) -- luacheck: ignore 122
		os.getenv = function(name) return name == "ETCD_DATA_DIR" and path "default" or nil end -- luacheck: ignore 122
		place = datadir.at(path "new")
		assert.equal(path "default", datadir.read(place).elsewhere)
	end)

	it("is unknown, not empty, where its volume or its log's is in /etc/fstab and not mounted", function()
		local read <const>, fstab = fs.read, ""
		finally(function() fs.read = read end)
		fs.read = function(name, ...) return name == "/etc/fstab" and fstab or read(name, ...) end
		for _, volume in ipairs { dir, dir .. "/logs" } do
			place = datadir.at(dir .. "/data", dir .. "/logs/wal")
			fstab = ("/dev/a / ext4\n/dev/b %s ext4 nofail\n"):format(volume)
			local data = datadir.read(place)
			assert.equal("unknown", data.state)
			assert.equal(1, (data.why:find(volume .. " is in /etc/fstab and is not mounted", 1, true)), data.why)
		end
		fstab = ("/dev/b %s/volume ext4 nofail\n"):format(fs.cwd():gsub(" ", "\\040"))
		for _, relative in ipairs { "volume", "./volume/data", "spec/../volume/data" } do
			assert.equal("unknown", datadir.read(datadir.at(relative)).state, relative)
		end
		fstab = "/dev/a / ext4\n/dev/b /elsewhere ext4\n"
		assert.equal("empty", datadir.read(place).state)
		assert(fs.mkdir(dir))
		fstab = ("/dev/b %s/link ext4\n"):format(dir)
		for target, state in pairs { ["/proc"] = "empty", [dir] = "unknown", [dir .. "/none"] = "unknown" } do
			assert.equal(0, proc.run { "ln", "-sfn", target, dir .. "/link", timeout = 30 }.status)
			assert.equal(state, datadir.read(datadir.at(dir .. "/link/empty")).state, target)
		end
	end)

	it("says where the log is, when etcd is told to keep it elsewhere and nobody has moved it", function()
		wal(meta(1, 2))
		place = datadir.at(place.path, path "new")
		local data = datadir.read(place)
		assert.equal("unknown", data.state)
		assert.truthy(data.why:find(path "member/wal" .. " has one. If that WAL is current, move its files", 1, true), data.why)
		assert(fs.rename(path "member/wal", path "new"))
		assert.equal("member", datadir.read(place).state)
	end)

	for what, o in pairs { ["in member"] = {}, ["beside a separate log"] = { wal_dir = "logs/wal" } } do
		local function earlier()
			place = datadir.at(path(o.wal_dir and "data" or ""):gsub("/$", ""), o.wal_dir and path(o.wal_dir))
			assert(claims.joined(place, "5", "6"))
			assert(fs.rename(place.claim, place.earlier))
			assert(proc.run { "rmdir", place.wal })
		end
		local function forgotten(state)
			local data = datadir.read(place)
			assert.same({ state }, { data.state, data.claim })
			assert(claims.move_claim(place))
			data = datadir.read(place)
			assert.same({ state }, { data.state, data.claim })
			assert.is_nil(fs.stat(place.earlier))
			assert.is_nil(fs.stat(place.claim))
		end

		it("moves a claim that an earlier version wrote " .. what, function()
			earlier()
			assert.equal("5", datadir.read(place).claim.cluster_id)
			assert(claims.move_claim(place))
			assert.is_nil(fs.stat(place.earlier))
			assert.equal("5", datadir.read(place).claim.cluster_id)
			assert.is_table(fs.stat(place.claim))
		end)

		it(("forgets a claim %s where the log's directory is there, empty"):format(what), function()
			earlier()
			assert(fs.mkdir(place.wal))
			forgotten "empty"
		end)

		it(("forgets a claim %s beside a log, and beside a database that was used"):format(what), function()
			earlier()
			assert(fs.mkdir(place.snap))
			assert(fs.write(place.database, "x"))
			forgotten "damaged"
			os.remove(place.database)
			earlier()
			assert(fs.mkdir(place.wal))
			assert(fs.write(place.wal .. "/" .. FIRST, (framed.sealed(META .. FOUNDERS, 0))))
			forgotten "member"
		end)
	end

	it("keeps the claim where a log is that is elsewhere, and moves both", function()
		place = datadir.at(path "data", path "logs/wal")
		assert(claims.joined(place, "5", "6"))
		assert.is_table(fs.stat(path "logs/wal/claim.json"))
		assert.equal("5", datadir.read(place).claim.cluster_id)
		assert(fs.mkdir(path "logs/wal"))
		assert(fs.mkdir(path "data/member/snap"))
		assert(fs.write(path("logs/wal/" .. FIRST), (framed.sealed(META .. FOUNDERS, 0))))
		assert.is_true(datadir.read(place).unused)
		assert(installer.aside(place, 0))
		assert.equal("empty", datadir.read(place).state)
		assert.is_table(fs.stat(path "data/member.aside-19700101T000000Z"))
		assert.is_table(fs.stat(path "logs/wal.aside-19700101T000000Z"))
		assert(fs.mkdir(path "logs/wal") and fs.write(path("logs/wal/" .. FIRST), ""))
		assert.equal(path "logs/wal.aside-19700101T000001Z", installer.aside(place, 1), "the log alone is left")
	end)

	it("calls a file in the directory's place damage", function()
		assert(fs.write(dir, "x"))
		assert.equal("damaged", datadir.read(place).state)
		os.remove(dir)
	end)

	it("says that a directory is not its own to see", function()
		local data = datadir.read(datadir.at(false))
		assert.same({ "hidden", false, false }, { data.state, data.unused, data.locked })
		assert.is_true(claims.move_claim(datadir.at(false)))
	end)

	it("agrees with a real etcd about ids, use and lock", function()
		local net = "http://127.9." .. proc.pid() % 250 -- another run of this spec has another one
		local a, b = net .. ".1:2380", net .. ".2:2380"
		local cluster_id, ids = etcd.identify({ { name = "a", peer_urls = { a } }, { name = "b", peer_urls = { b } } }, "tok")
		assert(claims.claim(permit { action = "claim", cluster_id = cluster_id, member_id = ids[1], token = "tok",
			members = { { name = "a", peer_urls = { a } }, { name = "b", peer_urls = { b } } } }, place))
		local child = assert(proc.spawn { "etcd", "--name", "a", "--data-dir", dir, "--listen-peer-urls", a, "--initial-advertise-peer-urls", a,
			"--listen-client-urls", net .. ".1:2379", "--advertise-client-urls", net .. ".1:2379",
			"--initial-cluster", "a=" .. a .. ",b=" .. b, "--initial-cluster-token", "tok", stdout = "null", stderr = "null" })
		local deadline = task.now() + 60
		local lists
		repeat
			task.sleep(0.05)
			lists = etcd.lists { targets = { { key = "a", peer_url = a } } }
			-- At first it lists nobody, and it lists its founders before they are in the log.
			local logged = (datadir.extent(place) or { index = 0 }).index
		until lists[1].members and lists[1].members[2] and logged >= 2 or task.now() > deadline
		local while_running = datadir.read(place)
		child:kill "KILL"
		child:wait()
		local after = datadir.read(place)
		assert.equal(cluster_id, lists[1].cluster_id)
		assert.is_true(while_running.locked)
		assert.same({ false, nil }, { while_running.unused, while_running.used })
		assert.is_false(after.locked)
		assert.is_true(after.unused)
		assert.equal(cluster_id, after.cluster_id)
		assert.equal(ids[1], after.member_id)
		assert.equal(2, #after.founders)
	end)
end)
