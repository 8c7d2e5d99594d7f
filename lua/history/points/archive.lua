-- The WAL archive as a store's listing shows it: file names, series, and how far each reaches. Pure.
--
-- A series is an unbroken run of one cluster's Raft entries, written by one minor version of etcd. A snapshot begins
-- it, and later snapshots join it; these are its bases. Whatever breaks the run begins the next series, so a hole
-- inside a series always means that a file was lost. See docs/internals/stored-formats.md.
-- SPDX-License-Identifier: MIT
local backup_order = require "history.timelines.backup_order"
local date = require "util.date"
local private = require "util.private"
local tables = require "util.tables"

local archive = {}

local INDEX = "(" .. ("%d"):rep(20) .. ")"
local FILE = "^([0-9a-f]+)%-(%d+)%-" .. INDEX .. "%-" .. INDEX
	.. "%-(%d+)%-(%d%d%d%d)(%d%d)(%d%d)T(%d%d)(%d%d)(%d%d)Z%.(%l+)$"

local cache_of = private()

---@class ArchiveFile
---@field name string
---@field cluster_id string
---@field series integer
---@field first integer  Raft index
---@field last integer
---@field revision integer  at `last`; a lower bound if the archiver was catching up
---@field at integer  Unix time up to which every write is in this file or an earlier one
---@field kind "wal"|"pack"  one chunk, or several joined

---@class ArchivePosition  The field `archive` of a backup's metadata.
---@field series integer
---@field version string  the cluster's, such as "3.6"
---@field index integer  the snapshot contains at least the entries up to here
---@field index_limit integer  and at most those up to here
---@field revision_limit integer?  likewise, the highest revision that it may have

---@class Series
---@field cluster_id string
---@field number integer
---@field files ArchiveFile[]  by first index
---@field tip ArchiveFile?  reaches furthest
---@field bases Stored[]  its good snapshots, oldest first
---@field timeline string?  nil if no snapshot is left

---@param file table  the fields of an ArchiveFile, except its name
---@return string
function archive.name(file)
	return ("%s-%d-%020d-%020d-%d-%s.%s"):format(file.cluster_id, file.series, file.first, file.last, file.revision,
		os.date("!%Y%m%dT%H%M%SZ", file.at), file.kind)
end

local function integer(digits)
	local number = tonumber(digits)
	return math.type(number) == "integer" and number or nil
end

---Returns nil if the name is not that of an archive file.
---@param name string
---@return ArchiveFile?
function archive.parse(name)
	local id, series, first, last, revision, year, month, day, hour, minute, second, kind = name:match(FILE)
	if kind ~= "wal" and kind ~= "pack" then return nil end
	local file = {
		name = name, cluster_id = id, series = integer(series), first = integer(first), last = integer(last), kind = kind,
		revision = integer(revision), at = date.parse(("%s-%s-%sT%s:%s:%sZ"):format(year, month, day, hour, minute, second)),
	}
	local complete = file.series and file.first and file.last and file.revision and file.at
	return complete and file.first <= file.last and file or nil
end

local function precedes(a, b)
	if a.first ~= b.first then return a.first < b.first end
	if a.last ~= b.last then return a.last > b.last end
	return a.name < b.name
end

---Returns the files of a cluster among a store's file names, by first index.
---@param names string[]
---@param cluster_id string
---@return table<integer, ArchiveFile[]>  by series
function archive.files(names, cluster_id)
	local by_series, prefix = {}, cluster_id .. "-"
	for _, name in ipairs(names) do
		local file = name:sub(1, #prefix) == prefix and archive.parse(name)
		if file then
			by_series[file.series] = by_series[file.series] or {}
			table.insert(by_series[file.series], file)
		end
	end
	for _, files in pairs(by_series) do table.sort(files, precedes) end
	return by_series
end

---Returns the highest revision in a cluster's archive, or 0.
---@param history History
---@param cluster_id string
---@return integer
function archive.revision(history, cluster_id)
	local revision = 0
	for _, files in pairs(archive.files(history.files or {}, cluster_id)) do
		for _, file in ipairs(files) do revision = math.max(revision, file.revision) end
	end
	return revision
end

-- Of two files that end together, the single chunk is the cheaper to read.
local function tip_of(files)
	local tip
	for _, file in ipairs(files) do tip = (not tip or file.last >= tip.last) and file or tip end
	return tip
end

local function build(history, cluster_id)
	local by_number, list = {}, {}
	local function series_of(number, files)
		by_number[number] = by_number[number]
			or { cluster_id = cluster_id, number = number, files = files, tip = tip_of(files), bases = {} }
		return by_number[number]
	end
	for number, files in pairs(archive.files(history.files or {}, cluster_id)) do series_of(number, files) end
	for _, backup in ipairs(history.clusters[cluster_id] and history.clusters[cluster_id].backups or {}) do
		local position = backup_order.metadata_of(backup).archive
		local series = position and series_of(position.series, {})
		if series then series.timeline = backup.timeline end
		if series and backup_order.is_good(backup) then table.insert(series.bases, backup) end
	end
	for i, number in ipairs(tables.sorted(by_number)) do list[i] = by_number[number] end
	return list
end

---Returns the series of a cluster, oldest first.
---@param history History
---@param cluster_id string
---@return Series[]
function archive.series(history, cluster_id)
	local cache = cache_of(history)
	cache[cluster_id] = cache[cluster_id] or build(history, cluster_id)
	return cache[cluster_id]
end

---Returns the series that a cluster began last.
---@param history History
---@param cluster_id string
---@return Series?
function archive.current(history, cluster_id)
	local list = archive.series(history, cluster_id)
	return list[#list]
end

---Returns the first file that has entries after an index.
---@param files ArchiveFile[]  by first index
---@param index integer
---@return ArchiveFile?
function archive.first_after(files, index)
	for _, file in ipairs(files) do
		if file.last > index then return file end
	end
end

---Returns the fewest files that continue after an index without a hole, and the first file beyond the hole, if any.
---@param files ArchiveFile[]  by first index
---@param index integer
---@return ArchiveFile[] chain, ArchiveFile? beyond
function archive.chain(files, index)
	local chain, best = {}, nil
	for _, file in ipairs(files) do
		if best and file.first > index + 1 then chain[#chain + 1], index, best = best, best.last, nil end
		if file.first > index + 1 then return chain, file end
		if file.last > (best and best.last or index) then best = file end
	end
	chain[#chain + 1] = best
	return chain
end

---Returns the fewest files that hold all the entries of the given ones, in order.
---@param files ArchiveFile[]  by first index
---@return ArchiveFile[]
function archive.cover(files)
	local cover, beyond = {}, files[1] ---@type ArchiveFile[], ArchiveFile?
	while beyond do
		local chain
		chain, beyond = archive.chain(files, beyond.first - 1)
		table.move(chain, 1, #chain, #cover + 1, cover)
	end
	return cover
end

---Returns whether a chunk may have no exact mark. Its name then repeats the previous one's revision and time, although
---its writes are later.
---@param file ArchiveFile
---@param previous ArchiveFile
---@return boolean
function archive.repeats_date(file, previous)
	return file.at == previous.at and file.revision == previous.revision
end

---Returns the version that decides how a cluster applies entries, such as "3.6". A new cluster has none for a moment.
---@param cluster_version string?
---@return string?
function archive.version(cluster_version)
	local version = cluster_version and cluster_version:match "^%d+%.%d+"
	return version ~= "3.0" and version or nil
end

-- A Raft log that is shorter than the archive is another history, such as that of a restore with etcdutl alone.
local function continues(series, meta, position)
	local base = series.bases[#series.bases]
	if not base or base.meta.life ~= meta.life or base.meta.archive.version ~= position.version then return false end
	return base.revision <= meta.revision
		and math.max(base.meta.archive.index, series.tip and series.tip.last or 0) <= position.index_limit
end

---Returns the series that a new snapshot belongs to. A store without an archive gets one only if it is `wanted`.
---@param history History  from before the snapshot
---@param meta BackupMetadata
---@param position ArchivePosition  its series is ignored
---@param options {wanted: any, outdated: integer?}  outdated: this series and earlier ones cannot be continued
---@return integer?
function archive.series_for(history, meta, position, options)
	local current, outdated = archive.current(history, meta.cluster_id), options.outdated or 0
	if not current then return options.wanted and outdated + 1 or nil end
	if current.number > outdated and continues(current, meta, position) then return current.number end
	return math.max(current.number, outdated) + 1
end

---Returns the timeline whose archive belongs to a backup. One that has no life, as when its member lost quorum
---meanwhile, begins a timeline of its own, but the archive of the one before it goes on.
---@param history History
---@param backup Stored
---@return string
function archive.timeline(history, backup)
	local known = backup
	for _, other in ipairs(history.clusters[backup.cluster_id].backups) do
		known = backup_order.metadata_of(other).life and other or known
		if other == backup then break end
	end
	return known.timeline
end

local function is_beyond(series, backup, timeline)
	local tip, position = series.tip, backup_order.metadata_of(backup).archive
	if not tip or (series.timeline or tip.at >= backup.at and timeline) ~= timeline then return false end
	if position and position.series == series.number then return tip.last > position.index end
	return tip.revision > backup.revision
end

---Returns the series that holds the newest writes after a backup, or nil if the backup has everything.
---@param history History
---@param backup Stored
---@return Series? series, integer revision  the highest in the backup and that series
function archive.beyond(history, backup)
	local timeline, best = archive.timeline(history, backup), nil
	for _, series in ipairs(archive.series(history, backup.cluster_id)) do
		local beyond = is_beyond(series, backup, timeline)
		if beyond and (not best or series.tip.revision >= best.tip.revision) then best = series end
	end
	return best, math.max(backup.revision, best and best.tip.revision or 0)
end

return archive
