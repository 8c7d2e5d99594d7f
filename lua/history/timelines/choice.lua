-- Chooses backups: what `latest` stands for, the alternative to a recovery, and those that retention keeps. Pure.
-- SPDX-License-Identifier: MIT
local ancestry = require "history.timelines.ancestry"
local archive = require "history.points.archive"
local backup_order = require "history.timelines.backup_order"
local forks = require "history.timelines.forks"
local tables = require "util.tables"

local choice = {}

---@class Latest
---@field backup Stored?  nil if no backup qualifies
---@field doubt "unrelated"|"foreign"|"fork"|"fell"|nil  why an operator has to choose
---@field others Stored[]  the alternatives; without a doubt, the last backups of earlier lives

-- A bootstrap or a rollback may have put less data in the place of more, so their backups are compared by revision.
local function check_predecessors(history, head)
	local cluster, ends, lives = history.clusters[head.cluster_id], {}, {}
	local began = ancestry.first_date(cluster)
	for _, backup in ipairs(history.backups) do
		local other = history.clusters[backup.cluster_id]
		local precedes = other == cluster or other.family ~= cluster.family and other.backups[#other.backups].at < began
		if precedes and backup.timeline ~= head.timeline and not backup.corrupt then ends[backup.timeline] = backup end
	end
	local best = head
	local _, head_reached = archive.beyond(history, head)
	for _, name in ipairs(tables.sorted(ends)) do
		local backup = ends[name]
		local _, reached = archive.beyond(history, backup)
		if (backup.revision > head.revision or reached > head_reached) and not backup_order.is_lag(backup, head) then
			return { backup = head, doubt = "fell", others = { backup } }
		end
		if backup.revision > best.revision then best = backup end
		if backup.cluster_id == head.cluster_id
			and backup_order.metadata_of(backup).life ~= backup_order.metadata_of(head).life then
			table.insert(lives, backup)
		end
	end
	return { backup = best, others = lives }
end

local function newest_per_family(history)
	local newest, list = {}, {}
	for _, backup in ipairs(history.backups) do
		if not backup.corrupt then newest[history.clusters[backup.cluster_id].family] = backup end
	end
	for _, backup in ipairs(history.backups) do
		list[#list + 1] = newest[history.clusters[backup.cluster_id].family] == backup and backup or nil
	end
	return list
end

---Returns the backup that `latest` stands for.
---@param history History
---@param own string[]  the clusters that this node was a member of, oldest first
---@return Latest
function choice.latest(history, own)
	local families = newest_per_family(history)
	local home = backup_order.last_of(own, function(id) return forks.heads(history, id)[1] end)
	if not home and (own[1] or #families ~= 1) then
		return { backup = families[#families], doubt = own[1] and "foreign" or "unrelated", others = families }
	end
	local heads = forks.heads(history, home or families[1].cluster_id, home)
	local head = heads[#heads]
	if heads[2] and forks.has_writes(history, head) then return { backup = head, doubt = "fork", others = heads } end
	return check_predecessors(history, head)
end

---Returns the newest good backup of a cluster.
---@param history History
---@param cluster_id string
---@param date number?  ignore those that are dated later
---@return Stored?
function choice.last_good(history, cluster_id, date)
	return history.clusters[cluster_id] and backup_order.last_of(history.clusters[cluster_id].backups, function(backup)
		return backup_order.is_good(backup) and backup.at <= (date or math.huge)
	end)
end

-- A backup in a newer format counts too. So does one from before the disks were rolled back, if it holds more. The
-- second result is a fuller backup of another life, which may have been given up on purpose.
local function fullest_of(cluster)
	local function usable(backup) return backup.whole and not backup.corrupt and (backup.meta or backup.opaque) end
	local newest = backup_order.last_of(cluster.backups, usable)
	local best, earlier = newest, nil
	for _, backup in ipairs(cluster.backups) do
		if usable(backup) and backup.revision > newest.revision then
			local life, current = backup_order.metadata_of(backup).life, backup_order.metadata_of(newest).life
			if life and current and life ~= current then
				earlier = backup
			elseif backup.revision > best.revision then
				best = backup
			end
		end
	end
	return best, earlier
end

---Returns the good backup that a survivor of this cluster competes with, and the revision that the survivor needs to
---hold as much. No revision is enough beside a successor that has writes of its own. The other side of a fork is
---neither newer nor older, and is returned apart.
---@param history History
---@param cluster_id string
---@return Stored? best, integer? needed, Stored? forked
function choice.best_backup(history, cluster_id)
	local cluster = history.clusters[cluster_id]
	if not cluster then return nil end
	local heads, best, forked = forks.heads(history, cluster_id, cluster_id), fullest_of(cluster)
	local needed = best and best.revision or 0
	local continues = backup_order.last_of(heads, function(head) return head.cluster_id == cluster_id end)
	for _, head in ipairs(heads) do
		local other = history.clusters[head.cluster_id]
		local backup = other ~= cluster and not ancestry.covers(cluster, head) and fullest_of(other)
		local point = other.replaces[cluster_id]
		if backup and (continues or not point) then
			forked = backup
		elseif backup then
			local revision = forks.has_writes(history, backup) and math.maxinteger or point.revision
			if revision > needed then best, needed = backup, revision end
		end
	end
	return best, best and needed, forked
end

---Returns the names of the backups that retention must keep: the last, and the last good one, of each timeline.
---@param history History
---@param current Stored  its timeline goes on, and is left out
---@return string[]
function choice.ends(history, current)
	local last, last_good, names = {}, {}, {}
	for _, backup in ipairs(history.clusters[current.cluster_id].backups) do
		if backup.timeline ~= current.timeline and backup.whole and not backup.corrupt then
			last[backup.timeline], last_good[backup.timeline] = backup, backup.meta and backup or last_good[backup.timeline]
		end
	end
	for timeline, backup in pairs(last) do names[backup.name], names[(last_good[timeline] or backup).name] = true, true end
	return tables.sorted(names)
end

return choice
