-- Completes the WAL archive from the files of a member that has just stopped. Every node does this, since the cluster
-- may have no coordinator, or may have committed more after the coordinator's etcd stopped. Chunks may overlap.
--
-- Invariant: it only continues a series of this member's own history, and never makes a replaced cluster look alive.
-- SPDX-License-Identifier: MIT
local archive = require "history.points.archive"
local archiver = require "backup.archive.archiver"
local database = require "etcd.storage.database"
local etcd = require "core.etcd"
local forks = require "history.timelines.forks"
local life = require "backup.life"

local drain = {}

---@class DrainedMember
---@field cluster_id Id
---@field place table  see datadir.at
---@field prefix string  keep.prefix
---@field stopped_at number  Unix time
---@field ordered boolean?  it has stopped for an order
---@field suspect boolean?  its database may be wrong, and so may its revision

-- Nodes that restore one by one must all find the same end of the archive. An order has one such node, and its record
-- allows for the writes of the members that stop last.
local function is_replaced(history, id, member, revision)
	local forked = forks.records(history, id).forks
	for _, other in pairs(history.clusters) do
		local point = not forked[other.id] and other.replaces[id]
		if point and not (member.ordered and revision <= point.revision) then return true end
	end
	return false
end

-- The archiver compares the WAL with the last chunk. Before the first, only the life tells two histories apart.
local function continues(series, member)
	local base, path = series.bases[#series.bases], member.place.database
	local version = archive.version(database.cluster_version(path))
	if not base or version and version ~= base.meta.archive.version then return false end
	return series.tip ~= nil or life.stored(path, member.cluster_id) == base.meta.life
end

---(waits) Stores the member's committed writes that the archive lacks. Does nothing if there is no series to continue.
---@param settings BackupSettings
---@param history History
---@param member DrainedMember
---@return true?, string?, Code?
function drain.run(settings, history, member)
	local id, path = etcd.hex(member.cluster_id), member.place.database
	local series, revision = archive.current(history, id), database.revision(path)
	if not series or not continues(series, member) or is_replaced(history, id, member, revision or 0) then return true end
	local active <close>, message, code = archiver.open(settings, series, member.place, member.prefix)
	if not active then return nil, message, code end
	return active:drain { applied = database.applied(path) or 0, revision = not member.suspect and revision or nil,
		time = math.ceil(member.stopped_at * 1000) }
end

return drain
