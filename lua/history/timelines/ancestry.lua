-- Which cluster replaced which, according to the timeline records. Pure. See docs/reference/timelines.md.
--
-- A bootstrap, a restore and a recovery each begin a timeline. The last two always get a new cluster ID, so ancestry is
-- a relation between cluster IDs, which are hexadecimal here. One ID has several timelines only if it was bootstrapped
-- again or all its disks were rolled back.
-- SPDX-License-Identifier: MIT
local backup_order = require "history.timelines.backup_order"
local tables = require "util.tables"

local ancestry = {}

---@class TimelinePoint  How far a replaced cluster was known to have come.
---@field revision integer
---@field life string?
---@field sequence integer?  of its newest backup

---@class TimelineRecord
---@field cluster_id string
---@field kind "bootstrap"|"restore"|"recovery"
---@field parent string?  the cluster whose data it started with
---@field source string?  the backup, file or node that held this data
---@field first_revision integer
---@field began integer?  Unix time
---@field replaces table<string, TimelinePoint>?  ancestors, and their other descendants
---@field steps integer?  of a restore
---@field member string?  the member ID that one node restored; each node stores a record of its own
---@field peer_urls string[]?  of the initial members
---@field previous_urls string[]?  peer URLs at which the replaced clusters last ran
---@field drill boolean?
---@field target RestoreTargetRecord?  if an operator restored it
---@field automatic boolean?  an automatic restore created it
---@field decided boolean?  the takeover of the name is decided; see name_takeover.lua
---@field spared string[]?  the replaced clusters that were found alive, and keep their names
---@field derived boolean?  reconstructed from a marker, or from what an earlier release stored
---@field backup_by string[]?  the initial members, if one of them must take a backup at once
---@field unpublished boolean?  the store does not have this node's record yet

---@class ClusterHistory
---@field id string
---@field backups Stored[]  those with a metadata file, oldest first
---@field record TimelineRecord?
---@field replaces table<string, TimelinePoint>
---@field members table<string, true>  the members that were restored
---@field decided boolean?  as in any of its records
---@field spared table<string, true>  likewise
---@field first_revision integer  the highest that a record gives
---@field family string  the same for all clusters that are related

---@class History
---@field clusters table<string, ClusterHistory>
---@field backups Stored[]  oldest first
---@field now number
---@field stored Stored[]  the arguments of timeline_records.build
---@field records TimelineRecord[]
---@field unreadable string?  why some file could not be read; set by catalog.read
---@field denied string?  the denial that hides a cluster's origin; likewise. It may last, so it stops no backup job
---@field files string[]?  the store's other files, such as those of the WAL archive; likewise
---@field spell SpellRestore?  for the commands in advice; set by `restore`

---A new timeline starts a whole number of steps above its source, so that nodes agree despite small differences.
ancestry.STEP = 1000000000

function ancestry.sorted_clusters(history)
	local list = {}
	for i, id in ipairs(tables.sorted(history.clusters)) do list[i] = history.clusters[id] end
	return list
end

function ancestry.raise(points, id, revision, life, sequence)
	if not points[id] or points[id].revision < revision then
		points[id] = { revision = revision, life = life, sequence = sequence }
	end
end

function ancestry.first_date(cluster)
	local date = cluster.record and cluster.record.began or math.huge
	for _, backup in ipairs(cluster.backups) do date = math.min(date, backup.at) end
	return date
end

---Returns whether two clusters are the same, or connected by restores and recoveries.
---@param history History
---@param first string
---@param second string
---@return boolean
function ancestry.related(history, first, second)
	local a, b = history.clusters[first], history.clusters[second]
	return first == second or a ~= nil and b ~= nil and a.family == b.family
end

---Returns the IDs of the clusters that a cluster has replaced, directly or not.
---@param history History
---@param cluster_id string
---@return table<string, true>
function ancestry.replaced(history, cluster_id)
	local found, queue = {}, { cluster_id }
	for _, id in ipairs(queue) do
		for earlier in pairs(history.clusters[id] and history.clusters[id].replaces or {}) do
			if not found[earlier] and earlier ~= cluster_id then found[earlier], queue[#queue + 1] = true, earlier end
		end
	end
	return found
end

---Returns whether a cluster knew of all the data in a file when it replaced the cluster that wrote the file.
---@param cluster ClusterHistory
---@param file Stored|ArchiveFile
---@return boolean
function ancestry.covers(cluster, file)
	local point, meta = cluster.replaces[file.cluster_id], backup_order.metadata_of(file)
	if not point or file.revision > point.revision then return false end
	if meta.life and point.life and meta.life ~= point.life then return false end
	return (meta.sequence or 0) <= (point.sequence or math.huge)
end

-- Returns whether such a cluster has a backup of its own, not counting the one with the ID `except`.
function ancestry.is_covered(history, backup, except)
	for _, cluster in pairs(history.clusters) do
		if cluster.id ~= except and ancestry.covers(cluster, backup) and backup_order.newest_of(cluster) then return true end
	end
	return false
end

return ancestry
