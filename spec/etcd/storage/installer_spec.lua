-- Kills the installer at each of its file system calls, and fills the disk at each: the node keeps its old data or has
-- its new data.
-- SPDX-License-Identifier: MIT
local datadir = require "etcd.storage.datadir"
local fresh = require "spec.support.fresh"
local fs = require "core.fs"
local installer = require "etcd.storage.installer"
local json = require "core.json"
local proc = require "core.proc"
local scratch = require "spec.support.scratch"

local ID, TIME = "255", "19700101T000000Z"
local SEGMENT = "/0000000000000000-0000000000000000.wal"
local CLAIM = json.encode {
	kind = "restore", cluster_id = "ff", member_id = "1", token = "t", list = { { name = "a", peer_urls = { "http://a" } } },
	backup = { name = "ee-1", sha256 = "00", revision = 1, taken = 1 },
}

local function put(path, text)
	assert(fs.mkdir(path:match "^(.*)/"))
	local file <close> = assert(io.open(path, "w"))
	assert(file:write(text))
end

local function build(data, wal)
	put(data .. "/member/snap/db", "new")
	put((wal or data .. "/member/wal") .. SEGMENT, "new")
	return true
end

local function contents(place)
	return ("%s/%s/%s"):format(fs.read(place.database) or "-", fs.read(place.wal .. SEGMENT) or "-",
		fs.stat(place.claim) and "claim" or "-")
end

local NEW, NOTHING = "new/new/-", "-/-/-"

-- Returns an installer whose calls that change the disk go through intercept(name, call, ...).
local function intercepted(intercept)
	local function wrap(module, ...)
		local fake = setmetatable({}, { __index = module })
		for _, name in ipairs { ... } do
			fake[name] = function(...) return intercept(name, module[name], ...) end
		end
		return fake
	end
	return fresh("etcd.storage.installer", {
		["core.fs"] = wrap(fs, "mkdir", "write", "rename", "remove", "rmdir", "sync", "sweep"),
		["core.proc"] = wrap(proc, "run"),
	})
end

local function no_space() return nil, "No space left on device", "io" end

-- What happens to a call; `later` is true for the calls after the first faulty one.
local FAULTS = {
	["is killed before"] = function() error("killed", 0) end,
	["finds the disk full at"] = function(later, call, ...)
		if later then return call(...) end
		return no_space()
	end,
	["finds the disk full from"] = no_space,
	["cannot flush"] = function(later, call, ...)
		if later then return call(...) end
		call(...)
		return no_space()
	end,
}

-- Runs operation(installer) with a fault at call number `step`. Returns whether that call was reached, and the results.
local function with_fault(fault, step, operation)
	local calls = 0
	local finished, ok, message = pcall(operation, intercepted(function(_, call, ...)
		calls = calls + 1
		if calls < step then return call(...) end
		return fault(calls > step, call, ...)
	end))
	assert(finished or ok == "killed", ok)
	return calls >= step, finished and ok, message
end

describe("etcd.storage.installer", function()
	local dir, count
	before_each(function() dir, count = scratch.new { in_memory = true }, 0 end)
	after_each(function() dir:remove() end)

	local BEFORE = {
		data = function(place)
			put(place.database, "old")
			put(place.wal .. SEGMENT, "old")
		end,
		["a claim"] = function(place)
			put(place.claim, CLAIM)
			assert(fs.mkdir(place.earlier))
		end,
		["only a WAL"] = function(place) put(place.wal .. SEGMENT, "old") end,
		["only a database"] = function(place) put(place.database, "old") end,
		nothing = function() end,
	}

	local function node(before, separate)
		count = count + 1
		local place = datadir.at(dir:path(count .. "/data"), separate and dir:path(count .. "/disk/wal") or nil)
		BEFORE[before](place)
		return place
	end

	local function aside_of(place, time)
		local member = place.path .. "/member.aside-" .. time
		local wal = place.wal_dir and place.wal .. ".aside-" .. time or member .. "/wal"
		return { database = member .. "/snap/db", wal = wal, claim = wal .. "/claim.json" }
	end

	local function restore(module, place)
		local ok, message = module.stage(place, ID, build)
		if not ok then return nil, message end
		return module.install(place, ID, 0)
	end

	local function move_aside(module, place) return module.aside(place, 0) end

	-- Without a repair, the node has one complete state or reports that it is in between.
	local function assert_never_empty(place, old, new)
		local now = contents(place)
		if now ~= old and now ~= new then assert.equal("unknown", datadir.read(place).state, now) end
		assert.is_false(now:find "^old/new" ~= nil or now:find "^new/old" ~= nil, now)
	end

	local function assert_old_or_new(place, old, new)
		assert(installer.repair(place))
		assert.is_nil(fs.stat(place.path .. "/swap.json"))
		local now = contents(place)
		if now == old then return end
		assert.equal(new, now)
		if old:find "old" then assert.equal(old, contents(aside_of(place, TIME))) end
	end

	local CASES = {
		{ "a restore over", "data", restore, NEW }, { "a restore over", "a claim", restore, NEW },
		{ "a restore over", "nothing", restore, NEW }, { "a restore over", "only a WAL", restore, NEW },
		{ "a restore over", "only a database", restore, NEW },
		{ "moving aside", "data", move_aside, NOTHING }, { "moving aside", "only a WAL", move_aside, NOTHING },
	}

	for _, separate in ipairs { false, true } do
		local layout = separate and " with a separate WAL directory" or ""
		for _, case in ipairs(CASES) do
			local title, before, operation, new = table.unpack(case)
			for name, fault in pairs(FAULTS) do
				it(("has the old or the new state if %s %s%s %s any step"):format(title, before, layout, name), function()
					for step = 1, math.huge do
						local place = node(before, separate)
						local old = contents(place)
						local reached, ok, message = with_fault(fault, step, function(m) return operation(m, place) end)
						assert_never_empty(place, old, new)
						if ok then
							assert.equal(new, contents(place))
						elseif message then
							assert.matches("No space left", message)
							if not message:find "swap.json" then assert.equal(old, contents(place)) end
						end
						assert_old_or_new(place, old, new)
						if contents(place) == old then assert(operation(installer, place)) end
						assert.equal(new, contents(place))
						if not reached then return assert(ok and step > 3) end
					end
				end)
			end
		end

		for _, before in ipairs { "data", "a claim" } do
			it(("survives a second kill at any step of the repair of %s%s"):format(before, layout), function()
				local kill = FAULTS["is killed before"]
				for first = 1, math.huge do
					for second = 1, math.huge do
						local place = node(before, separate)
						local old = contents(place)
						assert(installer.stage(place, ID, build))
						if not with_fault(kill, first, function(m) return m.install(place, ID, 0) end) then return end
						local reached = with_fault(kill, second, function(m) return m.repair(place) end)
						assert_never_empty(place, old, NEW)
						assert_old_or_new(place, old, NEW)
						if not reached then break end
					end
				end
			end)
		end

		it("flushes every staged file and directory before it counts as staged" .. layout, function()
			local place, flushed, built = node("data", separate), {}, {}
			local module = intercepted(function(name, call, path, ...)
				if name == "sync" and not installer.staged(place, ID) then flushed[path] = true end
				return call(path, ...)
			end)
			assert(module.stage(place, ID, function(data, wal)
				wal = wal or data .. "/member/wal"
				built = { data, data .. "/member", data .. "/member/snap", data .. "/member/snap/db", wal, wal .. SEGMENT }
				return build(data, wal)
			end))
			for _, path in ipairs(built) do assert.is_true(flushed[path], path) end
		end)

		it("gives moves in the same second different names that the previous release accepts" .. layout, function()
			local place = node("data", separate)
			assert.same({ true, place.path .. "/member.aside-" .. TIME }, { restore(installer, place) })
			assert.same({ true, place.path .. "/member.aside-" .. TIME .. "2" }, { restore(installer, place) })
			assert.equal(place.path .. "/member.aside-" .. TIME .. "3", installer.aside(place, 0.5))
			assert.equal("old/old/-", contents(aside_of(place, TIME)))
			assert.equal(NEW, contents(aside_of(place, TIME .. "3")))
			assert.equal(3, installer.asides(place))
		end)

		it("leaves nothing but the new data on a node that had none" .. layout, function()
			for _, before in ipairs { "nothing", "a claim" } do
				local place = node(before, separate)
				assert.same({ true }, { restore(installer, place) })
				assert.same({ "member" }, fs.list(place.path))
				if separate then assert.same({ "wal" }, fs.list(place.wal .. "/..")) end
			end
		end)
	end

	-- The state after `done` renames of a recovery or a rejoin by the previous release.
	local function interrupted(done, separate, id)
		local place = node("data", separate)
		local member, data, wal = place.path .. "/member", place.path .. "/member.staged/ff", place.wal .. ".staged/ff"
		local renames = { { member, member .. ".aside-" .. TIME }, id and { data .. "/member", member } }
		if separate then table.insert(renames, 1, { place.wal, place.wal .. ".aside-" .. TIME }) end
		if separate and id then table.insert(renames, { wal, place.wal }) end
		if id then build(data, separate and wal) end
		put(place.path .. "/swap.json", json.encode { time = TIME, cluster_id = id })
		for i = 1, done do assert(fs.rename(table.unpack(renames[i]))) end
		return place
	end

	it("repairs the swap.json of the previous release after any rename", function()
		for _, case in ipairs { { 2, false, "ff" }, { 4, true, "ff" }, { 1 }, { 2, true } } do
			for done = 0, case[1] do
				local place = interrupted(done, case[2], case[3])
				assert.equal("unknown", datadir.read(place).state)
				assert(installer.repair(place))
				assert.equal(done < case[1] and "old/old/-" or case[3] and NEW or NOTHING, contents(place))
			end
		end
	end)

	it("flushes the renames of a killed process before it deletes the journal", function()
		local place, flushed = interrupted(4, true, "ff"), {}
		assert(intercepted(function(name, call, path)
			if name == "sync" and fs.stat(place.path .. "/swap.json") then flushed[fs.stat(path).inode] = true end
			return call(path)
		end).repair(place))
		assert.same({ [fs.stat(place.path).inode] = true, [fs.stat(place.wal .. "/..").inode] = true }, flushed)
	end)

	it("undoes a move although a boot script has recreated the missing directories", function()
		for done = 1, 3 do
			local place = interrupted(done, true, "ff")
			assert(fs.mkdir(place.wal) and fs.mkdir(place.snap) and installer.repair(place))
			assert.equal("old/old/-", contents(place))
		end
	end)

	it("undoes a move whose staged data has disappeared", function()
		local place = interrupted(1, false, "ff")
		proc.run { "rm", "-r", place.path .. "/member.staged" }
		assert(installer.repair(place))
		assert.equal("old/old/-", contents(place))
	end)

	it("overwrites nothing that an etcd has written during an interrupted move", function()
		local place = interrupted(1, false, "ff")
		put(place.database, "other")
		assert.matches("both .*/member and .*/member%.aside%-.* hold data", select(2, installer.repair(place)))
		assert.same({ "other", "unknown" }, { fs.read(place.database), datadir.read(place).state })
	end)

	it("moves and deletes nothing while the volume of the WAL is missing", function()
		local place = interrupted(4, true, "ff")
		assert(fs.rename(dir:path "1/disk", dir:path "unmounted"))
		for _ = 1, 2 do
			assert.matches("mount the volume", select(2, installer.repair(place)))
			assert.is_nil(installer.discard(place))
			assert.equal("new", fs.read(place.database))
			assert(fs.mkdir(place.wal))
		end
	end)

	it("completes an automatic restore that the previous release left between the database and the WAL", function()
		for step = 1, math.huge do
			local place = node("a claim", true)
			build(place.path .. "/member.staged/ff", place.wal .. ".staged/ff")
			assert(installer.repair(place))
			assert.equal("-/-/claim", contents(place))
			assert(fs.rename(place.path .. "/member.staged/ff/member", place.path .. "/member"))
			local reached = with_fault(FAULTS["is killed before"], step, function(m) return m.repair(place) end)
			assert(installer.repair(place))
			assert.matches("^new/new/", contents(place))
			if not reached then return assert.same({ NEW }, { contents(place), (fs.stat(place.earlier)) }) end
		end
	end)

	it("installs what the previous release has staged", function()
		local place = node("a claim", true)
		build(place.path .. "/member.staged/ff", place.wal .. ".staged/ff")
		assert.is_true(datadir.read(place).staged)
		assert(installer.install(place, ID, 0))
		assert.equal(NEW, contents(place))
	end)

	it("deletes the leftovers of the previous release's restore script when it stages data", function()
		local place = node("nothing", true)
		build(place.path .. "/member.restoring-ee", place.wal .. ".restoring-ee")
		put(place.wal .. ".restoring-notes", "")
		assert(restore(installer, place))
		assert.same({ { "member" }, { "wal", "wal.restoring-notes" } }, { fs.list(place.path), fs.list(place.wal .. "/..") })
	end)

	it("marks only the data of an automatic restore", function()
		local place = node "nothing"
		assert(installer.stage(place, ID, build, { automatic = true }) and installer.install(place, ID, 0))
		assert.is_true(installer.automatic(place))
		assert(restore(installer, place))
		assert.is_false(installer.automatic(place))
	end)

	it("installs nothing that is incomplete or staged for another cluster", function()
		local place = node "data"
		assert.same({ nil, "failed", "spawn" }, { installer.stage(place, ID, function(data)
			build(data)
			return nil, "failed", "spawn"
		end) })
		assert.same({ "member" }, fs.list(place.path))
		assert(installer.stage(place, "254", build))
		assert.matches("staged data of cluster ff is missing", select(2, installer.install(place, ID, 0)))
		assert.equal("old/old/-", contents(place))
	end)

	it("does not move the data of a running etcd", function()
		local place = node "data"
		local _ <close> = assert(fs.lock(place.database))
		assert.matches("in use by a running etcd", select(2, restore(installer, place)))
		assert.matches("in use by a running etcd", select(2, installer.aside(place, 0)))
		assert.matches("in use by a running etcd", select(2, installer.aside_segment(place, SEGMENT:sub(2), 0)))
		assert.equal("old/old/-", contents(place))
	end)

	it("is not limited by the number of directories that were moved aside", function()
		local place = node "data"
		for i = 1, installer.ASIDES_KEPT do assert(fs.mkdir(place.path .. "/member.aside-" .. i)) end
		assert(restore(installer, place))
		assert(installer.aside(place, 0))
	end)

	it("restores with ETCD_WAL_DIR at the default location, and at no other inside the member directory", function()
		local place = node "data"
		local inside = datadir.at(place.path, place.wal .. "2")
		assert.matches("is inside .*/member;", select(2, restore(installer, inside)))
		assert(restore(installer, datadir.at(place.path .. "/", place.wal)))
		assert.equal(NEW, contents(place))
		assert(installer.aside(inside, 0))
		assert.equal(NOTHING, contents(place))
	end)

	it("keeps a damaged or newer journal", function()
		local place = node "data"
		for _, text in ipairs { "", "[]", "7", '{"time":"../x"}', '{"time":"1","cluster_id":1}', '{"time":"1","format":2}' } do
			put(place.path .. "/swap.json", text)
			assert.matches("swap.json", select(2, installer.repair(place)))
			assert.matches("swap.json", select(2, installer.aside(place, 0)))
			assert.matches("swap.json", select(2, restore(installer, place)))
			assert.equal(text, fs.read(place.path .. "/swap.json"))
		end
	end)
end)
