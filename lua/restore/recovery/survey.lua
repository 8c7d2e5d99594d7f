-- Collects what the safety gate needs to judge a recovery: each survivor's progress, the best backup, the marker, and
-- whether another node is recovering at the same time.
-- SPDX-License-Identifier: MIT
local ancestry = require "history.timelines.ancestry"
local clusters = require "facts.clusters"
local datadir = require "etcd.storage.datadir"
local etcd = require "core.etcd"
local forks = require "history.timelines.forks"
local json = require "core.json"
local known_members = require "reconcile.observe.known_members"
local log = require "core.log"
local marker = require "standing.marker"
local observe = require "reconcile.observe.observe"
local old_data = require "restore.old_data"
local origin = require "standing.origin"
local private = require "util.private"
local quorum_log = require "standing.quorum_log"
local ranking = require "restore.recovery.ranking"
local rollback = require "history.points.rollback"
local rollcall = require "reconcile.observe.rollcall"
local standing = require "standing.standing"
local survivors = require "restore.recovery.survivors"
local tables = require "util.tables"
local task = require "util.task"

local survey = {}

local state_of = private() -- a timeout of the marker

local ROUTE = "/recovery"

---@class RecoveryFacts
---@field progress RaftProgress  of this node
---@field competitor string?  another node that is running `recover`
---@field preliminary boolean?  the WAL has not been replayed yet
---@field ceiling integer?  the highest revision that this node's data can have; exact after the replay
---@field corrupt boolean?  a CORRUPT alarm names this node's member
---@field backup RivalBackup?
---@field forked string?  the newest backup of the other side of a fork
---@field newer_original string?  a node whose data is newer than the `latest` that was restored here, and never served
---@field rolled_back RolledBack?
---@field alive boolean?  the cluster has answered through the store
---@field taken Id[]?  the cluster IDs that the store or the marker knows

local function query(run, f, probe)
	local is_local = probe.peer_url == f.me.peer_urls[1]
	if clusters.of_data(probe) == f.data_dir.cluster_id then
		probe.progress = survivors.progress(run, probe)
		if is_local and probe.cluster_id then f.recovery.progress = probe.progress end
	elseif not is_local then
		local announced = survivors.peer_get(run, probe.peer_url .. ROUTE, run.policy.etcd.connect_timeout)
		f.recovery.competitor = announced.recovering and (probe.name or probe.key) or f.recovery.competitor
		probe.progress = not probe.cluster_id and not survivors.may_have_data(f, probe) and { blank = true } or nil
	end
	return true
end

-- Drops the addresses that were probed only because a member once had them, unless an etcd responds there. A listed
-- instance stays, since it may have joined without this node's knowledge.
local function drop_former_members(run, f)
	if not f.inventory then return end
	local current = known_members.stored(run, f)
	for _, probe in pairs(f.probes) do
		for _, member in ipairs(probe.cluster_id == f.data_dir.cluster_id and probe.members or {}) do
			table.move(member.peer_urls, 1, #member.peer_urls, #current + 1, current)
		end
	end
	for key, probe in pairs(current[1] and f.probes or {}) do
		local instance = clusters.instance(f.inventory, key)
		local listed = instance and instance.state ~= "dead"
		if not (listed or clusters.of_data(probe) or tables.contains(current, probe.peer_url)) then f.probes[key] = nil end
	end
end

-- Returns the successors after whose beginning this node's cluster has had quorum, including recoveries that this node
-- recorded but never installed.
local function outlived(run, f, history)
	local own, ids = assert(f.data_dir.cluster_id), {}
	local found = forks.records(history, etcd.hex(own)).forks
	quorum_log.recall(run, f)
	for _, record in ipairs(origin.records(run.state)) do
		local earlier = record.parent == etcd.hex(own) and (f.quorum_at or 0) > (record.began or math.huge)
		found[record.cluster_id] = found[record.cluster_id] or earlier or nil
	end
	for id in pairs(found) do ids[assert(etcd.decimal(id))] = true end
	for _, id in ipairs(f.forks or {}) do ids[id] = true end
	return tables.sorted(ids)
end

-- A recovery that this node recorded but never installed may be repeated under the same ID, unless the other nodes
-- would take that ID for a fork.
local function taken_ids(run, f, history)
	local ids = f.marker and { [f.marker.cluster_id] = true } or {}
	for id in pairs(history.clusters) do ids[assert(etcd.decimal(id))] = true end
	for _, record in ipairs(origin.records(run.state)) do
		if not history.clusters[record.cluster_id].backups[1] then ids[assert(etcd.decimal(record.cluster_id))] = nil end
	end
	for _, id in ipairs(f.forks) do ids[id] = true end
	return tables.sorted(ids)
end

-- Until it has had quorum, restored data is only the backup. Its log then has one entry for each member.
local function newer_original(run, f, record)
	if not (record and record.steps and record.parent and record.target) or record.target.revision then return nil end
	if not record.peer_urls or f.recovery.progress.committed ~= #record.peer_urls then return nil end
	local node = old_data.furthest(run, f, assert(etcd.decimal(record.parent)))
	return node and node.revision > record.first_revision - record.steps * ancestry.STEP and node.name or nil
end

---(waits) Adds what the store and this node's records show to facts that have `recovery` and the marker.
---@param run Run
---@param f Facts
function survey.history(run, f)
	local own, history, problem = assert(f.data_dir.cluster_id), survivors.history(run)
	if run.once("recovery history", problem) then
		log.warn(("%s. A backup may have newer data than this node, but that cannot be checked"):format(problem))
	end
	f.recovery.backup, f.recovery.forked = survivors.backup(run, own)
	f.recovery.newer_original = newer_original(run, f, (history.clusters[etcd.hex(own)] or {}).record)
	f.forks = outlived(run, f, history)
	f.recovery.rolled_back = rollback.of_cluster(history, etcd.hex(own), f.quorum_at)
	f.recovery.taken = taken_ids(run, f, history)
	f.recovery.ceiling, f.recovery.corrupt = survivors.ceiling(run.place), survivors.is_corrupt(run, f)
	f.ancestry = f.ancestry or {}
	f.ancestry[own] = {}
	for id in pairs(ancestry.replaced(history, etcd.hex(own))) do table.insert(f.ancestry[own], (etcd.decimal(id))) end
end

-- A recovery takes several surveys, whose timeouts must not add up.
local function read_marker(run)
	if not run.policy.marker or standing.current().read_only then return {} end
	if state_of(run).timed_out then return state_of(run).timed_out end
	local stored, code = marker.look(run.policy.marker)
	state_of(run).timed_out = code == "timeout" and stored or nil
	return stored
end

---(waits) Adds the progress of this node and of the other members of its cluster to facts that have `recovery`.
---@param run Run
---@param f Facts
function survey.progress(run, f)
	local probes = {}
	for _, probe in pairs(f.probes) do table.insert(probes, probe) end
	task.map(probes, function(probe) return query(run, f, probe) end)
	drop_former_members(run, f)
	local own, wal = f.recovery.progress, datadir.extent(run.place) or {}
	f.recovery.progress = { term = wal.term, last = wal.index, revision = own.revision,
		truncated = ranking.is_truncated(f.data_dir, wal.index), applied_term = f.data_dir.applied_term,
		committed = math.max(own.committed or 0, wal.committed or 0, f.data_dir.applied or 0) }
end

---(waits) Probes the cluster, after any leader election has had time to end.
---@param run Run
---@param earlier RaftProgress?  of this node, from before its etcd was stopped
---@return Facts
function survey.take(run, earlier)
	run.deadline = task.now() + run.timeout
	local f = observe.after_election(run)
	f.recovery = { progress = earlier or {} }
	if f.cluster or f.data_dir.state ~= "member" then return f end
	survey.progress(run, f)
	local stored = read_marker(run)
	f.marker, f.marker_tag, f.marker_unknown = stored.marker, stored.marker_tag, stored.marker_unknown
	survey.history(run, f)
	return f
end

---Announces this recovery on the peer port, which also keeps a local etcd from starting. Each node announces before it
---checks the others, so at most one of two concurrent recoveries proceeds.
---@param run Run
---@param f Facts
---@return any server  to be closed
---@return string?, Code?
function survey.announce(run, f)
	return rollcall.listen(run, f, { [ROUTE] = json.encode { recovering = true } })
end

return survey
