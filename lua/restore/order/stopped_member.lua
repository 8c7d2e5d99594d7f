-- Describes the data of a member that has stopped for an order, for the node that issued it.
-- SPDX-License-Identifier: MIT
local database = require "etcd.storage.database"
local datadir = require "etcd.storage.datadir"

---Returns nil if an etcd is still using the data. What cannot be read counts as 0.
---@param place table
---@return StoppedMember?
return function(place)
	if datadir.read(place).locked then return nil end
	local extent = datadir.extent(place) or {}
	local index, revision = extent.index or 0, database.revision(place.database) or 0
	local applied = database.applied(place.database) or index
	return { term = extent.term or 0, index = index, committed = extent.committed or 0, revision = revision,
		ceiling = revision + math.max(0, index - applied) }
end
