-- Decides which cluster a manual restore creates. The nodes do not talk to each other, so each must arrive at the same
-- token by itself.
--
-- Invariant: the cluster starts above every known revision, and no member is created twice. Its second disk would have
-- forgotten the first one's votes and writes.
-- SPDX-License-Identifier: MIT
local catalog = require "history.catalog"
local check = require "script.check"
local clusters = require "facts.clusters"
local database = require "etcd.storage.database"
local datadir = require "etcd.storage.datadir"
local etcd = require "core.etcd"
local installer = require "etcd.storage.installer"
local log = require "core.log"
local marker = require "standing.marker"
local member_addresses = require "facts.member_addresses"
local new_timeline = require "restore.new_timeline"
local origin = require "standing.origin"
local restore = require "restore.restore"
local rollback = require "history.points.rollback"
local successor = require "history.timelines.successor"
local tables = require "util.tables"
local timeline_records = require "history.timelines.timeline_records"
local tokens = require "etcd.tokens"

local manual_restore = {}

local SEARCHED_STEPS = 100 -- beyond this node's own, for the cluster that other nodes already run

---@class ManualRestore
---@field record TimelineRecord
---@field token string
---@field bump integer
---@field members Founder[]
---@field revision integer  of the source

---@class RestoreOptions
---@field token string?
---@field drill boolean?
---@field min_revision integer?
---@field members Founder[]?  the default is every listed node
---@field nonce string?  makes the cluster ID unique, if no other node has to compute it
---@field backup_at_once boolean?

-- An explicit token also shows a cleared NOSPACE alarm, which the first releases kept.
local function token_of(snapshot, f, options, steps)
	local prefix = table.concat { options.token or f.me.token, options.nonce and "-" .. options.nonce or "",
		options.drill and "-drill" or "", snapshot.corrupt and "-corrupt" or "" }
	if options.token then
		return tokens.restore(prefix, steps, snapshot.sha256:sub(1, 8) .. (snapshot.disarmed and "-disarmed" or ""))
	end
	local name = snapshot.source.metadata and snapshot.source.name or "file" -- a path may differ between nodes
	return tokens.restore(prefix, steps, name .. "-" .. snapshot.sha256)
end

local function source_name(snapshot)
	local name = snapshot.source.name:match "[^/]*$"
	return check.text(name) and "a file" or name
end

-- A file does not name its cluster, but it lists that cluster's members.
local function parent_of(snapshot, f, history)
	if snapshot.source.metadata then return snapshot.source.metadata.cluster_id end
	local data = f.data_dir
	if data.member_id and database.has_member(snapshot.file, etcd.hex(data.member_id)) then
		return etcd.hex(data.cluster_id)
	end
	for _, backup in ipairs(history.backups) do
		for _, member in ipairs(backup.peer_urls and backup.meta.members or {}) do
			if database.has_member(snapshot.file, tostring(member.id)) then return backup.cluster_id end
		end
	end
end

-- Returns whether this node's member of a cluster was never created, or provably never ran.
local function may_create(run, f, cluster, member)
	if f.data_dir.cluster_id == etcd.decimal(cluster.id) then
		return (datadir.extent(run.place) or {}).index == #f.founding.list
	end
	if tables.contains(f.journal.clusters, etcd.decimal(cluster.id)) then return false end
	return not cluster.members[member] or not cluster.backups[1] and origin.of(run.state, etcd.decimal(cluster.id)) ~= nil
end

-- Without a store, only a running etcd shows which revision step the other nodes chose.
local function add_running(history, f, wanted)
	local least, running = successor.steps(history, { revision = wanted.revision }), {}
	for _, probe in pairs(f.probes) do running[probe.cluster_id and etcd.hex(probe.cluster_id) or ""] = true end
	for steps = least, least + SEARCHED_STEPS do
		local id = wanted.identify(steps)
		if running[id] and not history.clusters[id] then
			return catalog.extend(history,
				{ cluster_id = id, kind = "restore", steps = steps, first_revision = 0, derived = true })
		end
	end
	return history
end

-- A drill is recorded only on its own nodes. If one counted, a node that repeats its restore with the point that
-- another has printed would start a step higher than that one.
local function without_drills(history, reached)
	local records = {}
	for i, record in ipairs(history.records) do
		records[i] = tables.copy(record)
		if record.drill then records[i].first_revision, records[i].replaces, reached[record.cluster_id] = 0, nil, nil end
	end
	return timeline_records.build(history.stored, records, history.now)
end

-- If an instance has several addresses, the snapshot decides between them, since it is all that the nodes share.
local function listed_members(run, f, snapshot)
	local urls = catalog.peer_urls(snapshot.source.metadata or {})
	local former = urls and { { peer_urls = urls } } or database.members(snapshot.file)
	local moved = f.inventory and member_addresses.retain(run.policy, f.inventory, former)
	return moved and clusters.founders(f.inventory) or f.founding.list
end

---(waits) Returns the cluster that this snapshot becomes.
---@param run Run
---@param f Facts
---@param history History
---@param snapshot StagedSnapshot
---@param options RestoreOptions|cli.Options
---@return ManualRestore
function manual_restore.plan(run, f, history, snapshot, options)
	local known = next(history.clusters)
	local seen = run.policy.marker and marker.look(run.policy.marker) or {}
	if seen.marker_unknown then
		log.warn(("%s. If only the marker records an earlier restore or recovery, revisions may repeat; then restore again "
			.. "with --min-revision"):format(marker.failure("read", seen.marker_unknown)))
	end
	local marked = seen.marker and timeline_records.of_marker(seen.marker)
	if marked and not history.clusters[marked.cluster_id] then history = catalog.extend(history, marked) end
	local members, meta, taken = options.members or listed_members(run, f, snapshot), snapshot.source.metadata, {}
	for _, id in pairs { f.journal.seen, f.data_dir.cluster_id, table.unpack(f.journal.clusters) } do
		taken[etcd.hex(id)] = true
	end
	local function identify(steps)
		return new_timeline.identify(members, token_of(snapshot, f, options, steps), f.me.name)
	end
	local wanted = {
		revision = (snapshot.point or meta or {}).revision or database.revision(snapshot.file) or 1, identify = identify,
		taken = taken, reached = new_timeline.reached(run, f),
		joinable = function(cluster) return may_create(run, f, cluster, (select(2, identify(cluster.record.steps)))) end,
	}
	wanted.reached.given = options.min_revision
	if not next(wanted.reached) and not known then
		log.warn(("restoring revision %d without a record of the cluster's history. This matters only if the cluster was "
			.. "restored or recovered after the snapshot: then revisions would repeat, so restore again on every node with "
			.. "--aside and --min-revision set to the highest revision that a client has seen")
			:format(wanted.revision))
	end
	local counted = options.drill and without_drills(history, wanted.reached) or history
	local steps = successor.steps(add_running(counted, f, wanted), wanted)
	local token = token_of(snapshot, f, options, steps)
	local bump, first_revision = new_timeline.bump(snapshot.file, wanted.revision, steps, { exact = snapshot.point })
	local record = new_timeline.record(history, f, {
		kind = "restore", members = members, token = token, parent = parent_of(snapshot, f, history),
		source = source_name(snapshot), revision = wanted.revision, first_revision = first_revision, steps = steps,
		backup_at_once = options.backup_at_once and run.policy.backup ~= nil,
	})
	record.target = rollback.target(snapshot)
	return { token = token, bump = bump, record = record, members = members, revision = wanted.revision }
end

---(waits) Stages the data of that cluster beside the node's own.
---@param run Run
---@param f Facts
---@param snapshot StagedSnapshot
---@param plan ManualRestore
---@return true?, string?, Code?
function manual_restore.stage(run, f, snapshot, plan)
	local cluster_id = assert(etcd.decimal(plan.record.cluster_id))
	return installer.stage(run.place, cluster_id, function(data_dir, wal_dir)
		return restore.build(snapshot, {
			data_dir = data_dir, wal_dir = wal_dir, members = plan.members, name = f.me.name, token = plan.token,
			bump = plan.bump,
		})
	end)
end

---(waits) Makes the marker name the restored cluster, unless it belongs to one that is alive. A failure is logged.
---@param run Run
---@param f Facts
---@param plan ManualRestore
---@param alive table<string, any>  the clusters that are spared
function manual_restore.take_marker(run, f, plan, alive)
	if not run.policy.marker or alive[plan.record.parent] then return end
	local ok, message = marker.replace(run.policy.marker, {
		cluster_id = assert(etcd.decimal(plan.record.cluster_id)), token = plan.token, list = plan.members,
		founder = f.me.name, time = f.now, confirmed = true,
	}, alive)
	if not ok then
		log.warn(("%s. The restore succeeded, but the marker was not updated. If it still names the old cluster, "
			.. "delete the marker so that new nodes can join"):format(message))
	end
end

return manual_restore
