-- Which snapshots and archive files `backup.window` needs. Pure.
--
-- Invariant: every point of the window that can be restored stays so. Whatever follows the last snapshot of a timeline
-- always stays.
--
-- The window is measured along the snapshots, not by this node's clock, and a gap between two of them counts as one
-- `backup.every` at most. So neither a long stop nor a clock that jumps expires more than that.
-- SPDX-License-Identifier: MIT
local ancestry = require "history.timelines.ancestry"
local archive = require "history.points.archive"
local backup_order = require "history.timelines.backup_order"
local forks = require "history.timelines.forks"
local ranges = require "history.points.ranges"
local tables = require "util.tables"

local window = {}

local STRETCHES = 4 -- a snapshot stays for each such part of the window, so that the archive can be cut there
local ALWAYS_KEPT = 2 -- snapshots whose files stay, so that the newest can be rebuilt from the one before it

---@class Window
---@field history History
---@field settings BackupSettings
---@field cluster_id string
---@field clusters string[]  that one, and those that it has replaced
---@field snapshots Stored[]  their good ones, oldest first
---@field position table<Stored, integer>  in that list
---@field age table<Stored, number>  seconds before the newest
---@field kept table<string, true>  by `backup.keep`

-- Returns how many intervals may lie between two snapshots. Those between them have been deleted.
local function intervals(earlier, later)
	local first, second = earlier.meta.sequence, later.meta.sequence
	return earlier.cluster_id == later.cluster_id and first and second and math.max(1, second - first) or 1
end

-- Only a date before all later ones adds to the age, so clocks that take turns do not count the same time twice.
local function measure(snapshots, every)
	local ages, age, earliest = {}, 0, math.huge
	for i = #snapshots, 1, -1 do
		local snapshot, later = snapshots[i], snapshots[i + 1]
		if later then age = age + math.max(0, math.min(earliest - snapshot.at, every * intervals(snapshot, later))) end
		ages[snapshot], earliest = age, math.min(earliest, snapshot.at)
	end
	return ages
end

---@return Window
local function describe(history, cluster_id, settings, kept)
	local forked = forks.heads(history, cluster_id, cluster_id)[2]
	local ids, snapshots, position = not forked and ancestry.replaced(history, cluster_id) or {}, {}, {}
	ids[cluster_id] = true
	for _, backup in ipairs(history.backups) do
		if ids[backup.cluster_id] and backup_order.is_good(backup) then
			table.insert(snapshots, backup)
			position[backup] = #snapshots
		end
	end
	return { history = history, settings = settings, cluster_id = cluster_id, clusters = tables.sorted(ids), kept = kept,
		snapshots = snapshots, position = position, age = measure(snapshots, settings.every) }
end

-- Returns the position of the snapshot at which the window begins, or 0. One more interval allows for a wrong clock.
local function find_edge(self)
	for i = #self.snapshots, 1, -1 do
		if self.age[self.snapshots[i]] >= self.settings.window + self.settings.every then return i end
	end
	return 0
end

-- Returns the position of the first snapshot after a series has ended.
local function end_of(self, series)
	local passed = false
	for i, snapshot in ipairs(self.snapshots) do
		local own, position = snapshot.cluster_id == series.cluster_id, snapshot.meta.archive
		if own and position and position.series > series.number or passed and not own then return i end
		passed = passed or own
	end
	return math.huge
end

-- Returns whether a later snapshot of the same timeline has all that a series holds.
local function is_superseded(self, series)
	for _, other in ipairs(archive.series(self.history, series.cluster_id)) do
		local base = other.number > series.number and other.bases[#other.bases]
		if base and (series.timeline or base.timeline) == base.timeline and base.revision >= series.tip.revision then
			return true
		end
	end
	return false
end

-- Returns the snapshots that the archive continues, or is about to, and which of them begin a range.
local function continued(self, series)
	local live = self.settings.continuous and series == archive.current(self.history, self.cluster_id)
	local bases, begins = {}, {}
	for _, run in ipairs(ranges.runs(series)) do
		local awaited = live and run.bases[1].meta.archive.index >= (series.tip and series.tip.last or 0)
		if run.files[1] or awaited then table.move(run.bases, 1, #run.bases, #bases + 1, bases) end
		begins[run.bases[1]] = run.files[1] and true
	end
	return bases, begins
end

-- Adds the snapshots of a series that the window needs, and returns the first of them.
local function add_bases(needed, self, series, edge)
	if end_of(self, series) <= edge then return nil end
	local bases, begins = continued(self, series)
	local first = 1
	for i, base in ipairs(bases) do first = self.position[base] <= edge and i or first end
	local previous
	for i = first, #bases do
		local base, following = bases[i], bases[i + 1]
		local wanted = not previous or not following or begins[base] or base.meta.version ~= previous.meta.version
			or self.age[previous] - self.age[following] > self.settings.window / STRETCHES
		if wanted then needed[base.name] = true end
		if wanted or self.kept[base.name] then previous = base end
	end
	return bases[first]
end

-- Without the two snapshots around it, a stop or a jump of the clock could not be told from deleted snapshots.
local function add_jumps(needed, self, first)
	for i = first, #self.snapshots - 1 do
		local earlier, later = self.snapshots[i], self.snapshots[i + 1]
		if later.at < earlier.at or later.at - earlier.at > 2 * self.settings.every * intervals(earlier, later) then
			needed[earlier.name], needed[later.name] = true, true
		end
	end
end

-- Returns the index after which the files of a series stay whatever their age, or nil.
local function protected_from(self, series, needed, count, edge)
	if is_superseded(self, series) then return not series.bases[1] and end_of(self, series) > edge and 0 or nil end
	local index
	for i = #series.bases, 1, -1 do
		local base = series.bases[i]
		if count > 0 and (needed[base.name] or self.kept[base.name] or base.cluster_id ~= self.cluster_id) then
			index, count = math.min(index or math.huge, base.meta.archive.index), count - 1
		end
	end
	return index or 0
end

-- The last file before a snapshot confirms its date, and the archiver resumes at the tip.
local function add_expired(files, series, index, options)
	local spared = 0
	for _, file in ipairs(options.confirm and index and archive.cover(series.files) or {}) do
		if file.last <= index then spared = file.last end
	end
	for _, file in ipairs(series.files) do
		local stays = index and (file.last > index or file.last == spared or file == series.tip)
		if not stays then table.insert(files, file) end
	end
end

---@param options {spare: integer, confirm: boolean?}  spare: the newest snapshots whose files stay
local function plan_from(self, edge, options)
	local needed, files, first, starts = {}, {}, math.huge, {}
	for _, id in ipairs(self.clusters) do
		for _, series in ipairs(archive.series(self.history, id)) do
			local base = add_bases(needed, self, series, edge)
			starts[#starts + 1] = series.tip and { series = series, index = base and base.meta.archive.index }
			first = math.min(first, self.position[base] or first)
		end
	end
	add_jumps(needed, self, math.max(first, edge))
	for _, start in ipairs(starts) do
		local index = protected_from(self, start.series, needed, options.spare, edge)
		add_expired(files, start.series, index and math.min(index, start.index or index) or start.index, options)
	end
	return needed, files
end

---Returns the names of the snapshots that the window needs, and the archive files that it does not, for a cluster and
---those that it has replaced.
---@param history History
---@param cluster_id string
---@param settings BackupSettings
---@param kept table<string, true>  the snapshots that stay anyway
---@param shorten integer?  for a full store: give up the oldest points that free any file, up to this many snapshots
---@return table<string, true> needed, ArchiveFile[] expired
function window.plan(history, cluster_id, settings, kept, shorten)
	local self = describe(history, cluster_id, settings, kept)
	local edge, last, least = find_edge(self), #self.snapshots, { spare = 1 }
	for position = edge, shorten and last or -1 do
		if select(2, plan_from(self, position, least))[1] then
			return plan_from(self, math.min(position + shorten - 1, last), least)
		end
	end
	return plan_from(self, edge, { spare = ALWAYS_KEPT, confirm = true })
end

return window
