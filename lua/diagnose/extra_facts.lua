-- The facts that a pass gathers only if they could change its plan, and that `diagnose` always wants.
-- SPDX-License-Identifier: MIT
local ancestry = require "history.timelines.ancestry"
local catalog = require "history.catalog"
local clusters = require "facts.clusters"
local etcd = require "core.etcd"
local marker = require "standing.marker"
local precheck = require "diagnose.precheck"
local survivors = require "restore.recovery.survivors"
local tables = require "util.tables"
local task = require "util.task"
local unfinished_restore = require "standing.unfinished_restore"

local extra_facts = {}

local MARKER_TIMEOUT = 5 -- seconds

---(waits) Returns the bootstrap marker, or else why it is unknown. Neither is set if there is none.
---@param run Run
---@param f Facts
---@return Marker?, string?
function extra_facts.marker(run, f)
	local store = run.policy.marker
	local seen = store and not (f.marker or f.marker_unknown) and marker.look(store, MARKER_TIMEOUT) or f
	return seen.marker, seen.marker_unknown
end

-- Without a store, only the raised revision of a peer's cluster shows that it was restored.
local function inferred_restore(run, f)
	local own = clusters.probe_at(f, f.me.peer_urls[1]) or {}
	for _, probe in pairs(own.revision and own.cluster_id and f.probes or {}) do
		local other = probe.cluster_id and probe.cluster_id ~= own.cluster_id and (probe.members or {})[2]
		local revision = other and survivors.progress(run, probe).revision
		if revision and revision > own.revision + ancestry.STEP // 2 then
			return { cluster_id = etcd.hex(probe.cluster_id), kind = "restore", source = "that was restored there",
				first_revision = revision, replaces = { [etcd.hex(own.cluster_id)] = { revision = 0 } } }
		end
	end
end

---(waits) A pass reads the store only if it sees two clusters, and reports only what is certain.
---@param run Run
---@param f Facts
---@param lost LostCluster?
---@return UnfinishedRestore?
function extra_facts.unfinished_restore(run, f, lost)
	if f.unfinished_restore or run.replay then return f.unfinished_restore end
	if not lost and not tables.any(f.clusters, function(cluster) return not cluster.quorum end) then return nil end
	local inferred = not run.policy.backup and task.within(precheck.TIMEOUT, inferred_restore, run, f) or nil
	local history = survivors.history(run)
	return unfinished_restore.find(run, f, inferred and catalog.extend(history, inferred) or history)
end

return extra_facts
