-- Which cluster replaced which, according to the timeline records. Pure. See docs/reference/formats.md.
--
-- A bootstrap, a restore and a recovery each begin a timeline. The last two always get a new cluster ID, so ancestry is
-- a relation between cluster IDs, which are hexadecimal here. One ID has several timelines only if it was bootstrapped
-- again or all its disks were rolled back.
-- SPDX-License-Identifier: MIT
local backup_order = require "history.timelines.backup_order"
local backups = require "history.backups"
local check = require "util.check"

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
---@field start integer?  its revision before the first write, if that is known exactly
---@field family string  the same for all clusters that are related

---@class History
---@field clusters table<string, ClusterHistory>
---@field backups Stored[]  oldest first
---@field now number
---@field stored Stored[]  the arguments of timeline_records.build
---@field records TimelineRecord[]
---@field unreadable string?  why some file could not be read; set by catalog.read
---@field files string[]?  the store's other files, such as those of the WAL archive; likewise

---A new timeline starts a whole number of steps above its source, so that nodes agree despite small differences.
ancestry.STEP = 1000000000

function ancestry.sorted_clusters(history)
	local list = {}
	for i, id in ipairs(check.sorted(history.clusters)) do list[i] = history.clusters[id] end
	return list
end

local function cluster_of(history, id)
	history.clusters[id] = history.clusters[id]
		or { id = id, backups = {}, replaces = {}, members = {}, spared = {}, family = id, first_revision = 0 }
	return history.clusters[id]
end

function ancestry.raise(points, id, revision, life, sequence)
	if not points[id] or points[id].revision < revision then
		points[id] = { revision = revision, life = life, sequence = sequence }
	end
end

local function add_record(history, record)
	local cluster = cluster_of(history, record.cluster_id)
	cluster.first_revision = math.max(cluster.first_revision, record.first_revision)
	if record.member then cluster.members[record.member] = true end
	cluster.decided = cluster.decided or record.decided
	for _, id in ipairs(record.spared or {}) do cluster.spared[id] = true end
	for id, point in pairs(record.replaces or {}) do
		if id ~= cluster.id then
			ancestry.raise(cluster.replaces, cluster_of(history, id).id, point.revision, point.life, point.sequence)
		end
	end
end

local function group_families(history)
	for _, cluster in ipairs(ancestry.sorted_clusters(history)) do
		for id in pairs(cluster.replaces) do
			local merged = history.clusters[id].family
			for _, other in pairs(merged ~= cluster.family and history.clusters or {}) do
				if other.family == merged then other.family = cluster.family end
			end
		end
	end
end

function ancestry.first_date(cluster)
	local date = cluster.record and cluster.record.began or math.huge
	for _, backup in ipairs(cluster.backups) do date = math.min(date, backup.at) end
	return date
end

---Orders the backups, and sets the field `timeline` of each.
---@param history History
function ancestry.sort(history)
	local position = {}
	for _, cluster in pairs(history.clusters) do
		cluster.backups = backup_order.in_order(cluster.backups, history.now)
		backup_order.name_timelines(cluster)
		for i, backup in ipairs(cluster.backups) do
			position[backup], history.backups[#history.backups + 1] = i, backup
		end
	end
	table.sort(history.backups, backups.older)
	local function family_of(backup) return history.clusters[backup.cluster_id].family end
	backup_order.sort_groups(history.backups, family_of, function(a, b)
		local first, second = history.clusters[a.cluster_id], history.clusters[b.cluster_id]
		if first == second then return position[a] < position[b] end
		local difference = #check.sorted(first.replaces) - #check.sorted(second.replaces)
		return difference < 0 or difference == 0 and first.id < second.id
	end)
end

---Returns a history with the clusters that the records and backups name, and what each of them replaced.
---@param stored Stored[]
---@param records TimelineRecord[]
---@param now number  Unix time
---@return History
function ancestry.link(stored, records, now)
	local history = { clusters = {}, backups = {}, now = now }
	for _, record in ipairs(records) do add_record(history, record) end
	for _, backup in ipairs(stored) do
		local cluster = cluster_of(history, backup.cluster_id)
		if backup.json then table.insert(cluster.backups, backup) end
	end
	group_families(history)
	return history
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
