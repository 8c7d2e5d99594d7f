-- Maps a store's listing to the ranges of points that can be restored. Pure. Listing, restoring, retention and the
-- advice in refusals all build on this.
--
-- Invariant: the store has a good snapshot and every later entry for each point of a range, and a range claims no time
-- that the order of its entries contradicts.
-- SPDX-License-Identifier: MIT
local archive = require "history.points.archive"
local clock = require "history.points.clock"

local ranges = {}

---@class RangeEnd
---@field index integer
---@field revision integer
---@field time integer  Unix time
---@field backup string?  the snapshot with which a range begins

---@class ArchiveRange  A snapshot, and the entries that continue it without a hole.
---@field cluster_id string
---@field timeline string
---@field series Series
---@field bases Stored[]  the snapshots in it, oldest first
---@field files ArchiveFile[]  the fewest that hold its entries; none if it is only a snapshot
---@field from RangeEnd
---@field to RangeEnd
---@field dates SeriesDates
---@field misdated boolean?  the marks do not confirm the date of its first snapshot
---@field undated boolean?  none of its times fits, so they are only what the files claim
---@field uncertain number?  see clock.fit
---@field steps ClockStep[]  in its timeline and the ancestors

---@class SeriesDates
---@field series Series
---@field files ArchiveFile[]  the fewest that hold all its entries, in order
---@field times table<ArchiveFile, integer>  of those whose time fits
---@field floor number  the time of what precedes the series
---@field now number

---Returns the snapshots of a series, grouped by the unbroken runs of entries that continue them.
---@param series Series
---@return {bases: Stored[], files: ArchiveFile[]}[]
function ranges.runs(series)
	local runs = {}
	for _, base in ipairs(series.bases) do
		local run, index = runs[#runs], base.meta.archive.index
		if run and run.files[1] and run.files[1].first <= index + 1 and index <= run.files[#run.files].last then
			table.insert(run.bases, base)
		else
			table.insert(runs, { bases = { base }, files = (archive.chain(series.files, index)) })
		end
	end
	return runs
end

---Returns the last backup of each ancestor timeline of `backup`, oldest first, followed by `backup`. An ancestor that
---was lost before its first backup is skipped.
---@param history History
---@param backup Stored
---@return Stored[]
function ranges.lineage(history, backup)
	local list, seen = { backup }, { [backup.cluster_id] = true }
	local record = history.clusters[backup.cluster_id].record
	while record and history.clusters[record.parent] and not seen[record.parent] do
		local parent, timeline, last = history.clusters[record.parent], nil, nil
		for _, other in ipairs(parent.backups) do
			if other.name == record.source then timeline = other.timeline end
			if other.timeline == (timeline or other.timeline) then last = other end
		end
		if last then table.insert(list, 1, last) end
		seen[parent.id], record = true, parent.record
	end
	return list
end

---Returns the latest time that fits among the files of a series up to an index.
---@param dates SeriesDates
---@param index number
---@return number
function ranges.time_at(dates, index)
	local time = dates.floor
	for _, file in ipairs(dates.files) do
		if file.last <= index then time = dates.times[file] or time end
	end
	return time
end

-- A series may go on for a while after the next one has begun, and a cluster after it was replaced.
local function floor_of(history, series, previous)
	if not previous then return 0 end
	local base, index = series.bases[1], 0
	local replaced = history.clusters[series.cluster_id].replaces[previous.series.cluster_id]
	for _, file in ipairs(previous.files) do
		local precedes = replaced and file.revision <= replaced.revision
			or not replaced and file.last <= base.meta.archive.index and file.revision <= base.revision
		if precedes then index = file.last end
	end
	return ranges.time_at(previous, index)
end

-- A chunk without an exact mark repeats an earlier revision and time, so it says nothing about the clock.
local function date_series(series, floor, now)
	local dates = { series = series, files = archive.cover(series.files), times = {}, floor = floor, now = now }
	local dated, times, revision = {}, {}, series.bases[1].revision
	for _, file in ipairs(dates.files) do
		if file.revision > revision or file.at >= (times[#times] or floor) then
			dated[#dated + 1], times[#times + 1] = file, file.at
		end
		revision = math.max(revision, file.revision)
	end
	local fitted, uncertain = clock.fit(times, floor, now)
	for i, file in ipairs(dated) do dates.times[file] = fitted[i] or nil end
	return dates, uncertain, times
end

-- Appends the times of a series to those of the earlier ones, in which a leap may have begun, and its steps to theirs.
local function add_steps(steps, earlier, dates, times)
	table.insert(earlier, dates.floor > 0 and dates.floor or math.min(dates.series.bases[1].at, times[1] or math.huge))
	local first = #earlier
	table.move(times, 1, #times, first + 1, earlier)
	for _, step in ipairs(clock.steps_back(earlier, first)) do table.insert(steps, step) end
end

-- Only a file with a higher revision is known to have a mark after the snapshot.
local function time_after(range, base)
	for _, file in ipairs(range.files) do
		local time = range.dates.times[file]
		if time and file.last >= base.meta.archive.index_limit and file.revision > base.revision then return time end
	end
end

-- A snapshot's date is rounded down, and it begins just after that. The date must lie between the files around it,
-- so it cannot be checked if the file before it has expired.
local function date_start(range)
	local dates, base = range.dates, range.bases[1]
	local index, date, oldest = base.meta.archive.index, base.at + 1, dates.files[1]
	local before, after = ranges.time_at(dates, index), time_after(range, base)
	range.misdated = oldest and oldest.first <= index and index < oldest.last or clock.is_future(date, dates.now)
		or date < before - clock.TOLERANCE or after and date > after + clock.TOLERANCE or nil
	if range.misdated then return after end
	return math.max(date, before)
end

local function add_times(range)
	local first, last = date_start(range), nil
	for _, file in ipairs(range.files) do last = range.dates.times[file] or last end
	range.undated = not (first and last) or nil
	if range.undated then first, last = range.bases[1].at + 1, (range.files[#range.files] or range.bases[1]).at end
	range.from.time, range.to.time = first, math.max(first, last)
end

-- A snapshot may hold more than its name says, so a range begins where it certainly ends.
local function complete(range, dates, timeline)
	local base, last, series = range.bases[1], range.files[#range.files], dates.series
	local position = base.meta.archive
	local file = position.index_limit > position.index and archive.first_after(range.files, position.index_limit - 1)
	range.cluster_id, range.timeline, range.series, range.dates = series.cluster_id, timeline, series, dates
	range.to = { index = last and last.last or position.index,
		revision = math.max(last and last.revision or 0, range.bases[#range.bases].revision) }
	range.from = { backup = base.name, index = math.min(position.index_limit, range.to.index),
		revision = math.min(position.revision_limit or (file or base).revision, range.to.revision) }
	add_times(range)
	return range
end

---Returns the ranges of a backup's timeline and of its ancestors, oldest first.
---@param history History
---@param backup Stored
---@param now number?  the default is that of the history
---@return ArchiveRange[]
function ranges.of(history, backup, now)
	local list, dates, uncertain, steps, earlier = {}, nil, math.huge, {}, {}
	for _, last in ipairs(ranges.lineage(history, backup)) do
		local timeline = archive.timeline(history, last)
		for _, series in ipairs(archive.series(history, last.cluster_id)) do
			if series.timeline == timeline and series.bases[1] then
				local since, times
				dates, since, times = date_series(series, floor_of(history, series, dates), now or history.now)
				uncertain = math.min(uncertain, since or uncertain)
				add_steps(steps, earlier, dates, times)
				for _, run in ipairs(ranges.runs(series)) do table.insert(list, complete(run, dates, timeline)) end
			end
		end
	end
	for _, range in ipairs(list) do range.uncertain, range.steps = uncertain < math.huge and uncertain or nil, steps end
	return list
end

---Returns the ranges of every timeline that are more than a snapshot, oldest first.
---@param history History
---@return ArchiveRange[]
function ranges.list(history)
	local list, listed = {}, {}
	for _, backup in ipairs(history.backups) do
		local wanted = backup.meta and backup.meta.archive and not listed[backup.timeline]
		for _, range in ipairs(wanted and ranges.of(history, backup) or {}) do
			list[#list + 1] = range.timeline == backup.timeline and range.files[1] and range or nil
			listed[backup.timeline] = true
		end
	end
	return list
end

return ranges
