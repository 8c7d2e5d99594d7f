-- Which deleted files count as missing. integration/incidents/missing_files_spec.lua compares that with real etcd.
-- SPDX-License-Identifier: MIT
local core = require "core.wal"
local datadir = require "etcd.storage.datadir"
local fresh = require "spec.support.fresh"
local fs = require "core.fs"
local scratch = require "spec.support.scratch"
local wal_log = require "spec.support.wal_log"

describe("missing_files", function()
	local here, place, paths, log

	-- Four segments of ten entries, with a snapshot in the third.
	before_each(function()
		here = scratch.new()
		place = datadir.at(here:path "data")
		assert(fs.mkdir(place.wal) and fs.mkdir(place.snap))
		log = wal_log.create(place.wal)
		log:append(wal_log.entry(1, 1, "adds the first member", 1))
		for index = 2, 39 do
			if index % 10 == 0 then log:cut(index) end
			log:append(wal_log.entry(1, index), wal_log.commit(index), index == 25 and wal_log.snapshot(1, 25) or nil)
		end
		paths = log.paths
		paths.snapshot = here:write(("data/member/snap/%016x-%016x.snap"):format(1, 25), wal_log.SNAPSHOT_FILE)
		paths.database = here:write("data/member/snap/db", "a database")
	end)
	after_each(function() here:remove() end)

	local function find(version, modules)
		return fresh("etcd.storage.missing_files", modules or {}).find(place, version)
	end

	local function with_list(list)
		return { ["core.fs"] = setmetatable({ list = list }, { __index = fs }) }
	end

	for _, case in ipairs {
		{ 1, 2, version = "3.6.1" },
		{ "snapshot", version = "3.6.1" },
		{ "snapshot", "database", version = "3.6.1" },
		{ "snapshot", "database", version = "3.7.0", finds = "db does not exist" },
		{ 1, "snapshot", version = "3.6.1", finds = "no snapshot" },
		{ 1, "snapshot", version = "3.7.0" },
		{ 1, "snapshot" },
		{ 1, 2, 3, finds = "no snapshot" },
		{ 2, version = "3.4.8", finds = "segment after" },
		{ 2, version = "3.4.7" },
		{ 3, finds = "segment after" },
		{ "database", finds = "db does not exist" },
	} do
		local title = "finds %s without %s on etcd %s"
		it(title:format(case.finds and "a fault" or "nothing", table.concat(case, ", "), case.version or "of any version"), function()
			for _, file in ipairs(case) do assert(os.remove(paths[file])) end
			assert.matches(case.finds or "^nothing$", find(case.version) or "nothing")
		end)
	end

	it("needs the snapshot file of a member that joined by that snapshot, before etcd 3.7", function()
		for _, path in ipairs(paths) do assert(os.remove(path)) end
		wal_log.create(place.wal):append(wal_log.snapshot(1, 25), wal_log.entry(1, 26), wal_log.commit(26))
		assert.is_nil(find "3.6.1")
		assert(os.remove(paths.snapshot))
		assert.matches("no snapshot", (find "3.6.1"))
		assert.is_nil(find "3.7.0")
	end)

	it("counts an emptied segment as missing", function()
		assert(io.open(paths[3], "w")):close()
		assert.matches("missing or empty", (find "3.6.1"))
	end)

	it("skips a snapshot file that is empty or cut short, as etcd does", function()
		assert(os.remove(paths[1]))
		assert.is_nil(find "3.6.1")
		for _, content in ipairs { "", wal_log.SNAPSHOT_FILE:sub(1, -2) } do
			assert(fs.write(paths.snapshot, content))
			assert.matches("no snapshot", (find "3.6.1"))
			assert.is_nil(find "3.7.0")
		end
	end)

	it("needs the database of a restored member, but not its snapshot file", function()
		for _, path in pairs(paths) do assert(os.remove(path)) end
		wal_log.create(place.wal):append(wal_log.entry(1, 1, "a", 1), wal_log.vote(1, 1), wal_log.snapshot(1, 1))
		assert.matches("db does not exist", (find()))
		assert(fs.write(paths.database, ""))
		assert.matches("or is empty", (find()))
		assert(fs.write(paths.database, "a database"))
		assert.is_nil(find "3.4.23")
		assert.is_nil(find "3.7.0")
	end)

	it("counts a snapshot file only once the WAL records it, as etcd does", function()
		assert(os.remove(paths[1]))
		here:write(("data/member/snap/%016x-%016x.snap"):format(1, 35), wal_log.SNAPSHOT_FILE)
		assert.is_nil(find "3.6.1")
		assert(os.remove(paths.snapshot))
		assert.matches("no snapshot", (find "3.6.1"))
		log:append(wal_log.snapshot(1, 35))
		assert.is_nil(find "3.6.1")
	end)

	it("finds a record from before the snapshot's own segment, which a follower that was killed can have", function()
		log:append(wal_log.snapshot(1, 45))
		log:cut(40):append(wal_log.entry(1, 45), wal_log.commit(45))
		assert(os.rename(paths.snapshot, ("%s/%016x-%016x.snap"):format(place.snap, 1, 45)) and os.remove(paths[1]))
		local missing_files = fresh("etcd.storage.missing_files", {})
		assert.is_nil(missing_files.find(place, "3.6.1"))
		for i = 2, 4 do assert(os.remove(paths[i])) end
		assert.matches("no snapshot", (missing_files.find(place, "3.6.1")))
	end)

	it("knows a renamed snapshot file by its content, as etcd does", function()
		local snapshot = wal_log.message(1, "members", 2, wal_log.message(2, 25, 3, 1))
		assert(os.remove(paths.snapshot) and os.remove(paths[1]))
		here:write(("data/member/snap/%016x-%016x.snap"):format(7, 7), wal_log.message(1, core.sum(snapshot), 2, snapshot))
		assert.is_nil(find "3.6.1")
	end)

	it("reads of intact data only the segment that records its snapshot, once", function()
		local reads = {}
		local counting = { ["core.wal"] = setmetatable({ sound = function(segments)
			table.insert(reads, table.concat(segments, " "))
			return core.sound(segments)
		end }, { __index = core }) }
		counting["etcd.storage.wal"] = fresh("etcd.storage.wal", counting)
		local missing_files = fresh("etcd.storage.missing_files", counting)
		assert.is_nil(missing_files.find(place, "3.7.0"))
		here:write(("data/member/snap/%016x-%016x.snap"):format(1, 35), wal_log.SNAPSHOT_FILE)
		log:append(wal_log.snapshot(1, 35))
		for index = 40, 42 do
			log:append(wal_log.entry(1, index))
			assert.is_nil(missing_files.find(place, "3.7.0"))
		end
		assert.same({ paths[3], paths[4] }, reads)
	end)

	it("finds nothing if a segment or a directory cannot be read", function()
		assert(os.remove(paths[3]))
		assert.is_nil(find("3.6.1", with_list(function() return nil, "permission denied", "denied" end)))
		assert(fs.mkdir(paths[3]))
		assert.is_nil(find "3.6.1")
	end)

	it("ignores a listing that skipped a segment while the directory was changing", function()
		local calls = 0
		assert.is_nil(find("3.6.1", with_list(function(dir)
			local names = fs.list(dir)
			calls = calls + 1
			if calls == 1 then table.remove(names, 3) end
			return names
		end)))
	end)
end)
