-- Finds out how far the reachable nodes have come in the cluster that a restore replaces.
-- SPDX-License-Identifier: MIT
local ancestry = require "history.timelines.ancestry"
local clusters = require "facts.clusters"
local database = require "etcd.storage.database"
local etcd = require "core.etcd"
local origin = require "standing.origin"
local raft_requests = require "etcd.raft_requests"
local replay = require "restore.recovery.replay"
local survivors = require "restore.recovery.survivors"
local tables = require "util.tables"

local old_data = {}

---@class OldData  The node that has come furthest.
---@field name string
---@field revision integer

local function changes_keys(request)
	return tables.any(raft_requests.describe(request).changes, function(change) return change.key end)
end

-- etcd acknowledges a write before its database has it, so after a crash the last ones are only in the WAL.
local function own_revision(run, f)
	local source, pending = not f.cluster and replay.source(run.place), 0
	local revision = database.revision(source and source.database or run.place.database)
	if not source or not revision then return revision end
	replay.feed(source, function(requests)
		for _, request in ipairs(requests) do pending = pending + (changes_keys(request) and 1 or 0) end
		return true
	end)
	return revision + pending
end

local function holds(f, cluster_id)
	return f.data_dir.state == "member" and f.data_dir.cluster_id == cluster_id
end

---(waits) Returns the node with the highest revision of a cluster, or nil if no reachable node has its data.
---@param run Run
---@param f Facts
---@param cluster_id Id
---@param nodes OrderNode[]?  of which some may have stopped for an order
---@return OldData?
---@return string[] unknown  the other nodes that respond and have that data, but do not report its revision
function old_data.furthest(run, f, cluster_id, nodes)
	local best ---@type OldData?
	local unknown = {}
	local function consider(name, revision)
		unknown[name] = unknown[name] ~= false and (revision or 0) == 0
		if revision and revision > (best and best.revision or 0) then best = { name = name, revision = revision } end
	end
	if holds(f, cluster_id) then consider(f.me.name or "this node", own_revision(run, f)) end
	for _, probe in pairs(f.probes) do
		if clusters.of_data(probe) == cluster_id then
			local progress = probe.revision and { revision = probe.revision } or survivors.progress(run, probe)
			if progress.revision or not progress.blank then consider(probe.name or probe.key, progress.revision) end
		end
	end
	for _, node in ipairs(nodes or {}) do
		local order, stopped = (node.response or {}).order, (node.response or {}).stopped
		if stopped and order and order.cluster_id == etcd.hex(cluster_id) then consider(node.name, stopped.revision) end
	end
	return best, tables.filter(tables.sorted(unknown), function(name) return unknown[name] and name ~= f.me.name end)
end

---(waits) Returns the highest revision at which a cluster is known to have no client's write beyond `revision`. The
---supervisors write keys too, and a restore raises the revision without any write.
---@param run Run
---@param f Facts
---@param cluster_id Id
---@param revision integer  of what is restored
---@return integer
function old_data.equivalent(run, f, cluster_id, revision)
	local record = origin.of(run.state, cluster_id)
	if record and record.steps and record.first_revision - record.steps * ancestry.STEP <= revision then
		revision = math.max(revision, record.first_revision)
	end
	if not holds(f, cluster_id) or survivors.is_corrupt(run, f) then return revision end
	return survivors.unchanged_since(run.place, revision, run.policy.keep.prefix) or revision
end

return old_data
