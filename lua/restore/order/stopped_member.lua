-- Describes the data of a member that has stopped for an order, for the node that issued it.
-- SPDX-License-Identifier: MIT
local database = require "etcd.storage.database"
local datadir = require "etcd.storage.datadir"
local ranking = require "restore.recovery.ranking"
local stored_alarms = require "restore.stored_alarms"

---Returns nil if an etcd is still using the data. What cannot be read counts as 0.
---@param place table
---@return StoppedMember?
return function(place)
	local data = datadir.read(place)
	if data.locked then return nil end
	local extent = datadir.extent(place) or {}
	local index, revision = extent.index or 0, database.revision(place.database) or 0
	local applied = database.applied(place.database)
	local damaged = data.state ~= "member" or revision == 0
		or (stored_alarms.corrupt(place.database) or {})[data.member_id]
	return { term = extent.term or 0, index = index, committed = math.max(extent.committed or 0, applied or 0),
		revision = revision, ceiling = revision + math.max(0, index - (applied or index)), damaged = damaged or nil,
		truncated = ranking.is_truncated(data, index), applied_term = data.applied_term }
end
