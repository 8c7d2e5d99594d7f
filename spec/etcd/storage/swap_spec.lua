-- A swap that is interrupted at any rename leaves the old data or the new, never an empty or mixed directory.
-- SPDX-License-Identifier: MIT
local datadir = require "etcd.storage.datadir"
local fresh = require "spec.support.fresh"
local fs = require "core.fs"
local scratch = require "spec.support.scratch"
local swap = require "etcd.storage.swap"

describe("etcd.storage.swap", function()
	local dir
	before_each(function() dir = scratch.new() end)
	after_each(function() dir:remove() end)

	local function prepare(separate)
		dir:write("data/member/snap/db", "old")
		dir:write("data/member.staged/ff/member/snap/db", "new")
		dir:write(separate and "disk/wal/log" or "data/member/wal/log", "old")
		dir:write(separate and "disk/wal.staged/ff/log" or "data/member.staged/ff/member/wal/log", "new")
		return datadir.at(dir:path "data", separate and dir:path "disk/wal" or nil)
	end

	local function crashing_after(count)
		return fresh("etcd.storage.swap", { ["core.fs"] = setmetatable({ rename = function(from, to)
			if count > 0 then assert(fs.rename(from, to)) end
			count = count - 1
			return count > 0 or error("crash", 0)
		end }, { __index = fs }) })
	end

	for _, case in ipairs { { 2, id = "255" }, { 4, id = "255", separate = true }, { 1 }, { 2, separate = true } } do
		for done = 0, case[1] do
			it(("repairs a %s after %d of %d renames"):format(case.id and "recovery" or "rejoin", done, case[1]), function()
				local place = prepare(case.separate)
				assert.has_error(function() crashing_after(done).perform(place, 0, case.id) end, "crash")
				assert.equal("unknown", datadir.read(place).state)
				pcall(crashing_after(1).repair, place)
				assert(swap.repair(place))
				local expected = done < case[1] and "old" or case.id and "new"
				assert.same({ expected, expected }, { fs.read(place.database), (fs.read(place.wal .. "/log")) })
				assert.equal(done == case[1] and "old" or nil, (fs.read(dir:path "data/member.aside-19700101T000000Z/snap/db")))
				assert.is_nil(fs.stat(dir:path "data/swap.json"))
			end)
		end
	end

	it("moves nothing while the WAL's volume is missing", function()
		local place = prepare(true)
		pcall(crashing_after(4).perform, place, 0, "255")
		assert(fs.rename(dir:path "disk", dir:path "unmounted"))
		assert.matches("neither .*/wal nor .*/wal%.aside.* exists; mount the volume", select(2, swap.repair(place)))
		assert.equal("new", fs.read(place.database))
	end)

	it("accepts ETCD_WAL_DIR at the default location, and at no other inside the member directory", function()
		local place = prepare()
		assert.matches("is inside .*/member;", select(2, swap.perform(datadir.at(place.path, place.wal .. "2"), 0, "255")))
		assert(swap.perform(datadir.at(place.path, place.wal), 0, "255"))
		assert.equal("new", fs.read(place.wal .. "/log"))
	end)

	it("undoes its renames if one fails", function()
		local place = prepare(true)
		dir:write("data/member.aside-19700101T000000Z/file", "")
		assert.is_nil(swap.perform(place, 0, "255"))
		assert.same({ "old", "old" }, { fs.read(place.database), (fs.read(place.wal .. "/log")) })
	end)

	it("keeps a damaged or newer record", function()
		local place = prepare()
		for _, text in ipairs { "", "[]", "7", '{"time":"../x"}', '{"time":"1","cluster_id":1}', '{"time":"1","format":2}' } do
			local path = dir:write("data/swap.json", text)
			assert.matches("swap.json", select(2, swap.repair(place)))
			assert.equal(text, fs.read(path))
		end
	end)
end)
