-- Finds a rollback that the store records, but whose cluster was lost before its first backup.
--
-- Invariant: `latest` does not bring back writes that an operator has discarded, and discards none that the operator
-- did not know of. The same holds for the command that `diagnose` recommends beside a survivor of the old cluster.
-- SPDX-License-Identifier: MIT
local ancestry = require "history.timelines.ancestry"
local archive = require "history.points.archive"
local backup_order = require "history.timelines.backup_order"
local backups = require "history.backups"
local clock = require "history.points.clock"
local database = require "etcd.storage.database"
local forks = require "history.timelines.forks"
local points = require "history.points.points"
local shell = require "util.shell"
local tables = require "util.tables"

local rollback = {}

local UNDO = "To restore the writes that it discarded, run `%s`"
local RECOVERY_WARNING = "An operator has rolled this cluster back to revision %d, which created cluster %s. A "
	.. "recovery undoes that rollback, and brings back the writes that it discarded. To keep the rollback, restore %s "
	.. "instead."

---@class RestoreTargetRecord  What an operator restored. Empty for the newest data.
---@field revision integer?
---@field index integer?  in the WAL archive of the record's `source`; nil for that snapshot alone, or a file
---@field time integer?  Unix time of the last mark that was restored

---@class Rollback
---@field cluster_id string  of the restored cluster
---@field backup Stored
---@field point RestorePoint|false  false for the snapshot alone
---@field target RestoreTargetRecord
---@field summary string
---@field undo string  how to restore what it discarded

---@class RolledBack  A cluster that a rollback has replaced.
---@field record TimelineRecord  of the rollback
---@field discarded integer  the revision up to which its data was certainly given up, or 0
---@field backed_up boolean  the restored cluster, or a successor of it, has a backup
---@field warning string  for a recovery

-- A restore on a minority of the nodes never had quorum, and may have been given up.
local function is_complete(cluster)
	return #tables.sorted(cluster.members) > #(cluster.record.peer_urls or {}) // 2
end

---Returns whether an operator made a restore. An automatic one by an earlier release cannot be told from that.
---@param record TimelineRecord?
---@return boolean
function rollback.is_manual(record)
	return record ~= nil and (record.target or record.steps) ~= nil and not record.automatic and not record.derived
end

-- Earlier releases recorded no target, but began a whole number of steps above it.
---@return RestoreTargetRecord
local function target_of(record)
	return record.target or { revision = math.max(0, record.first_revision - record.steps * ancestry.STEP) }
end

local function is_file(record)
	return not backups.parse((record.source or "") .. ".db")
end

-- A file that was copied from the store has the name of its backup.
local function source_of(history, record)
	return tables.find(history.backups, "name", (tostring(record.source):gsub("%.db$", "")))
end

-- Returns whether the store has received nothing newer since a cluster began. New nodes that restore a file of an
-- unknown cluster record no predecessor, so only the time tells.
local function follows(history, cluster, newest)
	local function is_related(backup) return ancestry.related(history, cluster.id, backup.cluster_id) end
	if backup_order.last_of(history.backups, is_related) then
		return ancestry.covers(cluster, newest)
			and archive.revision(history, newest.cluster_id) <= cluster.replaces[newest.cluster_id].revision
	end
	local series = archive.beyond(history, newest)
	return is_file(cluster.record)
		and (cluster.record.began or 0) + clock.TOLERANCE >= math.max(newest.at, series and series.tip.at or 0)
end

-- Returns an operator's last restore, among those without a backup. One of the newest data counts from its first node.
---@param lost string?  a cluster whose backups are unusable
---@return TimelineRecord?
local function last_restore(history, newest, lost)
	local last
	for _, cluster in ipairs(ancestry.sorted_clusters(history)) do
		local record = cluster.record
		local counts = record and rollback.is_manual(record) and not record.drill
			and (cluster.id == lost or not backup_order.newest_of(cluster))
			and (is_complete(cluster) or not target_of(record).revision) and follows(history, cluster, newest)
			and not forks.is_ended(history, cluster.id)
		if record and counts and (not last or record.first_revision > last.first_revision) then last = record end
	end
	return last
end

-- The revision of a record without a target is too low if compaction had removed the last rows of its snapshot.
local function revision_of(history, record)
	local source = not record.target and source_of(history, record)
	return math.max(target_of(record).revision, source and source.revision or 0)
end

local function discards_writes(history, record, newest)
	local series, reached = archive.beyond(history, newest)
	if not record.target or is_file(record) then return revision_of(history, record) < reached end
	return record.source ~= newest.name or series ~= nil and (record.target.index or 0) < series.tip.last
end

-- A snapshot may hold more than its name says.
local function may_end_at(backup, revision)
	local position = backup.meta.archive
	return not position or revision <= backup.revision + position.index_limit - position.index
end

---@return Stored?, RestorePoint|false|string
local function from_backup(store, history, record, backup)
	local index, revision, point, message = target_of(record).index, revision_of(history, record), nil, nil
	if index or not record.target and not is_file(record) and revision > backup.revision then
		point, message = points.find(store, history, backup, index and { index = index } or { revision = revision })
	end
	if point then return point.backup, point end
	if not index and backup_order.is_good(backup) and (not message or may_end_at(backup, revision)) then
		return backup, false
	end
	return nil, message or ("backup %s is missing or damaged"):format(backup.name)
end

-- A revision identifies a cluster's data, unless that cluster was bootstrapped more than once.
---@return Stored?, RestorePoint|false|nil
local function from_parent(store, history, record)
	local list, revision = (history.clusters[record.parent] or {}).backups or {}, target_of(record).revision
	local last, same = list[#list], tables.find(list, "revision", revision)
	if not last or archive.timeline(history, list[1]) ~= archive.timeline(history, last) then return nil end
	local exact = same and backup_order.is_good(same)
		and ((same.meta.archive or {}).revision_limit or revision) == revision
	if exact then return same, false end
	local point = points.find(store, history, last, { revision = revision })
	return point and point.backup.cluster_id == record.parent and point.backup or nil, point
end

-- Returns the backup and the point that repeat a restore, or nil and why there are none.
---@return Stored?, any
local function point_of(store, history, record)
	local source = source_of(history, record)
	if source then return from_backup(store, history, record, source) end
	if not is_file(record) then return nil, ("backup %s is missing or damaged"):format(record.source) end
	local backup, point = from_parent(store, history, record)
	if backup then return backup, point end
	return nil, ("that was restored from %s, which the store is not known to hold. To keep the rollback, run "
		.. "`%s` with the path of that file"):format(record.source, points.command(shell.word(record.source), history.spell))
end

local function command(history, backup, position)
	return points.command(points.arguments(backup, position), history.spell)
end

local function undo(history, newest)
	local base, position = points.newest(history, newest)
	return UNDO:format(command(history, base or newest, position))
end

local function refusal(store, history, record, newest, cause)
	local revision = target_of(record).revision
	if is_file(record) and points.find(store, history, newest, { revision = revision }) then
		cause = ("%s. If the file holds this cluster's data, `%s` needs no file")
			:format(cause, points.command(("latest --to-revision %d"):format(revision), history.spell))
	end
	return ("%s. %s"):format(cause, undo(history, newest))
end

---Returns the rollback that `latest` stands for, false if there is none, or nil and why it cannot be restored.
---@param store BackupStore
---@param history History
---@param newest Stored  what `latest` would be otherwise
---@return Rollback|false|nil, string?
function rollback.find(store, history, newest)
	local record = last_restore(history, newest)
	if not record or not target_of(record).revision or not discards_writes(history, record, newest) then return false end
	local summary = ("%s records a rollback to revision %d, as cluster %s, which has no backup"):format(store.what,
		revision_of(history, record), record.cluster_id)
	local backup, point = point_of(store, history, record)
	if not backup then return nil, ("%s, but %s"):format(summary, refusal(store, history, record, newest, point)) end
	return { cluster_id = record.cluster_id, backup = backup, point = point, target = target_of(record), summary = summary,
		undo = undo(history, newest) }
end

---Returns advice for a refusal, if the newest point that is left has writes that a recorded rollback discarded.
---@param history History
---@param base Stored  with `position`, that point; see points.newest
---@param position {index: integer}?
---@param unusable Stored?  the backup that was refused
---@return string?
function rollback.advice(history, base, position, unusable)
	local record = last_restore(history, base, unusable and unusable.cluster_id)
	local target = record and record.target or {}
	local source = target.revision and discards_writes(history, record, base) and source_of(history, record)
	if not source or source == unusable or not backup_order.is_good(source) then return nil end
	return ("To keep the rollback to revision %d, run `%s`. %s"):format(target.revision,
		command(history, source, target.index and { index = target.index }), UNDO:format(command(history, base, position)))
end

-- Returns the clusters that an operator has put in the place of one, oldest first, without their own successors.
---@return ClusterHistory[]
local function replacements(history, cluster_id)
	local outlived = forks.records(history, cluster_id).forks
	local list = tables.filter(ancestry.sorted_clusters(history), function(cluster)
		local record = cluster.replaces[cluster_id] and cluster.record
		return record and not (record.drill or record.automatic or outlived[cluster.id])
			and not ancestry.replaced(history, record.parent or cluster_id)[cluster_id]
			and (is_complete(cluster) or not (record.target or {}).revision) and not forks.is_ended(history, cluster.id)
	end)
	table.sort(list, function(a, b) return a.first_revision < b.first_revision end)
	return list
end

-- Returns the last rollback that was not undone, and the highest revision that the cluster was known to have.
---@return TimelineRecord?, integer
local function standing_rollback(history, cluster_id)
	local last, known = nil, 0
	for _, cluster in ipairs(replacements(history, cluster_id)) do
		local record = assert(cluster.record)
		if (record.target or {}).revision then
			last, known = record, math.max(known, cluster.replaces[cluster_id].revision)
		elseif last and record.first_revision - (record.steps or 0) * ancestry.STEP > last.target.revision then
			last, known = nil, 0
		end
	end
	return last, known
end

-- Only `restore --cluster` learns where the old cluster ended, and only supervisors record that it went on after all.
-- A cluster that was bootstrapped again has the old ID, so any later sign of life counts, whatever its revision.
local function is_certain(record, old, quorum_at)
	local began = (record.began or 0) + clock.TOLERANCE
	local ordered = #(record.peer_urls or {}) == 1 and #(record.previous_urls or {}) > 1
	return ordered and (quorum_at or 0) <= began
		and not tables.any(old.backups, function(backup) return backup.at > began end)
end

---Returns the rollback that a recovery of a cluster would undo.
---@param history History
---@param cluster_id string
---@param quorum_at number?  Unix time at which this node last saw that cluster with quorum
---@return RolledBack?
function rollback.of_cluster(history, cluster_id, quorum_at)
	local record, known = standing_rollback(history, cluster_id)
	if not record then return nil end
	local id, target = record.cluster_id, target_of(record)
	local backed_up = tables.any(history.clusters, function(cluster)
		return (cluster.id == id or cluster.replaces[id]) and backup_order.newest_of(cluster)
	end)
	local source = backed_up and "latest"
		or ("%s%s"):format(record.source, target.index and " --to-index " .. target.index or "")
	return { record = record, backed_up = backed_up, warning = RECOVERY_WARNING:format(target.revision, id, source),
		discarded = known > target.revision and is_certain(record, history.clusters[cluster_id], quorum_at) and known or 0 }
end

---Returns the point of a recorded rollback that has an identity; see points.identified.
---@param store BackupStore
---@param history History
---@param identity string
---@return RestorePoint?
function rollback.identified(store, history, identity)
	for _, record in ipairs(history.records) do
		local target, backup, point = rollback.is_manual(record) and target_of(record) or {}, nil, nil
		if target.revision then backup, point = point_of(store, history, record) end
		if backup and point and points.identity(point, target.index, target.revision) == identity then return point end
	end
end

---Returns the field `target` for the record of an operator's restore.
---@param staged StagedSnapshot
---@return RestoreTargetRecord
function rollback.target(staged)
	local meta, point = staged.source.metadata, staged.point
	if not meta then return { revision = database.revision(staged.file) or 1 } end
	if not staged.chosen then return {} end
	if not point then return { revision = meta.revision } end
	return { revision = point.revision, index = point.index, time = point.time and math.floor(point.time) }
end

return rollback
