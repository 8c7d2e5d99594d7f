-- The next timeline: its first revision, and the record of what it replaces. Pure.
-- SPDX-License-Identifier: MIT
local ancestry = require "history.timelines.ancestry"
local archive = require "history.points.archive"
local backup_order = require "history.timelines.backup_order"
local tables = require "util.tables"

local successor = {}

---@class NextTimeline
---@field revision integer  of the source
---@field reached table<string, integer>?  more revisions that this node knows of, by cluster
---@field identify (fun(steps: integer): string)?  returns the cluster ID that a restore would get
---@field joinable (fun(cluster: ClusterHistory): boolean)?  whether this node may still take part in that restore
---@field taken table<string, true>?  more cluster IDs that are in use

local function highest_revision(history, except)
	local highest = 0
	for _, cluster in pairs(history.clusters) do
		if cluster ~= except then
			highest = math.max(highest, cluster.first_revision)
			for _, backup in ipairs(cluster.backups) do highest = math.max(highest, backup.revision) end
			for _, point in pairs(cluster.replaces) do highest = math.max(highest, point.revision) end
		end
	end
	return highest
end

-- The result is at least half a step above every known revision.
local function steps_above(history, wanted, except)
	local highest = highest_revision(history, except)
	for id, revision in pairs(wanted.reached or {}) do
		if not except or id ~= except.id then highest = math.max(highest, revision) end
	end
	return 1 + math.max(0, (highest - wanted.revision + ancestry.STEP // 2) // ancestry.STEP)
end

---Returns by how many steps the next timeline starts above its source. A restore that other nodes have begun is joined,
---unless a later timeline is known.
---@param history History
---@param wanted NextTimeline
---@return integer
function successor.steps(history, wanted)
	local steps, identify = steps_above(history, wanted), wanted.identify
	if not identify then return steps end
	for _, cluster in ipairs(ancestry.sorted_clusters(history)) do
		local begun = cluster.record and cluster.record.steps
		local matches = begun and identify(begun) == cluster.id and begun >= steps_above(history, wanted, cluster)
		if matches and wanted.joinable(cluster) then return begun end
	end
	while history.clusters[identify(steps)] or (wanted.taken or {})[identify(steps)] do steps = steps + 1 end
	return steps
end

---Returns the peer URLs at which a cluster last ran, as far as they are known.
---@param history History
---@param cluster_id string
---@return string[]
function successor.peer_urls(history, cluster_id)
	local cluster = history.clusters[cluster_id]
	local backup = cluster and backup_order.last_of(cluster.backups, function(entry) return entry.peer_urls end)
	if backup then return backup.peer_urls end
	return cluster and cluster.record and cluster.record.peer_urls or {}
end

-- Returns where the replaced clusters ran, except those that had a successor with backups already.
local function previous_urls(history, replaces, except)
	local urls = {}
	for id in pairs(replaces) do
		local newest = history.clusters[id] and backup_order.newest_of(history.clusters[id])
		local over = newest and ancestry.is_covered(history, newest, except)
		for _, url in ipairs(not over and successor.peer_urls(history, id) or {}) do urls[url] = true end
	end
	return tables.sorted(urls)
end

---Fills in what a new timeline replaces: its parent, the clusters that this node leaves, and all their relatives.
---@param history History
---@param record TimelineRecord
---@param own table<string, integer>  those clusters and the parent, each with the revision that this node knows
---@return TimelineRecord
function successor.succeed(history, record, own)
	local replaces = {}
	for id, revision in pairs(own) do
		ancestry.raise(replaces, id, revision)
		for _, cluster in pairs(history.clusters) do
			if ancestry.related(history, id, cluster.id) then ancestry.raise(replaces, cluster.id, 0) end
		end
	end
	replaces[record.cluster_id] = nil
	for id, point in pairs(replaces) do
		local list = history.clusters[id] and history.clusters[id].backups or {}
		local newest = list[#list]
		point.revision = math.max(point.revision, archive.revision(history, id))
		if newest then
			point.revision = math.max(point.revision, newest.revision)
			point.life, point.sequence = backup_order.metadata_of(newest).life, backup_order.metadata_of(newest).sequence
		end
	end
	record.replaces, record.previous_urls = replaces, previous_urls(history, replaces, record.cluster_id)
	return record
end

---Returns all that the history knows of a cluster's origin, or nil. One with backups and no record was bootstrapped.
---@param history History
---@param cluster_id string
---@return TimelineRecord?
function successor.record(history, cluster_id)
	local cluster = history.clusters[cluster_id]
	local known = cluster and cluster.record
	if not known then
		return cluster and backup_order.last_of(cluster.backups, backup_order.is_good) and not history.unreadable
			and { cluster_id = cluster_id, kind = "bootstrap", first_revision = 1 } or nil
	end
	local record = tables.copy(known)
	record.replaces, record.member, record.backup_by, record.unpublished = cluster.replaces, nil, nil, nil
	record.decided, record.spared = cluster.decided, next(cluster.spared) and tables.sorted(cluster.spared) or nil
	record.previous_urls = known.previous_urls or previous_urls(history, cluster.replaces, cluster_id)
	return record
end

return successor
