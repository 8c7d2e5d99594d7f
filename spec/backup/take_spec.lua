-- The backups of a kept cluster: of whom they are taken, when, and which of them stay.
-- SPDX-License-Identifier: MIT
local archive_store = require "spec.support.archive_store"
local as_standing = require "spec.support.as_standing"
local build = require "spec.support.build"
local crypto = require "core.crypto"
local fresh = require "spec.support.fresh"
local guard = require "standing.guard"
local json = require "core.json"
local points = require "history.points.points"
local scratch = require "spec.support.scratch"
local stored = require "spec.support.stored"
local stream = require "util.stream"
require "backup.take" -- so that the modules below it never keep a fake

describe("a backup", function()
	local backup, to, via, status, asked, f, pause, ttl, now

	before_each(function()
		to, asked = stored.place {}, {}
		ttl, now = nil, 1800000000
		via = { endpoints = { "leader", "follower" }, api = "/v3" }
		status = { leader = { leader = "1", header = { revision = "9" } }, follower = { leader = "1", header = { revision = "8" }, version = "3.5.21" } }
		local fakes = {
			["etcd.gateway"] = { via = function() return via end, call = function(one, path, body)
				if path == "/lease/grant" and ttl == nil then ttl = body.TTL end
				if path:find "^/lease" and ttl == "unknown" then return nil, "no response", "timeout" end
				if path:find "^/lease" then return { grantedTTL = ttl or nil, TTL = ttl or "-1" } end
				local name = one.endpoints[1]
				if path == "/kv/range" then return { header = { revision = "9" } } end
				asked[#asked + 1] = name
				if status[name] then return status[name] end
				return nil, name .. " does not answer", "timeout"
			end },
			["etcd.snapshot"] = { open = function()
				return stream.from(stream.of(stored.TEXT)):add "checksum"
			end },
			["util.task"] = setmetatable({ time = function() return now end, sleep = function(seconds) pause(seconds) end }, { __index = require "util.task" }),
		}
		for _, name in ipairs { "backup.life", "backup.member_choice", "history.catalog", "backup.archive.continuity" } do
			fakes[name] = fresh(name, fakes)
		end
		backup = fresh("backup.take", fakes)
		f = { cluster = { id = "255", members = build.members "ab" } }
	end)

	local function quietly(name, ...) return select(2, scratch.logged(backup[name], ...)) end
	local function names()
		local list = {}
		for _, one in ipairs(require "history.backups".list(to)) do list[#list + 1] = one.cluster_id .. " " .. one.revision .. (one.whole and "" or " cut") end
		return list
	end

	it("is taken of a member that does not lead, and says what it is", function()
		local name, made = quietly("take", { to = to, every = 3600, window = 86400, keep = 2 }, via, f.cluster)
		assert.matches("^ff%-00000000000000000008%-%d+T%d+Z$", name)
		assert.equal(stored.TEXT, to.files[name .. ".db"])
		local said = json.decode(to.files[name .. ".json"])
		local sha256 = crypto.hex(crypto.sha256(stored.TEXT))
		assert.same({ "ff", 8, 52, sha256, "3.5.21", "65" }, { said.cluster_id, said.revision, said.size, said.sha256, said.version, said.members[1].id })
		assert.equal(made.taken, said.taken)
		assert.same({ "follower", "follower" }, asked) -- before and after the snapshot
	end)

	it("is taken once more where another machine was faster within the same second", function()
		local put, tries, slept = to.put, 0, 0
		to.put = function(...)
			tries = tries + 1
			if tries == 1 then return nil, "File exists", "conflict" end
			return put(...)
		end
		pause = function(seconds) slept = slept + seconds end
		assert.matches("^ff%-", (quietly("take", { to = to, every = 3600, window = 86400, keep = 2 }, via, f.cluster)))
		assert.same({ 1, { "follower", "follower", "follower" }, { "ff 8" } }, { slept, asked, names() })
	end)

	it("is taken of the next member where one is silent or has no leader, and of none that may be behind", function()
		for _, leader in ipairs { "0", false } do -- etcd leaves a 0 out
			status.follower.leader = leader or nil
			assert.matches("^ff%-00000000000000000009", (quietly("take", { to = to, every = 3600, window = 86400, keep = 2 }, via, f.cluster)))
		end
		status.leader = nil
		local name, why, code = quietly("take", { to = to, every = 3600, window = 86400, keep = 2 }, via, f.cluster)
		assert.same({ nil, "backup to /backups failed: leader does not answer", "timeout" }, { name, why, code })
	end)

	it("makes room for itself: the newest stay, those before a drop in revision, and those of other clusters", function()
		for name, text in pairs(stored.place { "ff 3 1", "ff 7 2", "ff 4 3", "ff 5 4", "ff 6 5", "ee 99 7" }.files) do to.files[name] = text end
		to.files[stored.name "ff 3 1" .. ".json"] = nil
		quietly("take", { to = to, every = 3600, window = 86400, keep = 2 }, via, f.cluster)
		assert.same({ "ff 7", "ff 6", "ee 99", "ff 8" }, names())
		to.files[stored.name "ff 90 6" .. ".db"], to.files[stored.name "ff 90 6" .. ".json"] = "", ""
		quietly("take", { to = to, every = 3600, window = 86400, keep = 1 }, via, f.cluster)
		assert.same({ "ff 7", "ff 6", "ff 90", "ee 99", "ff 8" }, names())
	end)

	-- Plays a history with keep = 1. A number is a backup at that revision, and "N*" one by an earlier release. "lost"
	-- starts a new life, "nospace" one that cannot grant a lease, and "outage" makes requests for the lease fail.
	local function play(history)
		for step in history:gmatch "%S+" do
			local revision, released = step:match "^(%d+)(%*?)$"
			now = now + 60
			if released == "*" then
				local meta = { cluster_id = "ff", revision = tonumber(revision), taken = now, size = 0, sha256 = "" }
				local name = require "history.backups".name(meta)
				to.files[name .. ".db"], to.files[name .. ".json"] = "", json.encode(meta)
			elseif revision then
				status.follower.header.revision = revision
				assert(quietly("take", { to = to, every = 3600, window = 86400, keep = 1 }, via, f.cluster))
			else
				ttl = ({ nospace = false, outage = "unknown" })[step]
			end
		end
		return (table.concat(names(), " "):gsub("ff ", ""))
	end

	for history, left in pairs {
		["8 8 8"] = "8",
		["10 21 lost 2 30 61 62"] = "21 62",
		["10 21 lost 61 62 63"] = "21 63",
		["21 lost 21 22 lost 90 91 lost 2 3"] = "21 22 91 3",
		["10* 21* lost 61 62 63"] = "21 63",
		["21* lost 2* 30* 61 62 63"] = "21 30 63",
		["21* lost 61 62* 63 64* 65* 66 67"] = "21 67",
		["20 21* lost 61 62"] = "20 21 62",
		["21* nospace 61 62 63"] = "21 63",
		["21 outage 61 62"] = "21 61 62",
		["21 5 30 31"] = "21 31",
	} do
		it(("keeps the last of each life: %s leaves %s"):format(history, left), function()
			assert.equal(left, play(history))
		end)
	end

	for history, left in pairs { ["21"] = "21 64", ["10* 21*"] = "21 64", ["10 lost 21"] = "10 21 64" } do
		it("keeps the last of each life that is copied back into the store: " .. history, function()
			play(history)
			local moved = {}
			for name, text in pairs(to.files) do moved[name], to.files[name] = text, nil end
			assert.equal("62", play "lost 61 62")
			for name, text in pairs(moved) do to.files[name] = text end
			assert.equal(left, play "63 64")
		end)
	end

	it("prunes nothing while metadata cannot be read, and catches up afterwards", function()
		local get = to.get
		play "21 lost"
		to.get = function() return function() return nil, "no response", "timeout" end end
		assert.equal("21 61 62", play "61 62")
		to.get = get
		assert.equal("21 63", play "63")
	end)

	for message, left in pairs {
		["/mnt/quota/etcd: Read-only file system"] = { "ff 3", "ff 4" },
		["/mnt/etcd: Disk quota exceeded"] = { "ff 4" },
		["HTTP status 403: QuotaExceeded"] = { "ff 4" },
	} do
		it(("leaves %d of 2 backups if the store fails with %s"):format(#left, message), function()
			for name, text in pairs(stored.place { "ff 3 1", "ff 4 2" }.files) do to.files[name] = text end
			to.put = function() return nil, message, "io" end
			assert.is_nil((quietly("take", { to = to, every = 3600, window = 86400, keep = 2 }, via, f.cluster)))
			assert.same(left, names())
		end)
	end

	it("never gives up the newest intact backup in a full store", function()
		for seed = 1, 40 do
			math.randomseed(seed)
			local keep, intact = math.random(2, 4), nil
			to = stored.place {}
			for revision = 1, keep do
				local backup_name, damaged = stored.name(("ff %d %d"):format(revision, revision)), math.random(2) == 1
				for name, text in pairs(stored.place { ("ff %d %d"):format(revision, revision) }.files) do to.files[name] = text end
				if damaged then to.files[backup_name .. ".db"] = stored.TEXT:reverse() else intact = backup_name end
			end
			to.put = function() return nil, "No space left on device", "io" end
			for _ = 1, 3 do quietly("take", { to = to, every = 3600, window = 86400, keep = keep }, via, f.cluster) end
			assert.equal(keep - 1, #names(), "seed " .. seed)
			assert.truthy(not intact or to.files[intact .. ".db"], "seed " .. seed)
		end
	end)

	it("deletes only incomplete backups from a full store whose newest backup cannot be read, and logs why", function()
		local get, settings = to.get, { to = to, every = 3600, window = 86400, keep = 2 }
		for name, text in pairs(stored.place { "ff 3 1", "ff 4 2" }.files) do to.files[name] = text end
		to.get = function(name) return name:find "%.db$" and function() return nil, "I/O error", "io" end or get(name) end
		to.put = function() return nil, "No space left on device", "io" end
		assert.matches(stored.name "ff 4 2" .. " cannot be verified: I/O error",
			scratch.logged(backup.take, settings, via, f.cluster)[1], 1, true)
		assert.same({ "ff 3", "ff 4" }, names())
		to.files[stored.name "ff 3 1" .. ".json"] = nil
		quietly("take", settings, via, f.cluster)
		assert.same({ "ff 4" }, names())
	end)

	it("keeps the newest backup in a full store that returns wrong bytes for every snapshot", function()
		local get = to.get
		for name, text in pairs(stored.place { "ff 3 1", "ff 4 2" }.files) do to.files[name] = text end
		to.get = function(name) return name:find "%.db$" and stream.of "" or get(name) end
		to.put = function() return nil, "No space left on device", "io" end
		quietly("take", { to = to, every = 3600, window = 86400, keep = 2 }, via, f.cluster)
		assert.same({ "ff 4" }, names())
	end)

	it("keeps the WAL archive that bypasses a damaged newest snapshot in a full store", function()
		local store = archive_store.new()
		local intact = store:snapshot(0)
		store.files[store:snapshot(100) .. ".db"] = "damaged"
		store:chunks(1, 150)
		store.put = function() return nil, "No space left on device", "io" end
		status.follower.header.revision = "150"
		quietly("take", { to = store, every = 100, window = 86400, keep = 48 }, via, f.cluster)
		local history = store:history()
		local base, position = points.newest(history, history.backups[#history.backups])
		assert.same({ intact, 150 }, { base.name, position and position.revision })
	end)

	it("deletes nothing if the store only quotes an encrypt command that has run out of space", function()
		for name, text in pairs(stored.place { "ff 3 1", "ff 4 2" }.files) do to.files[name] = text end
		to.put = function(_, read) return nil, "upload failed: " .. select(2, stored.read_all(read)), "io" end
		local encrypt = { "sh", "-c", "echo No space left on device >&2; exit 1" }
		local _, message = quietly("take", { to = to, every = 3600, window = 86400, keep = 2, encrypt = encrypt }, via, f.cluster)
		assert.matches("upload failed: backup.encrypt.*No space left", message)
		assert.same({ "ff 3", "ff 4" }, names())
	end)

	it("deletes nothing from a full store while this node may be a copy", function()
		for name, text in pairs(stored.place { "ff 3 1", "ff 4 2" }.files) do to.files[name] = text end
		to.put = function() return nil, "No space left on device", "io" end
		local settings = { to = to, every = 3600, window = 86400, keep = 2 }
		guard.protect(settings)
		finally(function() as_standing() end)
		as_standing { moved = true, check = { failure = "No space left on device" } }
		local _, message = quietly("take", settings, via, f.cluster)
		assert.matches("address has changed", message)
		assert.same({ "ff 3", "ff 4" }, names())
	end)

	it("makes room if a full store has closed the snapshot's stream", function()
		for name, text in pairs(stored.place { "ff 3 1", "ff 4 2" }.files) do to.files[name] = text end
		to.put = function(_, read)
			stream.from(read):close()
			return nil, "No space left on device", "io"
		end
		quietly("take", { to = to, every = 3600, window = 86400, keep = 2 }, via, f.cluster)
		assert.same({ "ff 4" }, names())
	end)

	it("takes the place of the oldest points of the WAL archive in a full store", function()
		local store = archive_store.new()
		for index = 0, 500, 100 do store:snapshot(index) end
		store:chunks(1, 550)
		local put = store.put
		store.put = function(...)
			if #store:series().files > 30 then return nil, "No space left on device", "io" end
			return put(...)
		end
		status.follower.header.revision = "550"
		assert(quietly("take", { to = store, every = 100, window = 86400, keep = 48 }, via, f.cluster))
		assert.equal(301, store:series().files[1].first)
	end)

	it("never moves the newest restorable point back in a full store, whether or not it fits in the end", function()
		for seed = 1, 25 do
			math.randomseed(seed)
			local store, last, series = archive_store.new(), 0, 1
			for _ = 1, math.random(4) do
				series = series + (math.random(4) == 1 and 1 or 0)
				store:snapshot(last, { series = series })
				local count = 10 * math.random(0, 4)
				store:chunks(last + 1, last + count, { series = series })
				last = last + count + (count == 0 and 1 or 0)
			end
			local function newest()
				local history = store:history()
				local base, position = points.newest(history, history.backups[#history.backups])
				return (position or base).revision
			end
			local put, remove, reached, room = store.put, store.remove, newest(), #store.list() - math.random(-1, 8)
			store.put = function(...)
				if #store.list() >= room then return nil, "Disk quota exceeded", "io" end
				return put(...)
			end
			store.remove = function(name)
				remove(name)
				assert(newest() >= reached, ("seed %d: deleting %s lost revision %d"):format(seed, name, reached))
				return true
			end
			status.follower = { leader = "1", header = { revision = tostring(last + 1) }, dbSize = "1" }
			quietly("take", { to = store, every = 100, window = 86400, keep = math.random(3) }, via, f.cluster)
			assert.is_true(newest() >= reached)
		end
	end)

	for name, case in pairs {
		["takes the place of its parent's oldest points"] = { index = 500, first = 301, taken = true },
		["does so after a recovery too"] = { kind = "recovery", first = 301, taken = true },
		["keeps the point that it was rolled back to"] = { index = 100, first = 101 },
		["keeps every point if it was restored from a file"] = { first = 1 },
		["keeps every point of a parent that is still running"] = { index = 500, spared = { "ee" }, first = 1 },
		["keeps the points that bypass its damaged source"] = { index = 300, damaged = { 300 }, first = 201 },
		["keeps those that bypass damage after a recovery"] = { kind = "recovery", damaged = { 300, 400, 500 }, first = 201 },
		["keeps every point while its source cannot be read"] = { index = 500, unreadable = true, first = 1 },
		["keeps the point of its rollback if an earlier one is damaged"] = { index = 100, own = "damaged", first = 101 },
	} do
		it("that is the first of a restored cluster, in a full store, " .. name, function()
			local store, sources = archive_store.new(), {}
			for index = 0, 500, 100 do sources[index] = store:snapshot(index, { cluster = "ee" }) end
			store:chunks(1, 550, { cluster = "ee" })
			for _, index in ipairs(case.damaged or {}) do store.files[sources[index] .. ".db"] = "damaged" end
			if case.own then store.files[store:snapshot(5, { revision = 1000000150, at = 600 }) .. ".db"] = case.own end
			local get, put = store.get, store.put
			store.get = function(file) return get(case.unreadable and file:find "%.db$" and "nothing" or file) end
			store.put = function(...)
				if #store:series "ee".files > 30 then return nil, "No space left on device", "io" end
				return put(...)
			end
			local record = { cluster_id = "ff", kind = case.kind or "restore", parent = "ee", first_revision = 1000000150,
				spared = case.spared, source = sources[case.index] or "other", replaces = { ee = { revision = 550 } } }
			local taken = quietly("take", { to = store, every = 100, window = 86400, keep = 1 }, via, f.cluster, { record = record })
			assert.same({ case.taken or false, case.first }, { taken ~= nil, store:series "ee".files[1].first })
			assert.equal(6, #store:series "ee".bases)
		end)
	end

	it("displaces none if it is an extra one, but one in each interval counts for backup.keep", function()
		local function take(revision, seconds, extra)
			now, status.follower.header.revision = now + seconds, revision
			assert(quietly("take", { to = to, every = 100, window = 86400, keep = 2 }, via, f.cluster, { extra = extra }))
			return (table.concat(names(), " "):gsub("ff ", ""))
		end
		take("1", 0)
		take("2", 100)
		assert.equal("1 2 3", take("3", 40, true))
		assert.equal("1 2 4", take("4", 59, true))
		assert.equal("2 5", take("5", 1, true))
	end)

	it("displaces one from a full store if it is an extra one, but only once it counts for backup.keep", function()
		local settings = { to = to, every = 100, window = 86400, keep = 2 }
		for revision = 1, 2 do
			now, status.follower.header.revision = now + 100, tostring(revision)
			assert(quietly("take", settings, via, f.cluster))
		end
		to.put = function() return nil, "No space left on device", "io" end
		for _, left in ipairs { { "ff 1", "ff 2" }, { "ff 2" }, { "ff 2" } } do
			now = now + 50
			quietly("take", settings, via, f.cluster, { extra = true })
			assert.same(left, names())
		end
	end)

	it("never prunes a backup in a newer format", function()
		play "8"
		to.files[stored.name "ff 3 1" .. ".db"], to.files[stored.name "ff 3 1" .. ".json"] = "", '{"format":2}'
		assert.equal("3 9", play "9")
	end)

	it("is not displaced by one whose clock was ahead", function()
		play "8"
		now = now - 86400
		assert.equal("10", play "9 10")
	end)

	it("fails if a custom store ignores the filter's error", function()
		local name, message = quietly("take", { to = to, every = 3600, window = 86400, keep = 1, encrypt = { "false" } }, via, f.cluster)
		assert.same({ nil, {} }, { name, to.files })
		assert.matches("backup.encrypt: false exited with status 1", message)
	end)

	it("stays complete if its metadata cannot be removed", function()
		for name, text in pairs(stored.place { "ff 3 1", "ff 4 2" }.files) do to.files[name] = text end
		local tried = {}
		to.remove = function(name)
			tried[#tried + 1] = name
			return nil, "denied"
		end
		local said = scratch.logged(backup.take, { to = to, every = 3600, window = 86400, keep = 1 }, via, f.cluster)
		assert.same({ stored.name "ff 3 1" .. ".json" }, tried)
		assert.matches("^info: saved backup ff%-%g+ to /backups %(52 B%)$", said[1])
		assert.matches("^warn: cannot delete expired backups from /backups %(retried after each backup%): denied", said[2])
	end)

	it("is listed by its time, and by its revision where two are of one second", function()
		local there = stored.place { "ff 9 1", "ff 10 1", "ff 8 2", "ff 7 2" }
		to.files = there.files
		to.list = function()
			local files = there.list()
			table.sort(files, function(a, b) return a > b end)
			return files
		end
		assert.same({ "ff 9", "ff 10", "ff 7", "ff 8" }, names())
	end)

	it("is none that only looks like one", function()
		local name = stored.name "ff 9 1"
		for _, file in ipairs { name, name .. ".txt", "x.db", name:gsub("ff%-0", "ff-") .. ".db", name:gsub("0101T", "1301T") .. ".db" } do to.files[file] = "" end
		assert.same({}, names())
		to.files[name .. ".db"] = crypto.hex "x"
		assert.same({ "ff 9 cut" }, names())
	end)
end)
