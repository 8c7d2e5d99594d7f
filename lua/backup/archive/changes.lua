-- The output of `backup --changes`: the requests in the WAL archive, without their values.
-- SPDX-License-Identifier: MIT
local archive = require "history.points.archive"
local archiver = require "backup.archive.archiver"
local clock = require "history.points.clock"
local crypto = require "core.crypto"
local json = require "core.json"
local points = require "history.points.points"
local raft_requests = require "etcd.raft_requests"
local ranges = require "history.points.ranges"
local reader = require "backup.archive.reader"
local tables = require "util.tables"

local changes = {}

local ROW = "%-20s  %10s  %-12s  %-14s  %s"

changes.HEADING = ROW:format("TIME", "INDEX", "USER", "OPERATION", "KEY")

---@class ArchivedChange: RequestChange
---@field time number  Unix time by which it was committed
---@field index integer
---@field user string?
---@field cluster_id string  whose Raft log the index refers to
---@field discarded boolean?  a later restore went back to before it
---@field series Series  that it was read from

---@class ChangeListing
---@field settings BackupSettings
---@field filter ChangeFilter
---@field visit fun(change: ArchivedChange)
---@field note fun(text: string)
---@field since number?  the filter's, until it is reached; a later entry counts whatever its clock said
---@field now number
---@field misdated boolean?  the last entry is dated in the future
---@field kept number  the last index that the next timeline is known to have kept
---@field problems string[]
---@field undecoded {first: integer, last: integer, text: string, position: integer}?  the last run of such chunks

---@class ChangeFilter
---@field prefix string?
---@field since number?  Unix time
---@field own_prefix string  keep.prefix
---@field values boolean?  include the values of puts, which are never printed

local function starts(text, prefix)
	return text:sub(1, #prefix) == prefix
end

-- Strings compare by bytes, since the locale is always "C".
local function touches(change, prefix)
	if not change.key or starts(change.key, prefix) then return change.key ~= nil end
	local range_end = change.range_end
	return range_end ~= nil and change.key < prefix and (range_end == "\0" or range_end > prefix)
end

local function is_wanted(change, filter)
	local is_marker = change.key and not change.range_end and starts(change.key, filter.own_prefix .. archiver.MARKER)
	return not is_marker and (not filter.prefix or touches(change, filter.prefix))
end

---@param self ChangeListing
local function visit_batch(self, series, batch)
	local marks, position = batch.header.marks, 1
	for _, entry in ipairs(batch.entries) do
		while marks[position].index < entry.index do position = position + 1 end
		local time = marks[position].time / 1000
		local misdated = clock.is_future(time, self.now)
		if misdated and not self.misdated then
			self.note(("the times from index %d on are in the future, so a clock is wrong"):format(entry.index))
		end
		self.misdated = misdated
		if self.since and time >= self.since and not misdated then self.since = nil end
		local request = (misdated or not self.since) and raft_requests.describe(entry.data, self.filter)
			or { changes = {} }
		for _, change in ipairs(request.changes) do
			---@cast change ArchivedChange
			change.time, change.index, change.user = time, entry.index, request.user
			change.series = series
			change.cluster_id, change.discarded = batch.header.cluster_id, entry.index > self.kept or nil
			if is_wanted(change, self.filter) then self.visit(change) end
		end
	end
end

-- After a change of key, thousands of chunks fail alike.
---@param self ChangeListing
local function add_undecoded(self, header, message)
	local run = self.undecoded
	if not run or run.last + 1 < header.first or run.last >= header.last then
		run = { first = header.first, text = message, position = #self.problems + 1 }
	end
	self.undecoded, run.last = run, header.last
	self.problems[run.position] = ("the entries %d to %d are not listed: %s"):format(run.first, run.last, run.text)
end

-- Returns the index after which a series may have writes of this time or later.
local function index_before(series, since)
	local files, index = archive.cover(series.files), 0
	for i, file in ipairs(files) do
		local undated = archive.repeats_date(file, files[i - 1] or series.bases[1] or {})
			or files[i + 1] and archive.repeats_date(files[i + 1], file)
		if file.at >= since then break end
		index = not undated and file.last or index
	end
	return index
end

-- Returns the last index that was read.
---@param self ChangeListing
local function visit_series(self, series, index)
	local file = archive.first_after(series.files, math.max(index, self.since and index_before(series, self.since) or 0))
	while file do
		local chunks = reader.new(self.settings, series, math.max(index, file.first - 1))
		local batch, message, code, header
		repeat
			batch, message, code, header = chunks:next()
			if batch then visit_batch(self, series, batch) end
			if header then add_undecoded(self, header, message) end
			if header then chunks:skip(header) end
		until not (batch or header) or chunks.index >= series.tip.last
		index = chunks.index
		if batch or header then break end
		table.insert(self.problems, message)
		file = (code == "missing" or code == "parse") and archive.first_after(series.files, index) or nil
		if file and file.first <= index + 1 then index, file = file.last, archive.first_after(series.files, file.last) end
	end
	return index
end

-- Tells what is not listed before a series.
---@param self ChangeListing
local function note_start(self, series, previous)
	local first, base = series.files[1], series.bases[1]
	local began = base and base.meta.archive.index < first.first and math.min(base.at, first.at) or first.at
	if self.since and began < self.since then return end
	if not previous then
		self.note(("the WAL archive of cluster %s begins at index %d; earlier writes are not listed")
			:format(series.cluster_id, first.first))
	elseif first.first > previous.last + 1 then
		self.note(("the entries %d to %d of cluster %s, from after %s, were not archived and are not listed")
			:format(previous.last + 1, first.first - 1, series.cluster_id, points.time(previous.at)))
	end
end

-- Returns the last file of the timeline.
---@param self ChangeListing
local function visit_timeline(self, history, backup)
	local timeline, index, tip = archive.timeline(history, backup), 0, nil
	for _, series in ipairs(archive.series(history, backup.cluster_id)) do
		if series.tip and (series.timeline or timeline) == timeline then
			-- Only a series that began before the last one ended can repeat its entries. Otherwise indexes may start again.
			local base = series.bases[1]
			if base and tip and base.at > tip.at and base.meta.archive.index < tip.last then index = 0 end
			note_start(self, series, tip)
			index, tip = visit_series(self, series, index), series.tip
		end
	end
	return tip
end

-- Returns the last index of an ancestor that a restore is known to have kept.
local function kept_by(history, ancestor, record)
	local target, source = record.target or {}, tables.find(history.backups, "name", record.source)
	if record.parent ~= ancestor.cluster_id or not target.revision then return math.huge end
	return target.index or source and source.meta and source.meta.archive and source.meta.archive.index_limit or math.huge
end

---(waits) Calls `visit` for each change in a backup's timeline and its ancestors, oldest first. Goes on after a file
---that is missing, damaged or encrypted with another key.
---@param settings BackupSettings
---@param history History
---@param backup Stored
---@param filter ChangeFilter
---@param visit fun(change: ArchivedChange)
---@param note fun(text: string)?  is told, in order, where a timeline ends and what was never archived
---@return string[] problems
function changes.each(settings, history, backup, filter, visit, note)
	local self = { settings = settings, filter = filter, visit = visit, note = note or function() end, problems = {},
		since = filter.since, now = history.now }
	local lineage, found = ranges.lineage(history, backup), false
	for i, last in ipairs(lineage) do
		local record = lineage[i + 1] and assert(history.clusters[lineage[i + 1].cluster_id].record)
		self.kept, self.undecoded = record and kept_by(history, last, record) or math.huge, nil
		local tip = visit_timeline(self, history, last)
		found = found or archive.current(history, last.cluster_id) ~= nil
		local ending = tip and ("ends at index %d, %s; later writes are not listed"):format(tip.last, points.time(tip.at))
			or "has no writes"
		if not record then
			if tip then self.note("the WAL archive " .. ending) end
		elseif not self.since or (record.began or math.huge) >= self.since then
			self.note(("the WAL archive of cluster %s %s. That cluster was replaced by a %s, so for the indexes up to here, "
				.. "use `restore %s --to-index N` or `backup --export FILE --from %s --to-index N`")
				:format(last.cluster_id, ending, record.kind, last.name, last.name))
		end
	end
	if not found then
		self.problems[1] = ("%s has no WAL archive of cluster %s; set the policy key backup.continuous")
			:format(settings.to.what, backup.cluster_id)
	end
	return self.problems
end

---Escapes every byte of a key that is not visible ASCII.
---@param text string
---@return string
function changes.printable(text)
	return (text:gsub("[%c \\\128-\255]", function(byte) return ("\\x%02x"):format(byte:byte()) end))
end

local printable = changes.printable

local function is_prefix_end(key, range_end)
	return range_end == key:sub(1, -2) .. string.char(((key:byte(-1) or 0) + 1) % 256)
end

local function subject(change)
	local key, range_end = change.key, change.range_end
	if not key then return printable(change.detail or ""):gsub("\\x20", " ") end
	if not range_end then return printable(key) end
	if range_end == "\0" then return key == "\0" and "(all keys)" or printable(key) .. " (and all later keys)" end
	if is_prefix_end(key, range_end) then return printable(key) .. " (prefix)" end
	return ("%s (up to %s)"):format(printable(key), printable(range_end))
end

---@param change ArchivedChange
---@return string
function changes.text(change)
	local remarks = (change.conditional and " (conditional)" or "") .. (change.discarded and " (discarded)" or "")
	return (ROW:format(points.time(change.time), change.index, change.user and printable(change.user) or "-",
		change.operation, subject(change) .. remarks):gsub(" +$", ""))
end

---A field that is not UTF-8 becomes FIELD_base64.
---@param change ArchivedChange
---@return string
function changes.json(change)
	local object = { time = points.time(change.time), index = change.index, operation = change.operation,
		conditional = change.conditional, cluster_id = change.cluster_id, discarded = change.discarded }
	for _, field in ipairs { "user", "key", "range_end", "detail" } do
		local text = change[field]
		if text and utf8.len(text) then object[field] = text end
		if text and not utf8.len(text) then object[field .. "_base64"] = crypto.base64(text) end
	end
	return json.encode(object)
end

return changes
