-- SPDX-License-Identifier: MIT
local archive_store = require "spec.support.archive_store"
local crypto = require "core.crypto"
local fresh = require "spec.support.fresh"
local reader = require "backup.archive.reader"
local scratch = require "spec.support.scratch"
local task = require "util.task"
local wal_log = require "spec.support.wal_log"

local message = wal_log.message

describe("the archiver", function()
	local store, dir, log, member, archiver, settings, opened

	-- Like etcd, the member writes a commit index only together with the next entry.
	local function propose(data)
		member.index = member.index + 1
		log:append(wal_log.commit(member.index - 1), wal_log.entry(member.term, member.index, data))
	end

	local function put(key)
		propose(archive_store.put_request(key))
		member.revision = member.revision + 1
	end

	local function call(_, path, body)
		table.insert(member.calls, path)
		if member.down then return nil, "no leader", "timeout" end
		if path == "/maintenance/status" then return { raftIndex = tostring(member.index) } end
		if path == "/maintenance/alarm" then return propose(message(10, "")) or {} end
		local function attempt() return message(5, message(1, crypto.unbase64((type(body) == "table" and body or body()).key))) end
		local request = attempt()
		if member.logs_in then -- another member answers the second attempt, which this one has not received yet
			propose(request)
			put "between the attempts"
			member.late = attempt()
			return { header = { revision = tostring(member.revision) } }
		end
		if member.repeats then
			propose(request)
			put "between the attempts"
		end
		propose(request)
		return { header = { revision = tostring(member.revision) } }
	end

	local function open()
		opened[#opened + 1] = assert(archiver.open(settings, store:series(), { wal = log.dir, database = "" }, "/own/"))
		return opened[#opened]
	end

	-- Returns the bytes of all archived requests, and the marks.
	local function archived()
		local chunks, requests, marks = reader.new(settings, store:series(), 0), {}, {}
		for batch in function() return (chunks:next()) end do
			for _, entry in ipairs(batch.entries) do table.insert(requests, entry.data) end
			table.move(batch.header.marks, 1, #batch.header.marks, #marks + 1, marks)
		end
		return table.concat(requests), marks
	end

	before_each(function()
		store, dir, opened = archive_store.new(), scratch.new(), {}
		log, member = wal_log.create(dir:path "."), { index = 0, term = 2, revision = 1, calls = {} }
		settings = { to = store, continuous = 1 }
		archiver = fresh("backup.archive.archiver", { ["etcd.gateway"] = { call = call },
			["etcd.storage.database"] = { auth_enabled = function() return member.auth end } })
		store:snapshot(0, { revision = 1, version = "3.4" })
	end)

	after_each(function()
		for _, active in ipairs(opened) do local _ <close> = active end
		dir:remove()
	end)

	it("stores the last write of an idle member, with its exact revision, and then sends no requests", function()
		local active = open()
		assert(active:poll())
		put "last"
		assert(active:poll())
		local requests, marks = archived()
		assert.matches("last", requests)
		assert.same({ 2, 2, nil }, { marks[1].revision, store:series().tip.revision, active.waiting_since })
		member.calls = {}
		for _ = 1, 3 do assert(active:poll()) end
		assert.same({ {}, 1 }, { member.calls, #store:series().files })
	end)

	for name, case in pairs {
		["what it has applied beyond the WAL's commit index"] = { applied = 3, revision = 4, tip = { 3, 4 } },
		["no uncommitted entry"] = { applied = 2, revision = 3, tip = { 2, 3 } },
		["what it has committed and not applied"] = { applied = 1, revision = 2, tip = { 2, 2 } },
		["no revision of a database that is ahead of the WAL"] = { applied = 9, revision = 10, tip = { 2, 1 } },
		["its writes, even if its revision is unknown"] = { applied = 3, tip = { 3, 1 } },
	} do
		it("drains from a stopped member " .. name, function()
			for _ = 1, 3 do put "key" end
			for _ = 1, 2 do assert(open():drain { applied = case.applied, revision = case.revision, time = 0 }) end
			local series = store:series()
			assert.same({ case.tip, 1, {} }, { { series.tip.last, series.tip.revision }, #series.files, member.calls })
		end)
	end

	it("drains a backlog of several chunks", function()
		for _ = 1, 10 do put(("x"):rep(1 << 20)) end
		assert(open():drain { applied = 10, revision = 11, time = 0 })
		assert.same({ 10, 2, 11 }, { #archived() >> 20, #store:series().files, store:series().tip.revision })
	end)

	it("holds each write once, with true revisions, however drains overlap with the coordinator's chunks", function()
		local coordinator, revisions = open(), {}
		settings.continuous = 3600
		math.randomseed(1)
		for i = 1, 60 do
			put(("<%d>"):format(i))
			if math.random(2) == 1 then assert(coordinator:poll()) end
			for index = #revisions + 1, member.index do revisions[index] = member.revision end
			if math.random(3) == 1 or i == 60 then
				assert(open():drain { applied = member.index, revision = member.revision, time = 0 })
			end
			if math.random(4) == 1 then assert(coordinator:flush()) end
		end
		local requests, marks = archived()
		assert.equal(60, select(2, requests:gsub("<%d+>", "")))
		for _, mark in ipairs(marks) do assert.equal(revisions[mark.index], mark.revision) end
	end)

	it("stores no login and no read", function()
		propose(message(1012, message(1, "root", 3, "token-seed")))
		propose(message(3, message(1, "read-key")))
		put "written"
		assert(open():poll())
		local requests = archived()
		assert.same({ true, false, false }, { requests:find "written" ~= nil, requests:find "token" ~= nil, requests:find "read" ~= nil })
	end)

	it("gives the revision to the attempt that was answered, if a mark is sent twice", function()
		member.repeats = true
		put "first"
		assert(open():poll())
		local _, marks = archived()
		assert.same({ 1, member.index - 1, 3 }, { #marks, marks[1].index, marks[1].revision })
	end)

	it("never gives the revision to an attempt that etcd refused for want of a login", function()
		local active = open()
		put "first"
		member.logs_in = true
		assert(active:poll())
		member.logs_in = false
		propose(member.late)
		local answered = member.index
		put "later"
		assert(active:poll())
		local _, marks = archived()
		assert.same({ answered, 3 }, { marks[1].index, marks[1].revision })
	end)

	it("waits for the interval", function()
		settings.continuous = 3600
		local active = open()
		put "first"
		assert(active:poll())
		assert.is_nil(store:series().tip)
		assert(active:flush())
		assert.equal(2, store:series().tip.revision)
	end)

	it("stores what it has marked when the cluster loses its leader", function()
		settings.continuous = 3600
		local active = open()
		put "marked"
		assert(active:poll())
		put "unmarked"
		member.down = true
		assert.equal("timeout", select(3, active:poll()))
		assert.matches("marked", (archived()))
		assert.is_number(active.waiting_since)
	end)

	it("loses nothing while the store fails, even if a write succeeded without a response", function()
		local active, real_put = open(), store.put
		store.put = function(name, read) return real_put(name, read) and nil, "connection reset", "io" end
		for i = 1, 3 do
			put("key" .. i)
			assert.is_nil((active:poll()))
		end
		store.put = real_put
		for _ = 1, 2 do assert(active:poll()) end
		assert.matches("key1.*key2.*key3", (archived()))
		assert.equal(2, #store:series().files)
	end)

	it("catches up in chunks of bounded size", function()
		for i = 1, 20 do put(("%d"):format(i % 10):rep(1 << 20)) end
		local active = open()
		repeat assert(active:poll()) until not active:behind()
		for _, file in ipairs(store:series().files) do assert.is_true(#store.files[file.name] < 11 << 20) end
		assert.equal(20, #archived() >> 20)
		assert.equal(21, store:series().tip.revision)
	end)

	describe("with a backlog", function()
		local now, active, real_put

		local function write_large(count)
			for _ = 1, count do put(("x"):rep(3 << 20)) end
		end

		before_each(function()
			now, real_put = archive_store.START + 10, store.put
			local function time() return now end
			archiver = fresh("backup.archive.archiver", { ["etcd.gateway"] = { call = call },
				["etcd.storage.database"] = { auth_enabled = function() end },
				["util.task"] = setmetatable({ time = time, now = time }, { __index = task }) })
			active = open()
			put "first"
			assert(active:poll())
		end)

		it("knows the time of each write, although the store was down", function()
			store.put = function() return nil, "connection refused", "io" end
			local written = {}
			for _ = 1, 9 do
				now = now + 1
				write_large(1)
				written[member.revision] = now * 1000
				assert.is_nil((active:poll()))
			end
			store.put, now = real_put, now + 1
			repeat assert(active:poll()) until not active:behind() and not active.waiting_since
			for _, mark in ipairs(select(2, archived())) do
				if written[mark.revision] == mark.time then written[mark.revision] = nil end
			end
			assert.same({}, written)
		end)

		it("names a chunk after the time up to which the archive is complete", function()
			write_large(7)
			now = now + 60
			assert(active:poll())
			assert.same({ 2, archive_store.START + 10 }, { #store:series().files, store:series().tip.at })
			now = now + 5
			repeat assert(active:poll()) until not active:behind() and not active.waiting_since
			local marks = select(2, archived())
			for i = 2, 4 do assert.equal(archive_store.START + 70, marks[i].time // 1000) end
			assert.equal(archive_store.START + 10, marks[2].since // 1000)
		end)

		it("does not claim to know the time of writes that a member received after it was cut off", function()
			now = now + 20
			assert(active:poll())
			active:distrust_wal()
			put "made elsewhere, some time ago"
			assert(active:poll())
			assert.equal(archive_store.START + 10, select(2, archived())[2].since // 1000)
		end)

		it("makes marks while an upload hangs", function()
			archiver.POLL, settings.continuous = 0.01, 0.01
			store.put = function(...)
				now, member.calls = now + 1, {}
				while not member.calls[1] do task.sleep(0.01) end
				return real_put(...)
			end
			put "second"
			now = now + 1
			assert(task.within(10, active.poll, active))
			assert.same({ "/kv/deleterange" }, member.calls)
		end)
	end)

	it("goes on where another archiver stopped, and agrees with it where they overlap", function()
		local first = open()
		put "one"
		assert(first:poll())
		local second = open()
		for _, key in ipairs { "two", "three" } do
			put(key)
			assert(first:poll())
			put(key .. " and a half")
			assert(second:poll())
		end
		assert.matches("one.*two.*two and a half.*three.*three and a half", (archived()))
	end)

	for name, writes in pairs { shorter = 0, longer = 9 } do
		it("does not continue the archive with a " .. name .. " log of another history", function()
			put "original"
			assert(open():poll())
			local other = scratch.new()
			finally(function() other:remove() end)
			log, member.index = wal_log.create(other:path "."), 0
			for _ = 1, writes do put "other" end
			assert.equal("conflict", select(3, open():poll()))
			open():drain { applied = writes, time = 0 }
			assert.equal(1, #store:series().files)
		end)
	end

	it("reports a gap after a snapshot from the leader", function()
		local active = open()
		assert(active:poll())
		log:append(wal_log.snapshot(3, 5000))
		member.index, member.term = 5000, 3
		put "after the gap"
		assert.equal("conflict", select(3, active:poll()))
		assert.is_nil(store:series().tip)
	end)

	describe("on etcd 3.4", function()
		local function add_user() propose(message(1100, message(1, "root", 2, "hunter2"))) end

		it("needs encryption if authentication is on", function()
			member.auth = true
			put "key"
			assert.matches("backup.encrypt", select(2, open():poll()))
			assert.matches("backup.encrypt", select(2, open():drain { applied = 1, time = 0 }))
			assert.is_nil(store:series().tip)
		end)

		it("never stores a password in plain text", function()
			put "key"
			add_user()
			assert.equal("conflict", select(3, open():poll()))
			settings.encrypt, settings.decrypt = { "base64" }, { "base64", "-d" }
			assert(open():poll())
			assert.matches("hunter2", (archived()))
			for _, bytes in pairs(store.files) do assert.is_nil(bytes:find "hunter2") end
		end)
	end)
end)
