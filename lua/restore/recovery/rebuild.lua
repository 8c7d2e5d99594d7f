-- Turns the data of a stopped survivor into a new cluster of one member, or moves it aside to rejoin such a cluster.
-- SPDX-License-Identifier: MIT
local ancestry = require "history.timelines.ancestry"
local database = require "etcd.storage.database"
local etcd = require "core.etcd"
local etcd_version = require "etcd.version"
local etcdutl = require "restore.etcdutl"
local former_list = require "reconcile.observe.former_list"
local fs = require "core.fs"
local installer = require "etcd.storage.installer"
local log = require "core.log"
local marker = require "standing.marker"
local name_takeover = require "standing.name_takeover"
local new_timeline = require "restore.new_timeline"
local origin = require "standing.origin"
local replay = require "restore.recovery.replay"
local restore = require "restore.restore"
local scratch_etcd = require "restore.scratch_etcd"
local successor = require "history.timelines.successor"
local survivors = require "restore.recovery.survivors"
local tables = require "util.tables"
local timeline_records = require "history.timelines.timeline_records"

local rebuild = {}

---(waits) Checks that etcd and etcdutl can read the data, and returns the path of etcd.
---@param run Run
---@return string?, string?
function rebuild.tools(run)
	local needed = database.cluster_version(run.place.database)
	local version, path = etcd_version.find(run)
	if not path or (etcd_version.minor(version) or 0) < (etcd_version.minor(needed) or 0) then
		local wanted = needed and ("etcd %s or later"):format(needed) or "etcd"
		return nil, ("replaying the WAL requires %s, but this node has %s; install %s in PATH, or where the policy key "
			.. "`exec` points"):format(wanted, version and "etcd " .. version or "no working etcd", wanted)
	end
	local ok, message = etcdutl.find(version)
	return ok and path, message
end

local function replay_failure(cause)
	return ("could not replay the whole WAL (the data is unchanged); recover on another member or restore a backup. "
		.. "Cause: %s"):format(cause)
end

-- etcd --force-new-cluster would drop uncommitted entries and dial the old peers, so a scratch etcd applies them.
---@param source ReplaySource
---@return string? path, string?
local function apply(source, dir, binary, environment)
	local scratch <close>, start_error = scratch_etcd.start(source.database, dir, binary, environment)
	if not scratch then return nil, replay_failure(start_error) end
	local fed, feed_error = replay.feed(source, function(requests)
		local ok, send_error = scratch:send(requests)
		return ok, send_error and replay_failure(send_error)
	end)
	if not fed then return nil, feed_error end
	local path, finish_error = scratch:finish()
	if not path then return nil, replay_failure(finish_error) end
	return path
end

-- Returns the replayed copy and its revision, or nil and a message.
---@return string?, any
local function replayed(run, dir, binary, last)
	local source, message = replay.source(run.place, last)
	if not source then return nil, message end
	log.info(("copying the database %s for the recovery; requests to replay from the WAL: %d"):format(source.database,
		source.count))
	local file, revision
	file, message = apply(source, dir, binary, etcd_version.environment(run.policy))
	if file then revision, message = scratch_etcd.verify(file) end
	return revision and file, revision or message
end

-- Uncommitted entries must not count when this node is compared with a survivor that reports only its revision.
local function needs_committed_revision(f)
	local own = f.recovery.progress
	if own.revision or (own.last or 0) <= own.committed then return false end
	return tables.any(f.probes, function(probe) return probe.progress and not probe.progress.committed end)
end

local function members(f)
	return { { name = f.me.name, peer_urls = { f.me.peer_urls[1] } } }
end

-- A marker of another cluster is passed only by an override, and may be the only trace of an earlier recovery.
local function steps_for(run, f, revision)
	local reached = new_timeline.reached(run, f)
	if f.marker and f.marker.cluster_id ~= f.data_dir.cluster_id then
		reached.marker = math.max(timeline_records.of_marker(f.marker).first_revision, revision + ancestry.STEP)
	end
	return successor.steps(survivors.history(run), { revision = revision, reached = reached })
end

---@class Replayed
---@field revision integer
---@field first_revision integer  of the new cluster

---(waits) Stages the new cluster's data beside the old, and completes `f.recovery.progress`.
---@param run Run
---@param f Facts
---@param permit Permit
---@param binary string
---@return Replayed?
---@return string?
function rebuild.stage(run, f, permit, binary)
	local allowed, own, done = permit:take "recover", f.recovery.progress, nil
	local ok, message = installer.stage(run.place, allowed.cluster_id, function(data_dir, wal_dir)
		if needs_committed_revision(f) then
			local file, result = replayed(run, data_dir .. ".committed", binary, own.committed)
			if not file then return nil, result end
			own.revision = result
			fs.remove(file)
		end
		local file, result = replayed(run, data_dir .. ".replay", binary)
		if not file then return nil, result end
		local revision = math.max(result, database.revision(file) or 0)
		if (own.last or 0) <= own.committed then own.revision = math.max(own.revision or 0, revision) end
		local bump, first_revision = new_timeline.bump(file, revision, steps_for(run, f, revision))
		local copy, alarm_error = restore.disarm { file = file }
		if not copy then return nil, alarm_error end
		done = { revision = revision, first_revision = first_revision }
		return restore.build(copy, {
			data_dir = data_dir, wal_dir = wal_dir, members = members(f), name = f.me.name, token = allowed.token, bump = bump,
		})
	end)
	return ok and done, message
end

local function record_aside(run, f, path, reason)
	table.insert(run.state:journal().asides, { path = path, why = reason, at = f.now })
	log.info("the old data is kept in " .. path)
end

-- Of two nodes that cannot reach each other, only one can replace the version of the marker that both have read.
local function take_marker(run, f, allowed)
	if not run.policy.marker or f.marker and f.marker.cluster_id == allowed.cluster_id then return true end
	local tag, message, code = marker.write(run.policy.marker, { cluster_id = allowed.cluster_id, token = allowed.token,
		list = members(f), founder = f.me.name, time = f.now, confirmed = true }, f.marker_tag)
	if tag then return true end
	message = marker.failure("write", message)
	if not run.overrides.marker or code == "conflict" and not f.marker_unknown then
		return nil, code == "conflict" and message .. "; run etcd-bootstrap diagnose before retrying" or message
	end
	log.warn(message)
	log.warn("the bootstrap marker was not updated (--override marker), and an outdated marker can keep new nodes "
		.. "from joining. To prevent that, delete the marker at the location in the policy key `marker`")
	return true
end

local function record_of(run, f, allowed, staged, ordered)
	local settings = run.policy.backup
	return new_timeline.record(survivors.history(run), f, {
		kind = "recovery", members = members(f), token = allowed.token, parent = etcd.hex(f.data_dir.cluster_id),
		source = f.me.name, revision = staged.revision, first_revision = staged.first_revision,
		backup_at_once = settings and (ordered or settings.restore == "auto"),
	})
end

---(waits) Records the new timeline, updates the marker, moves the old data aside and installs the staged data. If this
---is interrupted, the record and the marker name a cluster that never ran, which blocks nothing in the old one.
---@param run Run
---@param f Facts
---@param permit Permit
---@param staged Replayed
---@param query StoreQuery?  that asked which clusters are alive
---@param stop_cluster (fun(record: TimelineRecord): true?, string?)?  orders the old cluster to stop, before all else
---@return Id? cluster_id, string?
function rebuild.install(run, f, permit, staged, query, stop_cluster)
	local allowed = permit:take "recover"
	local id = assert(allowed.cluster_id)
	if not installer.staged(run.place, id) then
		return nil, "this node's address changed during the recovery, so the old data was left in place; run "
			.. "etcd-bootstrap recover --yes again"
	end
	local record = record_of(run, f, allowed, staged, stop_cluster ~= nil)
	local alive = name_takeover.decide(run, f, record, query, survivors.history(run), stop_cluster and record.parent)
	local ok, message = true, nil ---@type true?, string?
	if stop_cluster then ok, message = stop_cluster(record) end
	if ok then ok, message = origin.begin(run, record) end
	local marked = etcd.hex(f.marker and f.marker.cluster_id or assert(f.data_dir.cluster_id))
	if ok and alive and not alive[marked] then ok, message = take_marker(run, f, allowed) end
	if not ok then return nil, message end
	local installed, result = installer.install(run.place, id, f.now)
	if not installed then return nil, result end
	if result then
		record_aside(run, f, result, "etcd-bootstrap recover kept the old data here before creating cluster " .. etcd.hex(id))
	end
	return id
end

---Moves the data of a replaced or forked cluster aside, so that the node joins like an empty one.
---@param run Run
---@param f Facts
---@param permit Permit
---@return Id? joined, string?
function rebuild.rejoin(run, f, permit)
	local id = assert(permit:take "rejoin".cluster_id)
	former_list.accept(run, f, id)
	run.state:save() -- a failure must not keep replaced data in place
	local path, message = installer.aside(run.place, f.now)
	if not path then return nil, message end
	record_aside(run, f, path, "etcd-bootstrap recover kept the old data here before joining cluster " .. etcd.hex(id))
	return id
end

return rebuild
