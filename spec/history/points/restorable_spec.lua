-- Invariant: every point in `backup.window` can be restored, every listed point is true, and the store stays bounded.
-- SEED=N repeats one history, and SEEDS=N runs more.
-- SPDX-License-Identifier: MIT
local archive = require "history.points.archive"
local archive_history = require "spec.support.archive_history"
local moment = require "backup.archive.moment"
local points = require "history.points.points"
local ranges = require "history.points.ranges"
local retention = require "backup.retention"
local tables = require "util.tables"

local SEED, SEEDS = tonumber(os.getenv "SEED"), tonumber(os.getenv "SEEDS") or 20
local EVENTS, SAMPLES = 30, 4

local function prune(world)
	local history = world:history(world.time + world.pruner_skew)
	local plan, files = retention.plan(history, tables.find(history.backups, "name", world.newest), world.settings), world.store.files
	for _, backup in ipairs(plan.backups) do files[backup.name .. ".db"], files[backup.name .. ".json"] = nil, nil end
	for _, file in ipairs(plan.files) do files[file.name] = nil end
end

-- Returns the point, and the warning or refusal.
local function choose(world, history, backup, target)
	local point, message = points.find(world.store, history, backup, target)
	if point and target.time then return moment.resolve(world.store, point) end
	return point, message
end

local function require_that(condition, form, ...)
	if not condition then error(form:format(...), 0) end
end

-- Returns the last index that a replay would apply, and the warning. The store must have every entry up to there.
local function restore(world, history, backup, target)
	local kind, value = next(target)
	local point, message = choose(world, history, backup, target)
	require_that(point, "%s %d is refused: %s", kind, value, message)
	local base, index = point.bases[1], point.target.index
	for _, write in ipairs(not index and world.writes or {}) do
		if write.revision == value then index = write.index end
	end
	local start = base.meta.archive.index
	local chain = archive.chain(point.series.files, start)
	require_that((index or 0) <= (chain[#chain] and chain[#chain].last or start), "%s %d needs a deleted file", kind, value)
	return math.max(index or 0, start), message, point
end

local function has_slow_marks(world, series)
	for _, write in ipairs(world.writes) do
		if write.cluster_id == series.cluster_id and write.series == series.number and write.skew < 0 then return true end
	end
end

local function check_time(world, history, backup, time)
	local index, warning, point = restore(world, history, backup, { time = time })
	local unsure = world.wrong_clocks > 0
	for _, write in ipairs(world.writes) do
		if write.cluster_id == point.series.cluster_id then
			local restored = write.index <= index
			require_that(not restored or write.time <= time or warning and has_slow_marks(world, point.series),
				"time %d has the later write %d of %d", time, write.index, write.time)
			require_that(restored or write.time > time - 3 or warning, "time %d silently lacks the write %d of %d", time,
				write.index, write.time)
			-- A new coordinator cannot tell that nobody wrote during the outage before it.
			unsure = unsure or write.late or write.unwatched_since and write.unwatched_since < time and time < write.time
		end
	end
	require_that(unsure or not warning, "time %d has a needless warning: %s", time, warning)
end

-- Beyond the first, each stop or wrong clock counts as one interval at most.
local function check_promised(world, history)
	local settings, newest, promised = world.settings, tables.find(history.backups, "name", world.newest), {}
	local uptime = settings.window - math.max(0, world.stops + world.wrong_clocks - 1) * settings.every
	local time = settings.window - math.max(0, world.wrong_clocks - 1) * settings.every
	for _, write in ipairs(world.writes) do
		local recent = write.uptime >= world.uptime - uptime or write.time >= world.time - time
		promised[#promised + 1] = write.archived and recent and write or nil
	end
	for i = 1, promised[1] and SAMPLES or 0 do
		local write = promised[i == 1 and 1 or math.random(#promised)]
		if not write.late then restore(world, history, newest, { revision = write.revision }) end
		if not write.late and world.wrong_clocks == 0 then check_time(world, history, newest, write.time) end
	end
end

local function check_listed(world, history)
	for _, range in ipairs(ranges.list(history)) do
		local from, to, own = range.from, range.to, history.clusters[range.cluster_id].backups
		local first, last, backup = from.time, to.time, own[#own]
		for _, kind in ipairs { "index", "revision" } do
			restore(world, history, backup, { [kind] = math.random(2) == 1 and from[kind] or to[kind] })
		end
		require_that(last <= world.time + 300 or range.undated, "the listed time %d is in the future", last)
		-- If nothing contradicts a coordinator's clock, its times are all that is known.
		for _, write in ipairs(world.writes) do
			if write.cluster_id == range.cluster_id and write.skew ~= 0 then first = math.max(first, world.taken[from.backup].time + 1) end
		end
		for _, time in ipairs(first <= last and not range.undated and { first, last, math.random(first, last) } or {}) do
			check_time(world, history, backup, time)
		end
	end
end

local function check_bounded(world, history)
	local settings, own = world.settings, history.clusters[world.cluster.id].backups
	local kept, irregular = settings.keep, world.interruptions + 2 * world.wrong_clocks
	if type(kept) == "table" then kept = (kept.hourly or 0) + (kept.daily or 0) + (kept.weekly or 0) end
	require_that(#own <= kept + 10 + 2 * irregular, "%d snapshots are left", #own)
	local limit = (1.25 * settings.window + 4 * settings.every) * (1 + world.wrong_clocks) + 3 * settings.every * world.interruptions
	for _, series in ipairs(archive.series(history, world.cluster.id)) do
		local spare = 0 -- the file before the oldest snapshot that is needed, and the one at which the archiver resumes
		for _, file in ipairs(archive.cover(series.files)) do
			if world.uploaded[file.cluster_id .. file.last] < world.uptime - limit then spare = spare + 1 end
		end
		require_that(spare <= 2, "%d files of series %d have expired", spare, series.number)
	end
end

local function after_snapshot(world)
	prune(world)
	local history = world:history()
	check_promised(world, history)
	check_listed(world, history)
	check_bounded(world, history)
end

describe("in a random history", function()
	it("every promised point is restorable, every listed point is true, and the store stays bounded", function()
		local failures = {}
		for seed = SEED or 1, SEED or SEEDS do
			local world = archive_history.new(seed, after_snapshot)
			local ok, message = pcall(world.play, world, EVENTS)
			failures[#failures + 1] = not ok and ("SEED=%d: %s (after %s)"):format(seed, message, table.concat(world.events, " ")) or nil
		end
		assert(not failures[1], ("%d histories failed:\n%s"):format(#failures, table.concat(failures, "\n")))
	end)

	for when, case in pairs { ["at the start of"] = { 0, 86400 }, ["early in"] = { 3, 86400 }, ["late in"] = { 30, 1200 } } do
		local rounds, skew = table.unpack(case)
		it(("a restore from a replaced cluster warns if its clock went back %s the successor"):format(when), function()
			local world = archive_history.new(1, function() end)
			world:run(3)
			world.skew, world.wrong_clocks = skew, 1
			world:run(3)
			local name, ended = world.newest, world.time
			if rounds == 0 then world.skew = 0 end
			world:succeed("restore", name)
			world:run(rounds)
			world.skew = 0
			world:run(3)
			world:pass(3 * 86400)
			local history = world:history()
			for _, write in ipairs(world.writes) do
				if write.time > ended + skew / 2 then break end -- near or beyond the end of the old cluster's archive
				check_time(world, history, tables.find(history.backups, "name", name), write.time + 3)
			end
		end)
	end

	it("a restore to a time never ends early without a warning after the clock has leapt forward and back", function()
		local failures = {}
		for seed = SEED or 1, SEED or SEEDS do
			local world = archive_history.new(seed, function() end)
			world:leap()
			local history = world:history()
			local backup = tables.find(history.backups, "name", world.newest)
			local ok, message = pcall(function()
				for i = 1, #world.writes - 1 do check_time(world, history, backup, world.writes[i].time + 3) end
			end)
			failures[#failures + 1] = not ok and ("SEED=%d: %s"):format(seed, message) or nil
		end
		assert(not failures[1], ("%d histories failed:\n%s"):format(#failures, table.concat(failures, "\n")))
	end)
end)
