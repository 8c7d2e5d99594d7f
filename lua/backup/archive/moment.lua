-- Turns a time into a Raft index, by the marks in the WAL archive.
--
-- Invariant: no write whose mark is later than the time is restored, unless that mark is disproved. If the
-- result may differ from the cluster's state at that time by more than a few seconds, it comes with a warning.
-- SPDX-License-Identifier: MIT
local clock = require "history.points.clock"
local points = require "history.points.points"
local ranges = require "history.points.ranges"
local reader = require "backup.archive.reader"

local moment = {}

local CHOOSE = "use `etcd-bootstrap backup --changes` and --to-index"

---@class MarksAround
---@field index integer?  of the last mark at or before the time
---@field before ArchiveMark?  that mark, if it was read
---@field after ArchiveMark?  the next one whose time fits
---@field times number[]?  of the marks that were read, up to that one
---@field skipped boolean?  those between them have wrong times
---@field uncertain number?  see clock.fit
---@field steps ClockStep[]  among the marks that were read

-- Returns the last file that is dated at or before a time. A chunk that was read late has the date of the one before
-- it, and later writes. A pack's span can look like a leap of the clock, so only its marks may disprove its date.
local function first_to_read(dates, time)
	local found
	for _, file in ipairs(dates.files) do
		local date = dates.times[file]
		if not date and file.kind == "pack" and file.at > time then break end
		if date and date <= time and date ~= dates.times[found] then found = file end
	end
	return found
end

---@return MarksAround
local function surround(marks, time, floor, now)
	local times, around = {}, {}
	for i, mark in ipairs(marks) do times[i] = mark.time / 1000 end
	local fitted, uncertain = clock.fit(times, floor, now)
	for i, mark in ipairs(marks) do
		if fitted[i] and fitted[i] > time then
			around.after, around.times = mark, table.move(times, 1, i, 1, {})
			break
		end
		around.skipped = not fitted[i]
		if fitted[i] then around.index, around.before = mark.index, mark end
	end
	around.uncertain, around.steps = uncertain, clock.steps_back(times, 1)
	return around
end

-- Reads to the end of a file that is dated after the time, since only later marks can disprove one. A file's
-- date is rounded up.
---@return MarksAround, string? failure
local function read_marks(store, range, time, start)
	local dates, chunks, marks = range.dates, reader.new({ to = store }, range.series, start), {}
	local last, failure = time <= range.to.time and range.to.index or range.series.tip.last, nil
	for _, file in ipairs(range.files) do
		if file.last > start and (dates.times[file] or 0) - 1 >= time then last = math.min(last, file.last) end
	end
	while chunks.index < last and not failure do
		local index = chunks.index
		local header
		header, failure = chunks:next_header()
		for _, mark in ipairs(header and header.marks or {}) do marks[#marks + 1] = mark.index > index and mark or nil end
	end
	local around = surround(marks, time, ranges.time_at(dates, start) - 1, dates.now)
	return around, not around.after and failure or nil
end

local function dated_before(bases, time)
	for _, base in ipairs(bases) do
		if base.at + 1 <= time then return base end
	end
end

-- A damaged file does not matter if a snapshot lies between it and the time.
---@return MarksAround, Stored[] bases, string? failure
local function find_marks(store, point)
	local range, time = point.range, point.target.time
	local file, first = first_to_read(range.dates, time), range.files[1] and range.files[1].first - 1 or 0
	local start = math.min(math.max(first, file and file.first - 1 or 0), range.to.index)
	local around, failure = read_marks(store, range, time, start)
	around.index = around.index or file and file.first > start and start or nil
	local base = failure and dated_before(point.bases, time)
	if not base or base.meta.archive.index <= (around.index or start) then return around, point.bases, failure end
	around, failure = read_marks(store, range, time, base.meta.archive.index)
	return around, { base }, failure
end

-- Returns the snapshots that certainly end at or before the mark. If there is none, only its date speaks for one.
---@return Stored[], boolean? by_date
local function usable_bases(bases, around, time)
	local proven, dated = {}, {}
	for _, base in ipairs(bases) do
		local position = base.meta.archive
		local precedes = position.index < (around.after or { index = math.huge }).index and base.at + 1 <= time
		proven[#proven + 1] = position.index_limit <= (around.index or -1) and base or nil
		dated[#dated + 1] = precedes and base or nil
	end
	if proven[1] then return proven end
	return { dated[#dated] }, true
end

-- Returns a snapshot that is on one side of the time by its date, and on the other by the marks.
local function contradicting_base(range, around, time)
	for _, base in ipairs(range.bases) do
		local position, date = base.meta.archive, base.at + 1
		local early = around.after and position.index >= around.after.index and date < time - clock.TOLERANCE
		local late = position.index_limit < (around.index or 0) and date > time + clock.TOLERANCE
		if early or late and not clock.is_future(date, range.dates.now) then return base end
	end
end

-- Returns a later step back of a clock that may have been ahead at the first mark that is left out.
local function later_step(steps, around, time)
	for _, step in ipairs(around.after and steps or {}) do
		if step.to > time and clock.may_be_ahead(step, around.times) then return step end
	end
end

local function warning(point, around, time)
	local range, after = point.range, around.after
	local uncertain = math.min(range.uncertain or math.huge, around.uncertain or math.huge)
	if uncertain <= time then
		return ("a clock went back to %s while the WAL archive was written, so the result may be from before or after %s; "
			.. "to be sure, %s"):format(points.time(uncertain), points.time(time), CHOOSE)
	end
	if around.skipped then
		return ("the writes after index %d were archived by a node with a wrong clock, so all of them are left out; to "
			.. "choose among them, %s"):format(point.target.index, CHOOSE)
	end
	local step = later_step(range.steps, around, time) or later_step(around.steps, around, time)
	if step then
		return ("a clock went back to %s while the WAL archive was written, and may have been ahead until then, so writes "
			.. "from before %s may be left out; to be sure, %s"):format(points.time(step.to), points.time(time), CHOOSE)
	end
	local base = point.by_date and range.misdated and point.backup or contradicting_base(range, around, time)
	if point.late_until then
		return ("the writes between %s and %s were archived late and have no exact time, so all of them are left out; to "
			.. "choose among them, %s"):format(points.time(after.since / 1000), points.time(after.time / 1000), CHOOSE)
	end
	return base and ("the marks in the WAL archive do not confirm the date of backup %s, so a clock may have been wrong; "
		.. "to be sure of the result, %s"):format(base.name, CHOOSE) or nil
end

---(waits) Returns the same point with an index as its target, and perhaps a warning. Or nil and why not.
---@param store BackupStore
---@param point RestorePoint  of points.find, with a time as its target
---@param spell SpellRestore?
---@return RestorePoint?, string?, Code? code  as of points.find
function moment.resolve(store, point, spell)
	local time, range = assert(point.target.time), assert(point.range)
	local around, candidates, failure = find_marks(store, point)
	local bases, by_date = usable_bases(candidates, around, time)
	local base, last = bases[1], around.before
	local code
	-- Earlier releases named a chunk that was read late after the time of its upload.
	if not failure and not around.after and last and last.since and not last.revision then
		code = "unarchived"
		failure = ("the WAL archive in %s does not reach %s: its newest entries were archived late, and it may lack any "
			.. "write after %s"):format(store.what, points.time(time), points.time(last.since / 1000))
	end
	if not base then
		return nil, failure or ("%s is earlier than the WAL archive in %s: backup %s has later writes. %s")
			:format(points.time(time), store.what, range.from.backup, points.first(range, spell)), code
	end
	local index = math.max(around.index or 0, base.meta.archive.index)
	if failure then
		local position = index > base.meta.archive.index and { index = index } or nil
		return nil, ("%s. %s"):format(failure, points.fallback(base, position, spell)), code
	end
	local resolved = { backup = base, series = point.series, bases = bases, target = { index = index }, range = range,
		time = time, by_date = by_date }
	local after = around.after
	resolved.late_until = after and after.since and after.since < time * 1000 and after.time / 1000 or nil
	return resolved, warning(resolved, around, time)
end

---(waits) Returns the last time of a range. If its last chunk may be one that an earlier release named after its
---upload, the marks decide.
---@param store BackupStore
---@param range ArchiveRange
---@return integer
function moment.end_of(store, range)
	local last, previous = range.files[#range.files], range.files[#range.files - 1] or range.bases[1]
	local header = last.revision <= previous.revision and reader.verify(store, last)
	local mark = header and header.marks[#header.marks]
	if not mark or mark.revision or not mark.since then return range.to.time end
	return math.max(range.from.time, math.min(range.to.time, mark.since // 1000))
end

return moment
