-- Reads timeline records into a history. What earlier releases stored, and what a marker reveals, is converted here, so
-- that the rest of the model sees one kind of record. Pure.
-- SPDX-License-Identifier: MIT
local ancestry = require "history.timelines.ancestry"
local backup_order = require "history.timelines.backup_order"
local backups = require "history.backups"
local etcd = require "core.etcd"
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

---Builds the history, and sets the field `timeline` of each backup.
---@param stored Stored[]  with `meta` if that could be read
---@param known TimelineRecord[]  besides those in the backups' metadata
---@param now number  Unix time
---@return History
function timeline_records.build(stored, known, now)
	local all = {}
	for i, record in ipairs(known) do all[i] = record end
	for _, backup in ipairs(stored) do
		local meta = backup_order.metadata_of(backup)
		all[#all + 1] = meta.timeline
			or meta.restored_from and timeline_records.derive(backup.cluster_id, meta.restored_from) or nil
	end
	local history = ancestry.link(stored, all, now)
	history.stored, history.records = stored, known
	for _, record in ipairs(all) do
		local cluster = history.clusters[record.cluster_id]
		if is_better(record, cluster.record) then
			cluster.record, cluster.start = record, not record.derived and record.first_revision or nil
		end
	end
	for _, cluster in ipairs(ancestry.sorted_clusters(history)) do
		if cluster.record and cluster.record.derived and cluster.record.parent then complete_derived(history, cluster) end
	end
	ancestry.sort(history)
	return history
end

return timeline_records
