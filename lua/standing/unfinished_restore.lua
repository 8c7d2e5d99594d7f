-- Detects a restore without --cluster that was run on too few nodes for the restored cluster to have quorum.
-- SPDX-License-Identifier: MIT
local ancestry = require "history.timelines.ancestry"
local backups = require "history.backups"
local clusters = require "facts.clusters"
local etcd = require "core.etcd"
local fs = require "core.fs"
local step_list = require "util.step_list"
local tables = require "util.tables"

local unfinished_restore = {}

---@class UnfinishedRestore
---@field here boolean  this node has the restored data
---@field certain boolean  too many nodes show other data, or none; otherwise the restored ones may just be stopped
---@field recoverable boolean?  it would replace incomplete data, and no restored member responds
---@field detail string
---@field advice string
---@field steps string[]

-- An automatic restore and one with --cluster name the members that take the first backup.
local function is_by_node(record)
	return record and record.kind == "restore" and not (record.backup_by or record.automatic or record.drill)
		and #(record.peer_urls or {}) ~= 1
end

-- A restored log has one entry for each member, and a member publishes its name once it has had quorum.
local function has_served(f, cluster, id)
	local entries = #(cluster.record.peer_urls or {})
	return cluster.backups[1] or f.data_dir.cluster_id == id and (f.data_dir.applied or math.huge) > entries
		or tables.any(f.probes, function(probe)
			return probe.cluster_id == id and (probe.healthy or tables.find(probe.members or {}, "started", true))
		end)
end

-- A file that was restored on an empty node names no old cluster, so only the revision tells.
local function is_older(history, cluster, id, revision)
	if next(cluster.replaces) then return ancestry.replaced(history, cluster.id)[etcd.hex(id)] end
	return revision and revision < cluster.first_revision - ancestry.STEP // 2
end

-- Returns the listed nodes' names by their data: "restored", "old", "empty", "other" or "unknown". Without a quorum,
-- "incomplete" has those of the old nodes that cannot start.
local function sort_nodes(f, history, cluster)
	local nodes = { restored = {}, old = {}, empty = {}, other = {}, unknown = {}, incomplete = {} }
	for _, founder in ipairs(f.founding.list) do
		local seen = founder.name == f.me.name and f.data_dir or clusters.probe_at(f, founder.peer_urls[1]) or {}
		local kind = (seen.state == "empty" or seen.verdict == "waiting") and "empty" or "unknown"
		local data = seen.cluster_id and seen or seen.incomplete
		if data then
			kind = etcd.hex(data.cluster_id) == cluster.id and "restored"
				or is_older(history, cluster, data.cluster_id, data.revision) and "old" or "other"
		end
		if kind == "old" and seen.incomplete and not f.cluster then table.insert(nodes.incomplete, founder.name) end
		table.insert(nodes[kind], founder.name)
	end
	return nodes
end

-- The record of an abandoned restore stays in the store, so by itself it counts only until the old data is used again.
local function awaits_this_node(run, f, record)
	local database = f.data_dir.state == "member" and not f.data_dir.locked and fs.stat(run.place.database)
	return database and not f.cluster and database.mtime < (record.began or 0) + 1
		and tables.contains(record.peer_urls, f.me.peer_urls[1])
end

local function describe_source(policy, record)
	local target = record.target or {}
	if not backups.parse((record.source or "") .. ".db") then return "the backup file " .. (record.source or "") end
	if target.index then return ("backup %s --to-index %d"):format(record.source, target.index) end
	local replayed = not target.revision and (policy.backup or {}).continuous
	return ("backup %s%s"):format(record.source, replayed and ", with any --to-index that the restore printed" or "")
end

local function all_refuse(f, except)
	return not tables.any(f.probes, function(probe)
		return (probe.verdict ~= "refused" or probe.incomplete) and not (except and probe.cluster_id == except)
	end)
end

local function describe(policy, record, nodes, pending)
	return ("the restore on %s %s unfinished: cluster %s has not had quorum, and %s %s"):format(
		nodes.restored[1] and table.concat(nodes.restored, ", ") or "another node", pending[1] and "is" or "may be",
		record.cluster_id, not pending[1] and "every node needs"
			or table.concat(pending, ", ") .. (pending[2] and " still need" or " still needs"),
		describe_source(policy, record))
end

local function advise(f, nodes, pending)
	local text = ("to finish the restore, %srepeat the same `restore` command with that backup on %s, and start the "
		.. "service on every node"):format(all_refuse(f) and "" or "stop the service on every node, ",
		nodes.unknown[1] and "each node where it has not been run" or table.concat(pending, ", "))
	if not (nodes.old[1] or nodes.unknown[1]) then return text end
	if nodes.incomplete[1] then
		return { ("the incomplete data on %s may have newer writes than the backup. To keep them, stop the service on the "
			.. "restored nodes, then run `etcd-bootstrap diagnose` on %s for the recovery command")
			:format(table.concat(nodes.incomplete, ", "), nodes.incomplete[1]), "To give them up and " .. text }
	end
	local too_few = not f.cluster and #nodes.old + #nodes.unknown < clusters.majority(#f.founding.list)
	local keep = too_few and "stop the restored nodes and recover the old cluster instead, as most nodes lack its data"
		or "keep the old cluster instead, and start its stopped members"
	return { text .. ". The old data must be set aside for that, and its writes after the backup are then lost",
		('If you need them, %s; see "An unfinished restore" in the restore guide'):format(keep) }
end

-- The cluster ID depends on the listed nodes, so with others the same command would create another cluster.
local function has_same_nodes(f, urls)
	return not urls or #urls == #f.founding.list
		and not tables.any(f.founding.list, function(founder) return not tables.contains(urls, founder.peer_urls[1]) end)
end

local function examine(run, f, history, cluster)
	local id, record = etcd.decimal(cluster.id), cluster.record
	if not is_by_node(record) or has_served(f, cluster, id) or not has_same_nodes(f, record.peer_urls) then return nil end
	local nodes, majority = sort_nodes(f, history, cluster), clusters.majority(#f.founding.list)
	local in_use = nodes.restored[1] or nodes.old[1] and awaits_this_node(run, f, record)
	-- Once a majority has been restored, it may have taken writes, whatever has become of those nodes since.
	local restored = math.max(#nodes.restored, #tables.sorted(cluster.members))
	if not in_use or restored >= majority or nodes.other[1] then return nil end
	local pending = table.move(nodes.empty, 1, #nodes.empty, #nodes.old + 1, tables.copy(nodes.old))
	if not pending[1] and not all_refuse(f, id) then return nil end
	table.sort(pending)
	local found = { here = f.data_dir.cluster_id == id, certain = #f.founding.list - #pending < majority,
		recoverable = nodes.incomplete[1] and not tables.find(f.clusters, "id", id), -- a recovery would prefer that cluster
		detail = describe(run.policy, record, nodes, pending) }
	return step_list.attach(found, advise(f, nodes, pending))
end

---Returns the unfinished restore on the listed nodes, if there is one.
---@param run Run
---@param f Facts
---@param history History
---@return UnfinishedRestore?
function unfinished_restore.find(run, f, history)
	if not f.founding or f.successor or f.order then return nil end
	local found
	for _, cluster in ipairs(ancestry.sorted_clusters(history)) do
		local replaced = tables.any(history.clusters, function(other) return other.replaces[cluster.id] end)
		found = found or not replaced and examine(run, f, history, cluster) or nil
	end
	return found
end

return unfinished_restore
