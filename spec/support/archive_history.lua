-- A seeded random history of a cluster with continuous backup. It fills a store in memory as the supervisor would, and
-- remembers the true time of every write.
-- SPDX-License-Identifier: MIT
local ancestry = require "history.timelines.ancestry"
local archive = require "history.points.archive"
local archive_store = require "spec.support.archive_store"
local backups = require "history.backups"
local catalog = require "history.catalog"
local chunk = require "backup.archive.chunk"
local json = require "core.json"
local timeline_records = require "history.timelines.timeline_records"
local upkeep = require "backup.archive.upkeep"

local archive_history = {}
archive_history.__index = archive_history

local DAY, TICKS = 86400, 3 -- ticks per backup.every
local KEEPS = { 1, 2, 5, 48, { hourly = 24, daily = 7 }, { hourly = 2 }, { daily = 1 }, { weekly = 2 } }

local function pick(list) return list[math.random(#list)] end

---@param on_snapshot fun(self: table)  prunes
function archive_history.new(seed, on_snapshot)
	math.randomseed(seed)
	local store, every = archive_store.new(), pick { 60, 600, 3600 }
	local self = setmetatable({
		store = store, on_snapshot = on_snapshot, cache = {}, taken = {}, writes = {}, events = {}, clusters = 0,
		settings = { to = store, every = every, window = every * pick { 0.5, 2, 5, 12 }, keep = pick(KEEPS), continuous = 10 },
		time = archive_store.START, uptime = 0, skew = 0, wrong_clocks = 0, interruptions = 0, stops = 0,
		backlog = {}, uploaded = {},
	}, archive_history)
	self:begin_cluster(1)
	return self
end

function archive_history:history(now)
	local list = assert(catalog.read(self.store, { cache = self.cache }))
	local history = timeline_records.build(list.stored, list.records, now or self.time)
	history.files = list.files
	return history
end

function archive_history:pass(seconds)
	self.time, self.uptime = self.time + seconds, self.uptime + seconds
end

function archive_history:stop(seconds)
	self.time, self.stops, self.interruptions = self.time + seconds, self.stops + 1, self.interruptions + 1
end

function archive_history:begin_cluster(revision, record)
	self.clusters = self.clusters + 1
	self.cluster = { id = ("c%d"):format(self.clusters), index = 5, revision = revision, sequence = 0, series = 0, record = record }
	if record then record.cluster_id = self.cluster.id end
	self:begin_series()
end

function archive_history:begin_series()
	local cluster = self.cluster
	cluster.series, cluster.stored, self.backlog = cluster.series + 1, cluster.index, {}
	self.marked = { time = self.time + self.skew, revision = cluster.revision }
	self:snapshot(self.skew)
end

function archive_history:snapshot(skew)
	local cluster = self.cluster
	cluster.sequence, self.snapshot_at = cluster.sequence + 1, skew == self.skew and self.uptime or self.snapshot_at
	local meta = {
		cluster_id = cluster.id, revision = cluster.revision, taken = self.time + skew, size = 1, life = "1",
		sha256 = ("%064x"):format(self.time), sequence = cluster.sequence, timeline = cluster.record,
		archive = { series = cluster.series, version = "3.6", index = cluster.index, index_limit = cluster.index },
	}
	local name = backups.name(meta)
	self.store.files[name .. ".db"], self.store.files[name .. ".json"] = "x", json.encode(meta)
	self.taken[name], self.newest, self.pruner_skew = { time = self.time, uptime = self.uptime }, name, skew
	self:pass(2)
	self:on_snapshot()
end

-- A write, its mark, and sometimes an entry that is not archived.
function archive_history:write()
	local cluster = self.cluster
	cluster.index, cluster.revision = cluster.index + 2, cluster.revision + 1
	local write = { cluster_id = cluster.id, series = cluster.series, index = cluster.index - 1, revision = cluster.revision,
		time = self.time, uptime = self.uptime, skew = self.skew, late = self.unmarked, resumed = self.resumed }
	cluster.index, self.resumed = cluster.index + math.random(0, 1), nil
	table.insert(self.writes, write)
	table.insert(self.backlog, write)
end

-- Writes that had no coordinator get one mark, with the time at which they were read.
function archive_history:upload()
	local cluster, marks, last = self.cluster, {}, self.backlog[#self.backlog]
	if not last then return end
	for i, write in ipairs(self.backlog) do
		local time, since = (write.late and self.time or write.time) + write.skew, self.marked.time
		if not write.late then self.marked = { time = time, revision = write.revision } end
		if not write.late or write == last then
			local unsure = (write.late or write.resumed or self.backlog[i - 1] and self.backlog[i - 1].late) and time > since + 3
			write.unwatched_since = unsure and since or nil
			table.insert(marks, { index = write.index + 1, time = time * 1000, revision = not write.late and write.revision or nil,
				since = unsure and since * 1000 or nil })
		end
		write.archived = true
	end
	local file = { cluster_id = cluster.id, series = cluster.series, first = cluster.stored + 1, last = last.index + 1,
		revision = self.marked.revision, at = self.marked.time, kind = "wal" }
	self.store.files[archive.name(file)] = assert(chunk.encode({}, { cluster_id = cluster.id, series = cluster.series,
		version = "3.6", first = file.first, last = file.last, digest = "0", term = 2, marks = marks }, {}))
	cluster.stored, self.backlog, self.uploaded[cluster.id .. file.last] = file.last, {}, last.uptime
end

function archive_history:tick(options)
	local step = self.settings.every // TICKS // 2
	for _ = 1, 2 do
		if not options.idle and math.random(4) > 1 then self:write() end
		self:pass(step)
	end
	if options.offline then return end
	if self.uptime - self.snapshot_at >= self.settings.every then self:snapshot(self.skew) end
	self:upload()
end

function archive_history:run(ticks, options)
	for _ = 1, ticks do self:tick(options or {}) end
end

function archive_history:succeed(kind, source)
	local old, replaces = self.cluster, {}
	for id, point in pairs(old.record and old.record.replaces or {}) do replaces[id] = point end
	replaces[old.id] = { revision = old.revision, life = "1", sequence = old.sequence }
	local first = old.revision + ancestry.STEP
	self:begin_cluster(first, { kind = kind, parent = old.id, source = source, first_revision = first, replaces = replaces,
		began = self.time + self.skew })
end

local EVENTS = {}

function EVENTS.work(self) self:run(math.random(4 * TICKS)) end
function EVENTS.idle(self) self:run(math.random(3 * TICKS), { idle = true }) end
function EVENTS.manual_backup(self) self:snapshot(self.skew) end

function EVENTS.pack(self)
	local size, series = upkeep.PACK, archive.current(self:history(), self.cluster.id)
	upkeep.PACK = 3
	local _ <close> = setmetatable({}, { __close = function() upkeep.PACK = size end })
	assert(upkeep.pack(self.store, series))
	if math.random(3) > 1 then assert(upkeep.delete_packed(self.store, archive.current(self:history(), self.cluster.id), {})) end
end

function EVENTS.stop(self)
	self:stop(pick { self.settings.every, math.ceil(3 * self.settings.window), 3 * DAY })
	self:snapshot(self.skew)
end

-- The coordinator catches up, or its successor does so without marks, or the WAL has moved on.
function EVENTS.outage(self)
	local outcome = pick { "marked", "late", "gap" }
	self.unmarked, self.interruptions = outcome == "late" or nil, self.interruptions + 1
	self:run(math.random(2 * TICKS), { offline = true })
	self.unmarked = nil
	if outcome == "gap" then return self:begin_series() end
	self:upload()
	self.resumed = outcome == "late"
	self:write()
	self:pass(1)
	self:upload()
end

function EVENTS.rollback(self)
	self:stop(pick { 60, 3 * DAY })
	self:succeed("restore", self.newest)
end

function EVENTS.recovery(self)
	self:run(1, { offline = true })
	self.interruptions = self.interruptions + 1
	self:succeed("recovery", "a")
end

function EVENTS.backup_with_wrong_clock(self)
	self.wrong_clocks = self.wrong_clocks + 1
	self:snapshot(pick { 2 * DAY, -2 * DAY, -3 * self.settings.every, 3 * self.settings.every })
end

function EVENTS.boot_with_wrong_clock(self)
	self.skew, self.resumed, self.wrong_clocks = pick { 2 * DAY, 400 * DAY, -400 * DAY }, true, self.wrong_clocks + 1
	self:snapshot(self.skew)
	self:run(math.random(2 * TICKS))
	self.skew, self.resumed = 0, true
	self:snapshot(0)
end

---The clock leaps forward, often while nobody writes, and is set right later. Packs may end at any chunk. A step back
---that is shorter than the pause between two chunks leaves no trace, so a chunk precedes and follows this one.
function archive_history:leap()
	local function work()
		for _ = 1, math.random(3) do
			self:run(math.random(2 * TICKS))
			if math.random(2) == 1 then EVENTS.pack(self) end
		end
	end
	local function write_chunk()
		self:write()
		self:pass(5)
		self:upload()
	end
	work()
	self:run(pick { 0, 1, 3 * TICKS }, { idle = true })
	self.skew, self.wrong_clocks = self.settings.every * pick { 1, 2, 5, 20 }, self.wrong_clocks + 1
	work()
	write_chunk()
	self.skew = 0
	self:run(math.random(0, 1), { idle = true })
	write_chunk()
	work()
	self:pass(pick { 0, 3 * DAY })
end

local COMMON = { "work", "work", "work", "work", "idle", "manual_backup", "manual_backup", "pack", "pack", "stop", "outage",
	"outage", "rollback", "recovery" }

---Plays random events. Half of all histories have no wrong clock.
function archive_history:play(count)
	local names = { table.unpack(COMMON) }
	if math.random(2) == 1 then names[#names + 1], names[#names + 2] = "backup_with_wrong_clock", "boot_with_wrong_clock" end
	for _ = 1, count do
		table.insert(self.events, pick(names))
		EVENTS[self.events[#self.events]](self)
	end
end

return archive_history
