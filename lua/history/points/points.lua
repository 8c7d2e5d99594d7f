-- Chooses the point in the WAL archive that a restore ends at, and the snapshots that lead to it. Pure.
--
-- Invariant: `latest` never stands for less than the archive holds. If it cannot have that, an operator has to choose.
-- SPDX-License-Identifier: MIT
local ancestry = require "history.timelines.ancestry"
local archive = require "history.points.archive"
local backup_order = require "history.timelines.backup_order"
local crypto = require "core.crypto"
local forks = require "history.timelines.forks"
local ranges = require "history.points.ranges"
local tables = require "util.tables"

local points = {}

---@class PointTarget  Has exactly one field.
---@field index integer?
---@field revision integer?
---@field time number?  Unix time

---@class RestorePoint
---@field backup Stored  the snapshot that the restore is named after
---@field series Series
---@field bases Stored[]  to replay from, best first
---@field target PointTarget
---@field tip ArchiveFile?  if the target is the end of the series
---@field range ArchiveRange?  if it is an earlier point
---@field time number?  that the target stands for
---@field late_until number?  the writes around that time were archived late, and all have this one
---@field by_date boolean?  the snapshot precedes that time, even if it is past the target

---@param time number
---@return string
function points.time(time)
	return os.date("!%Y-%m-%dT%H:%M:%SZ", math.floor(time)) --[[@as string]]
end

---@alias SpellRestore fun(arguments: string): string  returns the operator's own command, for another point

---Returns the `restore` command with these arguments.
---@param arguments string
---@param spell SpellRestore?
---@return string
function points.command(arguments, spell)
	return spell and spell(arguments) or "etcd-bootstrap restore " .. arguments
end

---Returns the words for a point and the command that restores it.
---@param backup Stored
---@param position {index: integer, revision: integer?, time: number?}?  nil for the snapshot itself
---@param spell SpellRestore?
---@return string
function points.fallback(backup, position, spell)
	local command = points.command(points.arguments(backup, position), spell)
	if not position then
		return ("The last point that can be restored is the snapshot (revision %d, %s): `%s`")
			:format(backup.revision, points.time(backup.at), command)
	end
	local known = position.revision and (" (revision %d, %s)"):format(position.revision, points.time(position.time)) or ""
	return ("The last point that can be restored is index %d%s: `%s`"):format(position.index, known, command)
end

---Returns the arguments of `restore` for a point.
---@param backup Stored
---@param position {index: integer}?  nil for the snapshot itself
---@return string
function points.arguments(backup, position)
	return position and ("%s --to-index %d"):format(backup.name, position.index) or backup.name
end

---Returns the words for the first point of a range, and the command that restores it.
---@param range ArchiveRange
---@param spell SpellRestore?
---@return string
function points.first(range, spell)
	return ("The next point that can be restored is revision %d (%s): `%s`")
		:format(range.bases[1].revision, points.time(range.from.time), points.command(range.from.backup, spell))
end

---Returns what takes the place of a snapshot's SHA-256 in the cluster token. It does not depend on which base was
---replayed, nor on how the entries are divided into files.
---@param point RestorePoint
---@param index integer?  nil if only a replay can tell at which index the revision is reached
---@param revision integer
---@return string
function points.identity(point, index, revision)
	local text = ("%s %d %d %d"):format(point.backup.meta.sha256, point.series.number, index or 0, revision)
	return crypto.hex(crypto.sha256(text))
end

---Returns how far the archive continues a snapshot without a hole, or nil if it does not.
---@param series Series
---@param base Stored
---@return {index: integer, revision: integer, time: integer}?
function points.reach(series, base)
	local chain = archive.chain(series.files, base.meta.archive.index)
	local file = chain[#chain]
	return file and { index = file.last, revision = file.revision, time = file.at }
end

local function reach_of(history, backup)
	local position = backup.meta and backup.meta.archive
	local series = position and tables.find(archive.series(history, backup.cluster_id), "number", position.series)
	return series and points.reach(series, backup)
end

---Returns a warning for the use of a snapshot alone, if the archive continues it with writes.
---@param history History
---@param backup Stored
---@return string?
function points.omitted(history, backup)
	local reach = reach_of(history, backup)
	return reach and reach.revision > backup.revision and ("a backup's name stands for the snapshot alone, without the "
		.. "later writes in the WAL archive. To include those up to revision %d, add --to-index %d")
		:format(reach.revision, reach.index) or nil
end

local function last_point(history, series)
	local base = series.bases[#series.bases]
	return points.fallback(base, points.reach(series, base), history.spell)
end

local function ending_with(backup, series, file)
	local bases = {}
	for i, base in ipairs(series.bases) do bases[#series.bases + 1 - i] = base end
	return { backup = backup, series = series, bases = bases, target = { index = file.last }, tip = file }
end

---Returns the arguments of `restore` for the other side of a fork that only the archive shows.
---@param history History
---@param cluster_id string
---@return string?
function points.fork(history, cluster_id)
	local cluster, own = history.clusters[cluster_id], archive.current(history, cluster_id)
	if not cluster then return nil end
	local at = (cluster.backups[#cluster.backups] or { at = 0 }).at
	local other = forks.in_archive(history, cluster, at, math.max(at, own and own.tip and own.tip.at or 0))
	return other and ("%s --to-index %d"):format(other.bases[#other.bases].name, other.tip.last)
end

-- An earlier series that holds more, yet ended before the newest data, was rolled back.
local function rolled_back(history, backup, series)
	local position, current = backup.meta.archive, assert(archive.current(history, backup.cluster_id))
	if current.number > series.number and current.tip and series.tip.at < current.tip.at then return true end
	return (not position or position.series > series.number) and series.tip.at < backup.at
end

---Returns the end of the archive after the newest backup, or false if that backup has everything.
---@param store BackupStore
---@param history History
---@param backup Stored  what `latest` stands for
---@return RestorePoint|false|nil, string?
function points.latest(store, history, backup)
	local cluster, series = history.clusters[backup.cluster_id], archive.beyond(history, backup)
	local own = series and series.bases[1] and last_point(history, series) or points.fallback(backup, nil, history.spell)
	local other = forks.in_archive(history, cluster, backup.at, series and series.tip.at or backup.at)
	if other then
		return nil, ("cluster %s was restored from cluster %s, but both have gone on writing to %s, so \"latest\" is "
			.. "ambiguous. For the first: %s. For the second: %s"):format(backup.cluster_id, other.cluster_id, store.what,
			own:gsub("^T", "t"), (last_point(history, other):gsub("^T", "t")))
	end
	if not series then return false end
	if not series.bases[1] then
		return nil, ("the WAL archive in %s has newer writes than backup %s (%s), but the snapshot that they follow is "
			.. "missing or damaged. %s"):format(store.what, backup.name, series.tip.name, own)
	end
	if rolled_back(history, backup, series) then
		return nil, ("the newest backup %s has a lower revision than the older archive file %s, so the cluster may have "
			.. "been rolled back. Restore that backup by name, or the archive. %s"):format(backup.name, series.tip.name, own)
	end
	return ending_with(backup, series, series.tip)
end

---Returns the point that has an identity, if a file of the archive still ends there.
---@param history History
---@param name string  of the backup
---@param identity string
---@return RestorePoint?
function points.identified(history, name, identity)
	local backup = tables.find(history.backups, "name", name)
	for _, series in ipairs(backup and backup.meta and archive.series(history, backup.cluster_id) or {}) do
		for _, file in ipairs(series.bases[1] and series.files or {}) do
			local point = { backup = backup, series = series }
			if points.identity(point, file.last, file.revision) == identity then return ending_with(backup, series, file) end
		end
	end
end

local function describe(target)
	return target.time and points.time(target.time) or target.revision and "revision " .. target.revision
		or "index " .. target.index
end

-- Returns the least that a snapshot may stand for. It can turn out to be more.
local function lowest(base, kind)
	return kind == "time" and base.at + 1 or kind == "revision" and base.revision or base.meta.archive.index
end

local function is_listed(range, kind, value)
	return not (kind == "time" and range.undated) and range.from[kind] <= value and value <= range.to[kind]
end

-- Only the snapshot itself, or the marks, can tell whether a point just before a range is restorable too.
local function may_hold(range, kind, value)
	local base = range.bases[1]
	if kind == "time" and (range.undated or value < ranges.time_at(range.dates, base.meta.archive.index)) then
		return false
	end
	return lowest(base, kind) <= value and value <= range.to[kind]
end

-- Returns the snapshots of a cluster that are newer than this one.
local function newer_than(history, backup)
	local newer, passed = {}, false
	for _, other in ipairs(history.clusters[backup.cluster_id].backups) do
		newer[other], passed = passed or nil, passed or other == backup
	end
	return newer
end

-- Every node must name the same snapshot, so one that is newer than the named one is used only if no other will do.
local function point_in(range, target, newer)
	local kind, value = next(target)
	local bases = {}
	for _, base in ipairs(range.bases) do
		local usable = (kind == "time" or lowest(base, kind) <= value) and (not newer[base] or newer[range.bases[1]])
		if usable then table.insert(bases, 1, base) end
	end
	return { backup = bases[1], series = range.series, bases = bases, target = target, range = range }
end

local function range_with(list, target, newer)
	local kind, value = next(target)
	for _, is_newer in ipairs { false, true } do
		for _, holds in ipairs { is_listed, may_hold } do
			for i = #list, 1, -1 do
				if (newer[list[i].bases[1]] or false) == is_newer and holds(list[i], kind, value) then return list[i] end
			end
		end
	end
end

-- Returns the range that ends before a target, and the next one that is more than a snapshot.
local function neighbours(list, target)
	local kind, value = next(target)
	local before, after
	for _, range in ipairs(list) do
		if range.to[kind] < value then before, after = range, nil else after = after or range.files[1] and range end
	end
	return before, after
end

local function last_of(history, range)
	local base = range.bases[#range.bases]
	return points.fallback(base, range.to.index > base.meta.archive.index and range.to or nil, history.spell)
end

-- Retention deletes the oldest files of a timeline, and so leaves no range before them.
local function has_expired(list, after)
	for _, range in ipairs(list) do
		if range == after then return after.bases[1].meta.sequence ~= 1 end
		if range.timeline == after.timeline and range.files[1] then return false end
	end
end

local function is_in_hole(range, target)
	local kind, value = next(target)
	local tip = range.series.tip
	return tip and tip.last > range.to.index and value <= (kind == "index" and tip.last or kind == "time" and tip.at
		or tip.revision)
end

-- Returns the ranges of the clusters that a cluster has replaced, such as an earlier attempt at the same rollback.
local function replaced_ranges(history, cluster_id)
	local replaced, list = ancestry.replaced(history, cluster_id), {}
	for _, range in ipairs(ranges.list(history)) do list[#list + 1] = replaced[range.cluster_id] and range or nil end
	return list
end

-- Returns the refusal for a point that is listed in a related timeline, such as an earlier life of the cluster.
local function in_other_timeline(history, backup, target)
	local kind, value = next(target)
	local range = backup_order.last_of(ranges.list(history), function(other)
		return ancestry.related(history, other.cluster_id, backup.cluster_id) and is_listed(other, kind, value)
	end)
	return range and ("%s is in timeline %s, which backup %s is not known to continue. To restore it from there, repeat "
		.. "the command with the backup name %s"):format(describe(target), range.timeline, backup.name,
		range.bases[#range.bases].name)
end

-- A clock that was ahead at the end of a cluster goes back only in a successor.
local function add_later_doubts(history, range)
	for _, later in ipairs(ranges.list(history)) do
		if later.uncertain and history.clusters[later.cluster_id].replaces[range.cluster_id] then
			range.uncertain = math.min(range.uncertain or math.huge, later.uncertain)
			table.move(later.steps, 1, #later.steps, #range.steps + 1, range.steps)
		end
	end
end

---Finds an earlier point in a backup's timeline. A time or a revision from before that timeline is looked for in its
---ancestors, so that a restore can be repeated with another target, and then in the other timelines that it has
---replaced. Indexes start anew in each timeline.
---@param store BackupStore
---@param history History
---@param backup Stored
---@param target PointTarget
---@return RestorePoint?, string?  a time still needs moment.resolve
---@return Code? code  "unarchived" if the archive ends before the target
function points.find(store, history, backup, target)
	local list, newer = {}, newer_than(history, backup)
	for _, range in ipairs(ranges.of(history, backup, math.max(history.now, target.time or 0))) do
		list[#list + 1] = (not target.index or range.cluster_id == backup.cluster_id) and range or nil
	end
	if not list[1] then
		return nil, ("%s has no WAL archive for backup %s; only a cluster with the policy key backup.continuous can be "
			.. "restored to %s"):format(store.what, backup.name, describe(target))
	end
	local range = range_with(list, target, newer)
		or not target.index and range_with(replaced_ranges(history, backup.cluster_id), target, newer)
	if range and target.time then add_later_doubts(history, range) end
	if range then return point_in(range, target, newer) end
	local before, after = neighbours(list, target)
	local expired = after and has_expired(list, after)
	if before and not expired and is_in_hole(before, target) then -- the replay names the missing file
		return point_in(before, target, newer)
	end
	local elsewhere = not target.index and in_other_timeline(history, backup, target)
	if elsewhere then return nil, elsewhere end
	local sentences = { ("the WAL archive in %s does not reach %s"):format(store.what, describe(target)) }
	if expired or not before then
		sentences[1] = ("%s is earlier than the WAL archive in %s%s"):format(describe(target), store.what,
			expired and "; older points have expired after backup.window, or sooner if the store was full" or "")
	end
	sentences[#sentences + 1] = before and last_of(history, before)
	sentences[#sentences + 1] = (after or not before) and points.first(after or list[1], history.spell) or nil
	return nil, table.concat(sentences, ". "), before and not expired and "unarchived" or nil
end

---Returns the newest point of a backup's timeline, or else of its ancestors, that can be restored without one snapshot.
---@param history History
---@param backup Stored
---@param unusable Stored?
---@return Stored? base, RangeEnd? position  no position if that is the snapshot alone
function points.newest(history, backup, unusable)
	local lineage = ranges.lineage(history, backup)
	for i = #lineage, 1, -1 do
		local timeline, best, position = archive.timeline(history, lineage[i]), nil, nil
		for _, base in ipairs(history.clusters[lineage[i].cluster_id].backups) do
			if base ~= unusable and backup_order.is_good(base) and archive.timeline(history, base) == timeline then
				local reach = reach_of(history, base)
				local revision = math.max(base.revision, reach and reach.revision or 0)
				if not best or revision >= math.max(best.revision, position and position.revision or 0) then
					best, position = base, reach
				end
			end
		end
		if best then return best, position end
	end
end

return points
