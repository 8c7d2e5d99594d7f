-- Tracks which cluster was restored from which. A node records its restore in the state directory, and each backup of
-- the new cluster repeats it as `restored_from`.
-- SPDX-License-Identifier: MIT
local backups = require "cluster.backups"
local etcd = require "core.etcd"
local metadata = require "backup.metadata"

local lineage = {}

---@class Origin  The key `restored` of the state directory's memory.
---@field cluster_id Id  of the new cluster
---@field from string  a backup name, or the hexadecimal ID of the previous cluster
---@field at integer  Unix time of the restore
---@field members Id[]?  the initial members, if one of them must take a backup at once

---@param state table  an open state directory
---@param origin Origin
---@return true?, string?
function lineage.record(state, origin)
	state:remember("restored", origin)
	return state:save()
end

---Returns how this node restored the cluster, if it did.
---@param state table?
---@param cluster_id Id?
---@return Origin?
function lineage.origin(state, cluster_id)
	local origin = state and state:recall "restored"
	if type(origin) ~= "table" or not cluster_id or origin.cluster_id ~= cluster_id then return nil end
	return type(origin.from) == "string" and math.type(origin.at) == "integer" and origin or nil
end

---(waits) Returns the newest metadata of a cluster that has `restored_from`. Earlier releases omit that field.
---@param store BackupStore
---@param list Stored[]
---@param cluster_id string  hex
---@return BackupMetadata?, string? read_error
function lineage.find(store, list, cluster_id)
	local failure
	for i = #list, 1, -1 do
		if list[i].whole and list[i].cluster_id == cluster_id then
			local meta, message = metadata.read(store, list[i])
			if meta and meta.restored_from then return meta end
			failure = failure or message
		end
	end
	return nil, failure
end

---(waits) Returns the clusters that the newest backup descends from. Fails unless that covers the whole store, and
---each cluster's backups end before those of its successor begin.
---@param store BackupStore
---@param list Stored[]
---@return Id[]?, string?
function lineage.ancestors(store, list)
	local complete, ancestors = backups.complete(list), {}
	for i = #complete, 2, -1 do
		local newer, older = complete[i], complete[i - 1]
		if newer.cluster_id ~= older.cluster_id then
			local meta, failure = lineage.find(store, complete, newer.cluster_id)
			if not meta or meta.restored_from:match "^%x+" ~= older.cluster_id then
				return nil, failure or ("%s has backups of unrelated clusters (%s and %s); move the unwanted cluster's backups "
					.. "out of that store")
					:format(store.what, newer.cluster_id, older.cluster_id)
			end
			table.insert(ancestors, (etcd.decimal(older.cluster_id)))
		end
	end
	return ancestors
end

return lineage
