-- Reads timeline records into a history. What earlier releases stored, and what a marker reveals, is converted here, so
-- that the rest of the model sees one kind of record. Pure.
-- SPDX-License-Identifier: MIT
local ancestry = require "history.timelines.ancestry"
local backup_order = require "history.timelines.backup_order"
local backups = require "history.backups"
local etcd = require "core.etcd"
local tables = require "util.tables"
local tokens = require "etcd.tokens"

local timeline_records = {}

---Returns the record for an origin as earlier releases stored it.
---@param cluster_id string
---@param from string  `restored_from`: a backup name, or the ID of the recovered cluster
---@param began integer?
---@return TimelineRecord?
function timeline_records.derive(cluster_id, from, began)
	local backup, parent = backups.parse(from .. ".db"), from:match "^%x+"
	local revision = backup and backup.revision or 0
	return parent and parent ~= cluster_id and {
		cluster_id = cluster_id, kind = backup and "restore" or "recovery", parent = parent, source = backup and from,
		first_revision = revision + ancestry.STEP, began = began, replaces = { [parent] = { revision = revision } },
		derived = true,
	} or nil
end

---Returns what a marker reveals of its cluster. Only its founder is known to have been restored.
---@param marker Marker
---@return TimelineRecord
function timeline_records.of_marker(marker)
	local id, steps, parent, name = etcd.hex(marker.cluster_id), tokens.steps(marker.token), tokens.parent(marker.token)
	local record = parent and timeline_records.derive(id, name or parent, marker.time)
		or { cluster_id = id, kind = "bootstrap", first_revision = 0, derived = true }
	if steps > 1 or tokens.of_file(marker.token) then
		record.first_revision = math.max(record.first_revision, ancestry.STEP) + (steps - 1) * ancestry.STEP
	end
	record.steps = steps
	local _, members = etcd.identify(marker.list, marker.token)
	for i, member in ipairs(marker.list) do
		if member.name == marker.founder then record.member = etcd.hex(members[i]) end
	end
	return record
end

-- Earlier releases recorded only the parent, so dates have to tell which backups preceded the restore.
local function complete_derived(history, cluster)
	local began, record = ancestry.first_date(cluster), cluster.record
	for _, other in pairs(history.clusters) do
		local related = other.family == cluster.family and other ~= cluster and not other.replaces[cluster.id]
		for _, backup in ipairs(related and other.backups or {}) do
			if backup.at <= began or backup.at > history.now and other.id == record.parent then
				ancestry.raise(cluster.replaces, other.id, backup.revision)
			end
		end
	end
	if record.kind == "recovery" then
		cluster.first_revision = math.max(cluster.first_revision, cluster.replaces[record.parent].revision + ancestry.STEP)
	end
end

-- An interrupted recovery that was repeated has two records, and the later one starts higher.
local function is_better(record, known)
	if not known or (record.parent ~= nil) ~= (known.parent ~= nil) then return not known or record.parent ~= nil end
	if record.derived ~= known.derived then return known.derived end
	return record.first_revision > known.first_revision
end

local function cluster_of(history, id)
	history.clusters[id] = history.clusters[id]
		or { id = id, backups = {}, replaces = {}, members = {}, spared = {}, family = id, first_revision = 0 }
	return history.clusters[id]
end

local function add_record(history, record)
	local cluster = cluster_of(history, record.cluster_id)
	if is_better(record, cluster.record) then cluster.record = record end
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

-- Orders the backups, and sets the field `timeline` of each.
local function sort_backups(history)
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
		local difference = #tables.sorted(first.replaces) - #tables.sorted(second.replaces)
		return difference < 0 or difference == 0 and first.id < second.id
	end)
end

---Builds the history, and sets the field `timeline` of each backup.
---@param stored Stored[]  with `meta` if that could be read
---@param known TimelineRecord[]  besides those in the backups' metadata
---@param now number  Unix time
---@return History
function timeline_records.build(stored, known, now)
	local history = { clusters = {}, backups = {}, now = now, stored = stored, records = known }
	for _, record in ipairs(known) do add_record(history, record) end
	for _, backup in ipairs(stored) do
		local cluster, meta = cluster_of(history, backup.cluster_id), backup_order.metadata_of(backup)
		local record = meta.timeline or meta.restored_from and timeline_records.derive(cluster.id, meta.restored_from)
		if record then add_record(history, record) end
		if backup.json then table.insert(cluster.backups, backup) end
	end
	group_families(history)
	for _, cluster in ipairs(ancestry.sorted_clusters(history)) do
		if cluster.record and cluster.record.derived and cluster.record.parent then complete_derived(history, cluster) end
	end
	sort_backups(history)
	return history
end

return timeline_records
