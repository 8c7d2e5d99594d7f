-- Detects forks, and compares their sides. Pure.
--
-- A replaced cluster has forked if it stored a file that its successor does not cover (ancestry.covers). Such a
-- backup makes `latest` ambiguous whatever its date, but proves that the cluster still had quorum only if it is dated
-- after the successor began. An archive file shows a fork only if it has such a date.
--
-- The records are empty files whose names say all. Earlier releases ignore them.
--	OLD-NEW.fork         OLD had quorum after its successor NEW began
--	OLD-NEW.kept         OLD had quorum when NEW began, and keeps its name and marker
--	ONE-OTHER-N.ended    an operator gave up ONE for OTHER, when its newest backup had the sequence number N
-- SPDX-License-Identifier: MIT
local ancestry = require "history.timelines.ancestry"
local archive = require "history.points.archive"
local backup_order = require "history.timelines.backup_order"
local tables = require "util.tables"

local forks = {}

---@class ForkRecords  Each field is a set of hexadecimal cluster IDs.
---@field forks table<string, true>  successors beside which the cluster had quorum
---@field kept table<string, true>  successors that must not take its name, or must give it back
---@field spared table<string, true>  ancestors whose name it must not take
---@field inherited table<string, true>  clusters that were given up for it
---@field yielded table<string, true>  clusters for which it was given up

---@class ForkSide
---@field id string  hexadecimal
---@field revision integer?
---@field record TimelineRecord?

---@class Fork
---@field cluster_id string  of the other side, hexadecimal
---@field writes integer?  about how many only this node's side has
---@field other_writes integer?
---@field keep string?  the side with more writes, if that is known
---@field command string?  that ends the fork on this node; only on the side with fewer writes
---@field text string
---@field advice string

local CLOCK_SKEW = 60 -- seconds
local ABANDONED_AFTER = 86400 -- seconds for which one side of a fork goes on alone until the other is out of use
local REJOIN = "stop the service and run `%s` on each of its nodes, and start the service again"
local FORK_RECORD = "^([0-9a-f]+)%-([0-9a-f]+)%.(%l+)$"
local ENDED_RECORD = "^([0-9a-f]+)%-([0-9a-f]+)%-(%d+)%.ended$"

---Returns the name of the record that a cluster was given up for another.
---@param history History
---@param cluster_id string
---@param other string
---@return string
function forks.ended_name(history, cluster_id, other)
	return ("%s-%s-%d.ended"):format(cluster_id, other, backup_order.next_sequence(history, cluster_id) - 1)
end

---Returns whether an operator gave up a cluster, and it has taken no backup since.
---@param history History
---@param cluster_id string
---@return boolean
function forks.is_ended(history, cluster_id)
	for _, name in ipairs(history.files or {}) do
		local ended, _, sequence = name:match(ENDED_RECORD)
		if ended == cluster_id and backup_order.next_sequence(history, ended) <= tonumber(sequence) + 1 then return true end
	end
	return false
end

---Returns when a successor began, as a time that compares with those of an older cluster. That is never, if the
---successor knew a backup of the older one that is dated later: then one of their clocks is wrong.
---@param history History
---@param successor_id string
---@param cluster_id string
---@return number?  Unix time; nil if there is no record of it
function forks.began(history, successor_id, cluster_id)
	local successor, cluster = history.clusters[successor_id], history.clusters[cluster_id]
	local record = successor and successor.record
	if not record or not record.began then return record and record.kind == "restore" and math.huge or nil end
	for _, backup in ipairs(cluster and cluster.backups or {}) do
		if backup.at > record.began + CLOCK_SKEW and ancestry.covers(successor, backup) then return math.huge end
	end
	return record.began
end

---Returns whether a backup's cluster has taken writes since it began, in that backup or in its WAL archive.
---@param history History
---@param backup Stored
---@return boolean
function forks.has_writes(history, backup)
	local record = history.clusters[backup.cluster_id].record
	return not record or record.derived or backup.revision ~= record.first_revision
		or archive.revision(history, backup.cluster_id) > backup.revision
end

-- A cluster without writes is still in use while it takes backups.
local function is_unchanged(seen, other)
	return seen ~= nil and seen.revision == other.revision and (seen.taken or other.at) == other.at
end

-- Both dates come from one cluster's clock, and one in the future proves nothing.
local function outlasts(history, backup, other)
	local seen = (backup_order.metadata_of(backup).forks or {})[other.cluster_id]
	return is_unchanged(seen, other) and backup.at - seen.since >= ABANDONED_AFTER and backup.at <= history.now
end

-- Returns the entries that pass, or all if none does.
local function prefer(list, wanted)
	local kept = {}
	for _, entry in ipairs(list) do kept[#kept + 1] = wanted(entry) and entry or nil end
	return kept[1] and kept or list
end

-- Returns the newest backup of each related cluster whose data no successor has taken over.
local function tips(history, cluster_id)
	local list = {}
	for _, cluster in ipairs(ancestry.sorted_clusters(history)) do
		list[#list + 1] = ancestry.related(history, cluster.id, cluster_id) and backup_order.newest_of(cluster) or nil
	end
	list = prefer(list, function(backup) return not ancestry.is_covered(history, backup) end)
	list = prefer(list, function(backup) return not forks.is_ended(history, backup.cluster_id) end)
	table.sort(list, function(a, b) return a.revision < b.revision or a.revision == b.revision and a.name < b.name end)
	return prefer(list, function(backup) return forks.has_writes(history, backup) end)
end

---Returns the newest backup of each timeline in use among a cluster's relatives. More than one is a fork.
---@param history History
---@param cluster_id string
---@param own string?  a cluster that is known to be in use
---@return Stored[]
function forks.heads(history, cluster_id, own)
	local list = tips(history, cluster_id)
	return prefer(list, function(backup)
		return backup.cluster_id == own
			or not backup_order.last_of(list, function(other) return outlasts(history, other, backup) end)
	end)
end

---Returns the field `forks` for a new backup: since when each other side of a fork has not advanced.
---@param history History  including the new backup
---@param backup Stored
---@return table<string, {revision: integer, taken: integer?, since: integer}>?
function forks.idle_sides(history, backup)
	local before = backup_order.last_of(history.clusters[backup.cluster_id].backups,
		function(other) return other ~= backup and other.meta ~= nil end)
	local inherited, sides = before and before.meta.forks or {}, {}
	for _, other in ipairs(tips(history, backup.cluster_id)) do
		local seen = inherited[other.cluster_id]
		local unchanged = is_unchanged(seen, other) and seen.since <= backup.at
		if other.cluster_id ~= backup.cluster_id then
			sides[other.cluster_id] = unchanged and seen
				or { revision = other.revision, taken = math.floor(other.at), since = math.floor(backup.at) }
		end
	end
	return next(sides) and sides or nil
end

---Earlier releases recorded only the parent, so nothing but dates says that a restore replaced another one of
---that parent. Returns the newest backup of such another cluster.
---@param history History
---@param backup Stored
---@return Stored?
function forks.unproven_sibling(history, backup)
	local line = {}
	local cluster = history.clusters[backup.cluster_id] ---@type ClusterHistory?
	while cluster and not line[cluster.id] do
		local record = cluster.record
		line[cluster.id] = true
		local proven = record and not record.derived and ancestry.replaced(history, cluster.id)
		for id in pairs(proven or {}) do line[id] = true end
		cluster = record and history.clusters[record.parent]
	end
	for _, id in ipairs(tables.sorted(ancestry.replaced(history, backup.cluster_id))) do
		local other = not line[id] and backup_order.last_of(history.clusters[id].backups, backup_order.is_good)
		if other then return other end
	end
end

-- Returns whether a backup or an archive file shows that its cluster went on after a successor began. The date excludes
-- an earlier file that the successor merely could not see.
local function shows_fork(file, successor, began)
	return file and began and file.at > began and not ancestry.covers(successor, file)
end

---Returns the series of a replaced cluster that went on after its successor began. Its snapshots may not show that yet.
---@param history History
---@param successor ClusterHistory
---@param backup_at number  the date of the successor's newest backup; used if no record says when it began
---@param newest_at number  the date of its newest data
---@return Series?
function forks.in_archive(history, successor, backup_at, newest_at)
	local since = math.max(successor.record and successor.record.began or backup_at, newest_at - ABANDONED_AFTER)
	for id in pairs(successor.replaces) do
		local series = not forks.is_ended(history, id) and archive.current(history, id)
		if series and series.bases[1] and shows_fork(series.tip, successor, since) then return series end
	end
end

-- A backup proves that its cluster had quorum at its date, unless that date is in the future.
local function backed_up_since(history, cluster, successor)
	local newest = backup_order.newest_of(cluster)
	return shows_fork(newest, successor, forks.began(history, successor.id, cluster.id)) and newest.at <= history.now
end

---Returns what the history knows of a cluster's forks.
---@param history History
---@param cluster_id string
---@return ForkRecords
function forks.records(history, cluster_id)
	local found = { forks = {}, kept = {}, spared = {}, inherited = {}, yielded = {} }
	local own = history.clusters[cluster_id]
	for _, name in ipairs(history.files or {}) do
		local old, new, kind = name:match(FORK_RECORD)
		if old == cluster_id and kind == "fork" then found.forks[new] = true end
		if old == cluster_id and kind == "kept" then found.forks[new], found.kept[new] = true, true end
		if new == cluster_id and kind == "kept" then found.spared[old] = true end
		local ended, heir = name:match(ENDED_RECORD)
		if heir == cluster_id and forks.is_ended(history, ended) then found.inherited[ended] = true end
		if ended == cluster_id then found.yielded[heir] = true end
	end
	for id, other in pairs(own and history.clusters or {}) do
		if other.spared[cluster_id] then found.forks[id], found.kept[id] = true, true end
		if other.replaces[cluster_id] and backed_up_since(history, own, other) then found.forks[id] = true end
		found.spared[id] = found.spared[id] or own.spared[id]
	end
	return found
end

---Returns the names of the records that the store lacks.
---@param history History
---@param cluster_id string
---@param records ForkRecords
---@return string[]
function forks.unpublished(history, cluster_id, records)
	local names = {}
	for _, id in ipairs(tables.sorted(records.forks)) do
		local name = ("%s-%s.%s"):format(cluster_id, id, records.kept[id] and "kept" or "fork")
		names[#names + 1] = not tables.contains(history.files, name) and name or nil
	end
	return names
end

-- Each timeline starts whole steps above its source, so revisions differ by writes only within a step.
local function ahead(revision, other)
	return (revision - other + ancestry.STEP // 2) % ancestry.STEP - ancestry.STEP // 2
end

local function common_revision(own, other)
	local child = own.record and own.record.parent == other.id and own.record
		or other.record and other.record.parent == own.id and other.record
	return child and not child.derived and child.first_revision or nil
end

---Compares the two sides of a fork.
---@param own ForkSide
---@param other ForkSide
---@param command string?  that makes this node rejoin; nil if it cannot reach the other side
---@return Fork
function forks.compare(own, other, command)
	local fork, base = { cluster_id = other.id }, common_revision(own, other)
	local lead = own.revision and other.revision and ahead(own.revision, other.revision) or 0
	fork.keep = lead > 0 and own.id or lead < 0 and other.id or nil
	fork.text = ("this node's cluster %s and cluster %s are a fork: two clusters with a common origin")
		:format(own.id, other.id)
	if base and own.revision and other.revision then
		fork.writes, fork.other_writes = math.max(0, ahead(own.revision, base)), math.max(0, ahead(other.revision, base))
		fork.text = ("%s. Writes that only one side has: about %d in %s, and %d in %s"):format(fork.text, fork.writes, own.id,
			fork.other_writes, other.id)
	elseif fork.keep then
		fork.text = ("%s. Cluster %s has taken about %d more writes"):format(fork.text, fork.keep, math.abs(lead))
	end
	if fork.keep then fork.text = fork.text .. ", including the supervisors' own writes" end
	if fork.keep == own.id then
		fork.advice = ("keep this node's cluster, which has more writes. Copy any keys that you need from cluster %s, then "
			.. "stop it"):format(other.id)
	elseif fork.keep then
		fork.command = command
		fork.advice = ("keep cluster %s, which has more writes. Copy any keys that you need from this node's cluster, then "
			.. "%s"):format(other.id, command and REJOIN:format(command) or "stop it")
	else
		fork.advice = "find out which cluster the clients use, stop the other one and keep its data"
	end
	return fork
end

return forks
