-- What a manual restore, an automatic restore and a recovery share: the revision at which the new timeline starts, and
-- its record.
-- SPDX-License-Identifier: MIT
local ancestry = require "history.timelines.ancestry"
local backups = require "history.backups"
local database = require "etcd.storage.database"
local drill = require "standing.drill"
local etcd = require "core.etcd"
local last = require "backup.last"
local succession = require "standing.succession"
local successor = require "history.timelines.successor"

local new_timeline = {}

---Returns the value of etcdutl's --bump-revision, and the revision that results. etcdutl counts from the last stored
---key, which compaction may have left below the real revision. Earlier releases ignored that gap, so with one step a
---small one is ignored here too: nodes with the same token must get the same revision.
---@param file string  a snapshot or a database
---@param revision integer  the real one
---@param steps integer
---@param options {exact: any}?  exact: never ignore the gap, because it may differ between nodes after a replay
---@return integer bump, integer first_revision
function new_timeline.bump(file, revision, steps, options)
	local _, last_key = database.revision(file)
	last_key = last_key or revision
	local gap, bump = math.max(0, revision - last_key), steps * ancestry.STEP
	if steps > 1 or gap > ancestry.STEP // 4 or options and options.exact then bump = bump + gap end
	return bump, last_key + bump
end

---Returns the revisions that this node knows of without the store, by cluster.
---@param run Run
---@param f Facts
---@return table<string, integer>
function new_timeline.reached(run, f)
	local known, data, reached = last.read(run.state), f.data_dir, {}
	local backup = known and backups.parse((known.name or "") .. ".db")
	if backup then reached[backup.cluster_id] = backup.revision end
	local stored = data.state ~= "empty" and database.revision(run.place.database)
	if not stored then return reached end
	local id = data.cluster_id and etcd.hex(data.cluster_id) or "damaged"
	reached[id] = math.max(reached[id] or 0, stored)
	local successor_id = succession.recorded(run.state, data.cluster_id)
	if successor_id then reached[etcd.hex(successor_id)] = stored + ancestry.STEP end
	return reached
end

---Returns the hexadecimal IDs of a cluster with these initial members, and of its member with this name.
---@param members Founder[]
---@param token string
---@param name string
---@return string cluster_id, string? member_id
function new_timeline.identify(members, token, name)
	local cluster_id, ids = etcd.identify(members, token)
	for i, member in ipairs(members) do
		if member.name == name then return etcd.hex(cluster_id), etcd.hex(ids[i]) end
	end
	return etcd.hex(cluster_id)
end

---@class NewTimeline
---@field kind "restore"|"recovery"
---@field members Founder[]
---@field token string
---@field parent string?  nil if a file's cluster is unknown
---@field source string
---@field revision integer  of the source
---@field first_revision integer
---@field steps integer?
---@field backup_at_once boolean?

---Returns this node's record of a new timeline.
---@param history History
---@param f Facts
---@param new NewTimeline
---@return TimelineRecord
function new_timeline.record(history, f, new)
	local cluster_id, member = new_timeline.identify(new.members, new.token, f.me.name)
	local urls, ids, left = {}, {}, {}
	for i, id in ipairs(select(2, etcd.identify(new.members, new.token))) do
		urls[i], ids[i] = new.members[i].peer_urls[1], etcd.hex(id)
	end
	for _, id in pairs { f.journal.clusters[#f.journal.clusters], f.data_dir.cluster_id } do left[etcd.hex(id)] = 0 end
	if new.parent then left[new.parent] = new.revision end
	return successor.succeed(history, drill.label {
		cluster_id = cluster_id, member = member, kind = new.kind, parent = new.parent, source = new.source,
		first_revision = new.first_revision, steps = new.steps, began = f.now, peer_urls = urls,
		backup_by = new.backup_at_once and ids or nil,
	}, left)
end

return new_timeline
