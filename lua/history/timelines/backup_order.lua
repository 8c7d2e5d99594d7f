-- The order of the backups of one cluster ID, and the timelines that they belong to. Pure.
-- SPDX-License-Identifier: MIT
local backups = require "history.backups"

local backup_order = {}

local MAX_LAG = 60 -- seconds by which the member behind a backup without `sequence` may have trailed the others

function backup_order.metadata_of(backup)
	return backup.meta or {}
end

function backup_order.is_good(backup)
	return backup.whole and backup.meta ~= nil and not backup.corrupt
end

function backup_order.last_of(list, wanted)
	for i = #list, 1, -1 do
		if wanted(list[i]) then return list[i] end
	end
end

-- A damaged backup counts, because an operator has to accept the loss of what it held.
function backup_order.newest_of(cluster)
	return backup_order.last_of(cluster.backups, function(backup) return not backup.corrupt end)
end

---Returns whether `backup` is newer than `other`, using only names and dates. Compares revisions if they differ within
---one cluster, and otherwise dates. Returns nil if it has to compare dates and one is in the future.
---@param backup {name: string?, taken: number}
---@param other {name: string?, taken: number}
---@param now number
---@return boolean?
function backup_order.is_newer(backup, other, now)
	local first, second = backups.parse((backup.name or "") .. ".db"), backups.parse((other.name or "") .. ".db")
	if first and second and first.cluster_id == second.cluster_id and first.revision ~= second.revision then
		return first.revision > second.revision
	end
	if math.max(backup.taken, other.taken) <= now then return backup.taken > other.taken end
end

-- Sorts the entries of each group among the positions that they have. Entries without a group stay.
function backup_order.sort_groups(list, group_of, before)
	local groups = {}
	for position, entry in ipairs(list) do
		local key = group_of(entry)
		if key then
			groups[key] = groups[key] or { positions = {}, entries = {} }
			table.insert(groups[key].positions, position)
			table.insert(groups[key].entries, entry)
		end
	end
	for _, group in pairs(groups) do
		table.sort(group.entries, before)
		for i, position in ipairs(group.positions) do list[position] = group.entries[i] end
	end
end

local function insert_by_revision(list, backup)
	local life = backup_order.metadata_of(backup).life
	for i, other in ipairs(list) do
		if backup_order.metadata_of(other).life == life and other.revision >= backup.revision then
			return table.insert(list, i, backup)
		end
	end
	table.insert(list, backup)
end

-- Dates order only what nothing else does: different lives, and backups without `sequence`.
function backup_order.in_order(list, now)
	local ordered = {}
	table.sort(list, backups.older)
	for _, backup in ipairs(list) do
		if backup.at > now then insert_by_revision(ordered, backup) else table.insert(ordered, backup) end
	end
	local position = {}
	for i, backup in ipairs(ordered) do position[backup] = i end
	backup_order.sort_groups(ordered,
		function(backup) return backup_order.metadata_of(backup).sequence and (backup.meta.life or "") end,
		function(a, b)
			if a.meta.sequence ~= b.meta.sequence then return a.meta.sequence < b.meta.sequence end
			if a.revision ~= b.revision then return a.revision < b.revision end
			return position[a] < position[b]
		end)
	return ordered
end

-- Returns whether a fall of the revision between two backups may only mean that they came from different members.
function backup_order.is_lag(earlier, backup)
	local first, second = backup_order.metadata_of(earlier), backup_order.metadata_of(backup)
	return earlier.cluster_id == backup.cluster_id and first.life == second.life
		and not (first.sequence and second.sequence) and backup.at - earlier.at <= MAX_LAG
end

-- Backups that record no life belong to the one that surrounds them, or else to one of their own.
local function lives_of(list)
	local lives, following, previous = {}, {}, 0
	for i = #list, 1, -1 do following[i] = backup_order.metadata_of(list[i]).life or following[i + 1] end
	for i, backup in ipairs(list) do
		previous = backup_order.metadata_of(backup).life and i or previous
		lives[i] = lives[previous] == following[i] and following[i] or backup_order.metadata_of(backup).life or previous
	end
	return lives
end

-- A timeline ends where the life changes or the revision falls. Pruning can hide a fall, so backups also list the ends.
function backup_order.name_timelines(cluster)
	local lives, ends, previous, count = lives_of(cluster.backups), {}, {}, 0
	for _, backup in ipairs(cluster.backups) do
		for _, name in ipairs(backup_order.metadata_of(backup).protected or {}) do ends[name] = true end
	end
	for i, backup in ipairs(cluster.backups) do
		local before = previous[lives[i]]
		if before and not ends[before.name] and before.revision <= backup.revision then
			backup.timeline = before.timeline
		else
			count = count + 1
			backup.timeline = count == 1 and cluster.id or ("%s.%d"):format(cluster.id, count)
		end
		previous[lives[i]] = backup
	end
end

---Returns the field `sequence` for a cluster's next backup.
---@param history History
---@param cluster_id string
---@return integer
function backup_order.next_sequence(history, cluster_id)
	local highest = 0
	for _, backup in ipairs(history.clusters[cluster_id] and history.clusters[cluster_id].backups or {}) do
		highest = math.max(highest, backup_order.metadata_of(backup).sequence or 0)
	end
	return highest + 1
end

return backup_order
