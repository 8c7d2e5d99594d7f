-- The history of a cluster across restores: which data is newest, what descends from what, and what the next revision
-- is. Pure. See docs/reference/timelines.md.
--
-- A bootstrap, a restore and a recovery each begin a timeline. The last two always get a new cluster ID, so ancestry is
-- a relation between cluster IDs, which are hexadecimal here. One ID has several timelines only if it was bootstrapped
-- again or all its disks were rolled back.
-- SPDX-License-Identifier: MIT
local backups = require "cluster.backups"
local check = require "util.check"
local etcd = require "core.etcd"
local tokens = require "etcd.tokens"

local timelines = {}

---A new timeline starts a whole number of steps above its source, so that nodes agree despite small differences.
timelines.STEP = 1000000000

local ABANDONED_AFTER = 86400 -- seconds for which one side of a fork goes on alone until the other is out of use
local MAX_LAG = 60 -- seconds by which the member behind a backup without `sequence` may have trailed the others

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
---@field derived boolean?  reconstructed from a marker, or from what an earlier release stored
---@field backup_by string[]?  the initial members, if one of them must take a backup at once
---@field unpublished boolean?  the store does not have this node's record yet

---@class ClusterHistory
---@field id string
---@field backups Stored[]  those with a metadata file, oldest first
---@field record TimelineRecord?
---@field replaces table<string, TimelinePoint>
---@field members table<string, true>  the members that were restored
---@field first_revision integer  the highest that a record gives
---@field family string  the same for all clusters that are related

---@class History
---@field clusters table<string, ClusterHistory>
---@field backups Stored[]  oldest first
---@field now number
---@field stored Stored[]  the arguments of timelines.build
---@field records TimelineRecord[]
---@field unreadable string?  why some file could not be read; set by catalog.read

local function metadata_of(backup)
	return backup.meta or {}
end

local function is_good(backup)
	return backup.whole and backup.meta ~= nil and not backup.corrupt
end

local function last_of(list, wanted)
	for i = #list, 1, -1 do
		if wanted(list[i]) then return list[i] end
	end
end

-- A damaged backup counts, because an operator has to accept the loss of what it held.
local function newest_of(cluster)
	return last_of(cluster.backups, function(backup) return not backup.corrupt end)
end

local function sorted_clusters(history)
	local list = {}
	for i, id in ipairs(check.sorted(history.clusters)) do list[i] = history.clusters[id] end
	return list
end

-- Order within one cluster ID ---------------------------------------------------------------------

-- Sorts the entries of each group among the positions that they have. Entries without a group stay.
local function sort_groups(list, group_of, before)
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
	for i, other in ipairs(list) do
		if metadata_of(other).life == metadata_of(backup).life and other.revision >= backup.revision then
			return table.insert(list, i, backup)
		end
	end
	table.insert(list, backup)
end

-- Dates order only what nothing else does: different lives, and backups without `sequence`.
local function in_order(list, now)
	local ordered = {}
	table.sort(list, backups.older)
	for _, backup in ipairs(list) do
		if backup.at > now then insert_by_revision(ordered, backup) else table.insert(ordered, backup) end
	end
	local position = {}
	for i, backup in ipairs(ordered) do position[backup] = i end
	sort_groups(ordered, function(backup) return metadata_of(backup).sequence and (backup.meta.life or "") end,
		function(a, b)
			if a.meta.sequence ~= b.meta.sequence then return a.meta.sequence < b.meta.sequence end
			if a.revision ~= b.revision then return a.revision < b.revision end
			return position[a] < position[b]
		end)
	return ordered
end

-- Backups that record no life belong to the one that surrounds them, or else to one of their own.
local function lives_of(list)
	local lives, following, previous = {}, {}, 0
	for i = #list, 1, -1 do following[i] = metadata_of(list[i]).life or following[i + 1] end
	for i, backup in ipairs(list) do
		previous = metadata_of(backup).life and i or previous
		lives[i] = lives[previous] == following[i] and following[i] or metadata_of(backup).life or previous
	end
	return lives
end

-- A timeline ends where the life changes or the revision falls. Pruning can hide a fall, so backups also list the ends.
local function name_timelines(cluster)
	local lives, ends, previous, count = lives_of(cluster.backups), {}, {}, 0
	for _, backup in ipairs(cluster.backups) do
		for _, name in ipairs(metadata_of(backup).protected or {}) do ends[name] = true end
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

-- Ancestry ----------------------------------------------------------------------------------------

local function cluster_of(history, id)
	history.clusters[id] = history.clusters[id]
		or { id = id, backups = {}, replaces = {}, members = {}, family = id, first_revision = 0 }
	return history.clusters[id]
end

local function raise(points, id, revision, life, sequence)
	if not points[id] or points[id].revision < revision then
		points[id] = { revision = revision, life = life, sequence = sequence }
	end
end

-- An interrupted recovery that was repeated has two records, and the later one starts higher.
local function is_better(record, known)
	if not known or (record.parent ~= nil) ~= (known.parent ~= nil) then return not known or record.parent ~= nil end
	if record.derived ~= known.derived then return known.derived end
	return record.first_revision > known.first_revision
end

local function add_record(history, record)
	local cluster = cluster_of(history, record.cluster_id)
	cluster.record = is_better(record, cluster.record) and record or cluster.record
	cluster.first_revision = math.max(cluster.first_revision, record.first_revision)
	if record.member then cluster.members[record.member] = true end
	for id, point in pairs(record.replaces or {}) do
		if id ~= cluster.id then
			raise(cluster.replaces, cluster_of(history, id).id, point.revision, point.life, point.sequence)
		end
	end
end

local function group_families(history)
	for _, cluster in ipairs(sorted_clusters(history)) do
		for id in pairs(cluster.replaces) do
			local merged = history.clusters[id].family
			for _, other in pairs(merged ~= cluster.family and history.clusters or {}) do
				if other.family == merged then other.family = cluster.family end
			end
		end
	end
end

---Returns the record for an origin as earlier releases stored it.
---@param cluster_id string
---@param from string  `restored_from`: a backup name, or the ID of the recovered cluster
---@param began integer?
---@return TimelineRecord?
function timelines.derive(cluster_id, from, began)
	local backup, parent = backups.parse(from .. ".db"), from:match "^%x+"
	local revision = backup and backup.revision or 0
	return parent and parent ~= cluster_id and {
		cluster_id = cluster_id, kind = backup and "restore" or "recovery", parent = parent, source = backup and from,
		first_revision = revision + timelines.STEP, began = began, replaces = { [parent] = { revision = revision } },
		derived = true,
	} or nil
end

---Returns what a marker reveals of its cluster. Only its founder is known to have been restored.
---@param marker Marker
---@return TimelineRecord
function timelines.of_marker(marker)
	local id, steps, parent, name = etcd.hex(marker.cluster_id), tokens.steps(marker.token), tokens.parent(marker.token)
	local record = parent and timelines.derive(id, name or parent, marker.time)
		or { cluster_id = id, kind = "bootstrap", first_revision = 0, derived = true }
	if steps > 1 or tokens.of_file(marker.token) then
		record.first_revision = math.max(record.first_revision, timelines.STEP) + (steps - 1) * timelines.STEP
	end
	record.steps = steps
	local _, members = etcd.identify(marker.list, marker.token)
	for i, member in ipairs(marker.list) do
		if member.name == marker.founder then record.member = etcd.hex(members[i]) end
	end
	return record
end

local function first_date(cluster)
	local date = cluster.record and cluster.record.began or math.huge
	for _, backup in ipairs(cluster.backups) do date = math.min(date, backup.at) end
	return date
end

-- Earlier releases recorded only the parent, so dates have to tell which backups preceded the restore.
local function complete_derived(history, cluster)
	local began, record = first_date(cluster), cluster.record
	for _, other in pairs(history.clusters) do
		local related = other.family == cluster.family and other ~= cluster and not other.replaces[cluster.id]
		for _, backup in ipairs(related and other.backups or {}) do
			if backup.at <= began or backup.at > history.now and other.id == record.parent then
				raise(cluster.replaces, other.id, backup.revision)
			end
		end
	end
	if record.kind == "recovery" then
		cluster.first_revision = math.max(cluster.first_revision, cluster.replaces[record.parent].revision + timelines.STEP)
	end
end

local function ancestor_count(cluster)
	return #check.sorted(cluster.replaces)
end

local function order_history(history)
	local position = {}
	for _, cluster in pairs(history.clusters) do
		for i, backup in ipairs(cluster.backups) do
			position[backup], history.backups[#history.backups + 1] = i, backup
		end
	end
	table.sort(history.backups, backups.older)
	sort_groups(history.backups, function(backup) return history.clusters[backup.cluster_id].family end, function(a, b)
		local first, second = history.clusters[a.cluster_id], history.clusters[b.cluster_id]
		if first == second then return position[a] < position[b] end
		local difference = ancestor_count(first) - ancestor_count(second)
		return difference < 0 or difference == 0 and first.id < second.id
	end)
end

---Builds the history, and sets the field `timeline` of each backup.
---@param stored Stored[]  with `meta` if that could be read
---@param records TimelineRecord[]
---@param now number  Unix time
---@return History
function timelines.build(stored, records, now)
	local history = { clusters = {}, backups = {}, now = now, stored = stored, records = records }
	for _, record in ipairs(records) do add_record(history, record) end
	for _, backup in ipairs(stored) do
		local cluster, meta = cluster_of(history, backup.cluster_id), metadata_of(backup)
		if backup.json then table.insert(cluster.backups, backup) end
		local record = meta.timeline or meta.restored_from and timelines.derive(cluster.id, meta.restored_from)
		if record then add_record(history, record) end
	end
	group_families(history)
	for _, cluster in ipairs(sorted_clusters(history)) do
		cluster.backups = in_order(cluster.backups, now)
		name_timelines(cluster)
		if cluster.record and cluster.record.derived and cluster.record.parent then complete_derived(history, cluster) end
	end
	order_history(history)
	return history
end

---Returns whether two clusters are the same, or connected by restores and recoveries.
---@param history History
---@param first string
---@param second string
---@return boolean
function timelines.related(history, first, second)
	local a, b = history.clusters[first], history.clusters[second]
	return first == second or a ~= nil and b ~= nil and a.family == b.family
end

---Returns the IDs of the clusters that a cluster has replaced, directly or not.
---@param history History
---@param cluster_id string
---@return table<string, true>
function timelines.replaced(history, cluster_id)
	local found, queue = {}, { cluster_id }
	for _, id in ipairs(queue) do
		for earlier in pairs(history.clusters[id] and history.clusters[id].replaces or {}) do
			if not found[earlier] and earlier ~= cluster_id then found[earlier], queue[#queue + 1] = true, earlier end
		end
	end
	return found
end

-- Which data is newest ----------------------------------------------------------------------------

-- Returns whether a cluster began in the knowledge of this backup.
local function covers(cluster, backup)
	local point, meta = cluster.replaces[backup.cluster_id], metadata_of(backup)
	if not point or backup.revision > point.revision then return false end
	if meta.life and point.life and meta.life ~= point.life then return false end
	return (meta.sequence or 0) <= (point.sequence or math.huge)
end

local function is_covered(history, backup)
	for _, cluster in pairs(history.clusters) do
		if covers(cluster, backup) and newest_of(cluster) then return true end
	end
	return false
end

local function has_writes(history, backup)
	local record = history.clusters[backup.cluster_id].record
	return not record or record.derived or backup.revision ~= record.first_revision
end

-- A cluster without writes is still in use while it takes backups.
local function is_unchanged(seen, other)
	return seen ~= nil and seen.revision == other.revision and (seen.taken or other.at) == other.at
end

-- Both dates come from one cluster's clock, and one in the future proves nothing.
local function outlasts(history, backup, other)
	local seen = (metadata_of(backup).forks or {})[other.cluster_id]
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
	for _, cluster in ipairs(sorted_clusters(history)) do
		list[#list + 1] = timelines.related(history, cluster.id, cluster_id) and newest_of(cluster) or nil
	end
	list = prefer(list, function(backup) return not is_covered(history, backup) end)
	table.sort(list, function(a, b) return a.revision < b.revision or a.revision == b.revision and a.name < b.name end)
	return prefer(list, function(backup) return has_writes(history, backup) end)
end

---Returns the newest backup of each timeline in use among a cluster's relatives. More than one is a fork.
---@param history History
---@param cluster_id string
---@param own string?  a cluster that is known to be in use
---@return Stored[]
function timelines.heads(history, cluster_id, own)
	local list = tips(history, cluster_id)
	return prefer(list, function(backup)
		return backup.cluster_id == own or not last_of(list, function(other) return outlasts(history, other, backup) end)
	end)
end

---Returns the field `sequence` for a cluster's next backup.
---@param history History
---@param cluster_id string
---@return integer
function timelines.next_sequence(history, cluster_id)
	local highest = 0
	for _, backup in ipairs(history.clusters[cluster_id] and history.clusters[cluster_id].backups or {}) do
		highest = math.max(highest, metadata_of(backup).sequence or 0)
	end
	return highest + 1
end

---Returns the field `forks` for a new backup: since when each other side of a fork has not advanced.
---@param history History  including the new backup
---@param backup Stored
---@return table<string, {revision: integer, taken: integer?, since: integer}>?
function timelines.forks(history, backup)
	local before = last_of(history.clusters[backup.cluster_id].backups,
		function(other) return other ~= backup and other.meta ~= nil end)
	local inherited, forks = before and before.meta.forks or {}, {}
	for _, other in ipairs(tips(history, backup.cluster_id)) do
		local seen = inherited[other.cluster_id]
		local unchanged = is_unchanged(seen, other) and seen.since <= backup.at
		if other.cluster_id ~= backup.cluster_id then
			forks[other.cluster_id] = unchanged and seen
				or { revision = other.revision, taken = math.floor(other.at), since = math.floor(backup.at) }
		end
	end
	return next(forks) and forks or nil
end

---@class Latest
---@field backup Stored?  nil if no backup qualifies
---@field doubt "unrelated"|"foreign"|"fork"|"fell"|nil  why an operator has to choose
---@field others Stored[]  the alternatives; without a doubt, the last backups of earlier lives

local function is_lag(earlier, backup)
	local first, second = metadata_of(earlier), metadata_of(backup)
	return earlier.cluster_id == backup.cluster_id and first.life == second.life
		and not (first.sequence and second.sequence) and backup.at - earlier.at <= MAX_LAG
end

-- A bootstrap or a rollback may have put less data in the place of more, so their backups are compared by revision.
local function check_predecessors(history, head)
	local cluster, ends, lives = history.clusters[head.cluster_id], {}, {}
	local began = first_date(cluster)
	for _, backup in ipairs(history.backups) do
		local other = history.clusters[backup.cluster_id]
		local precedes = other == cluster or other.family ~= cluster.family and other.backups[#other.backups].at < began
		if precedes and backup.timeline ~= head.timeline and not backup.corrupt then ends[backup.timeline] = backup end
	end
	local best = head
	for _, name in ipairs(check.sorted(ends)) do
		local backup = ends[name]
		if backup.revision > head.revision and not is_lag(backup, head) then
			return { backup = head, doubt = "fell", others = { backup } }
		end
		if backup.revision > best.revision then best = backup end
		if backup.cluster_id == head.cluster_id and metadata_of(backup).life ~= metadata_of(head).life then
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
function timelines.latest(history, own)
	local families = newest_per_family(history)
	local home = last_of(own, function(id) return tips(history, id)[1] end)
	if not home and (own[1] or #families ~= 1) then
		return { backup = families[#families], doubt = own[1] and "foreign" or "unrelated", others = families }
	end
	local heads = timelines.heads(history, home or families[1].cluster_id, home)
	local head = heads[#heads]
	if heads[2] and has_writes(history, head) then return { backup = head, doubt = "fork", others = heads } end
	return check_predecessors(history, head)
end

---Returns the newest good backup of a cluster.
---@param history History
---@param cluster_id string
---@param date number?  ignore those that are dated later
---@return Stored?
function timelines.last_good(history, cluster_id, date)
	return history.clusters[cluster_id] and last_of(history.clusters[cluster_id].backups, function(backup)
		return is_good(backup) and backup.at <= (date or math.huge)
	end)
end

-- A backup in a newer format counts too. So does one from before the disks were rolled back, if it holds more. The
-- second result is a fuller backup of another life, which may have been given up on purpose.
local function fullest_of(cluster)
	local function usable(backup) return backup.whole and not backup.corrupt and (backup.meta or backup.opaque) end
	local newest = last_of(cluster.backups, usable)
	local best, earlier = newest, nil
	for _, backup in ipairs(cluster.backups) do
		if usable(backup) and backup.revision > newest.revision then
			local life, current = metadata_of(backup).life, metadata_of(newest).life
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
function timelines.best_backup(history, cluster_id)
	local cluster = history.clusters[cluster_id]
	if not cluster then return nil end
	local heads, best, forked = timelines.heads(history, cluster_id, cluster_id), fullest_of(cluster)
	local needed = best and best.revision or 0
	local continues = last_of(heads, function(head) return head.cluster_id == cluster_id end)
	for _, head in ipairs(heads) do
		local other = history.clusters[head.cluster_id]
		local backup = other ~= cluster and not covers(cluster, head) and fullest_of(other)
		local point = other.replaces[cluster_id]
		if backup and (continues or not point) then
			forked = backup
		elseif backup then
			local revision = has_writes(history, backup) and math.maxinteger or point.revision
			if revision > needed then best, needed = backup, revision end
		end
	end
	return best, best and needed, forked
end

---Returns the names of the backups that retention must keep: the last, and the last good one, of each timeline.
---@param history History
---@param current Stored  its timeline goes on, and is left out
---@return string[]
function timelines.ends(history, current)
	local last, last_good, names = {}, {}, {}
	for _, backup in ipairs(history.clusters[current.cluster_id].backups) do
		if backup.timeline ~= current.timeline and backup.whole and not backup.corrupt then
			last[backup.timeline], last_good[backup.timeline] = backup, backup.meta and backup or last_good[backup.timeline]
		end
	end
	for timeline, backup in pairs(last) do names[backup.name], names[(last_good[timeline] or backup).name] = true, true end
	return check.sorted(names)
end

-- The next timeline -------------------------------------------------------------------------------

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
	return 1 + math.max(0, (highest - wanted.revision + timelines.STEP // 2) // timelines.STEP)
end

---Returns by how many steps the next timeline starts above its source. A restore that other nodes have begun is joined,
---unless a later timeline is known.
---@param history History
---@param wanted NextTimeline
---@return integer
function timelines.steps(history, wanted)
	local steps, identify = steps_above(history, wanted), wanted.identify
	if not identify then return steps end
	for _, cluster in ipairs(sorted_clusters(history)) do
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
function timelines.peer_urls(history, cluster_id)
	local cluster = history.clusters[cluster_id]
	local backup = cluster and last_of(cluster.backups, function(entry) return entry.peer_urls end)
	if backup then return backup.peer_urls end
	return cluster and cluster.record and cluster.record.peer_urls or {}
end

-- Returns where the replaced clusters ran, except those that had a successor with backups already.
local function previous_urls(history, replaces, except)
	local urls = {}
	for id in pairs(replaces) do
		local cluster, over = history.clusters[id], false
		local newest = cluster and newest_of(cluster)
		for _, other in pairs(newest and history.clusters or {}) do
			over = over or other.id ~= except and covers(other, newest) and newest_of(other) ~= nil
		end
		for _, url in ipairs(not over and timelines.peer_urls(history, id) or {}) do urls[url] = true end
	end
	return check.sorted(urls)
end

---Fills in what a new timeline replaces: its parent, the clusters that this node leaves, and all their relatives.
---@param history History
---@param record TimelineRecord
---@param own table<string, integer>  those clusters and the parent, each with the revision that this node knows
---@return TimelineRecord
function timelines.succeed(history, record, own)
	local replaces = {}
	for id, revision in pairs(own) do
		raise(replaces, id, revision)
		for _, cluster in pairs(history.clusters) do
			if timelines.related(history, id, cluster.id) then raise(replaces, cluster.id, 0) end
		end
	end
	replaces[record.cluster_id] = nil
	for id, point in pairs(replaces) do
		local list = history.clusters[id] and history.clusters[id].backups or {}
		local newest = list[#list]
		if newest then
			point.revision = math.max(point.revision, newest.revision)
			point.life, point.sequence = metadata_of(newest).life, metadata_of(newest).sequence
		end
	end
	record.replaces, record.previous_urls = replaces, previous_urls(history, replaces, record.cluster_id)
	return record
end

---Returns all that the history knows of a cluster's origin, or nil. One with backups and no record was bootstrapped.
---@param history History
---@param cluster_id string
---@return TimelineRecord?
function timelines.record(history, cluster_id)
	local cluster = history.clusters[cluster_id]
	local known = cluster and cluster.record
	if not known then
		return cluster and last_of(cluster.backups, is_good) and not history.unreadable
			and { cluster_id = cluster_id, kind = "bootstrap", first_revision = 1 } or nil
	end
	local record = {}
	for key, value in pairs(known) do record[key] = value end
	record.replaces, record.member, record.backup_by, record.unpublished = cluster.replaces, nil, nil, nil
	record.previous_urls = known.previous_urls or previous_urls(history, cluster.replaces, cluster_id)
	return record
end

return timelines
