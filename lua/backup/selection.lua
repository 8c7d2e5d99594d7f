-- Resolves a backup name or `latest`. If `latest` could lose data, an operator has to name the backup.
-- SPDX-License-Identifier: MIT
local backups = require "cluster.backups"
local etcd = require "core.etcd"
local log = require "core.log"
local metadata = require "backup.metadata"

local selection = {}

local SHOWN = 5 -- names in one message
local MAX_LAG = 60 -- seconds by which one member may be behind another

---@class NodeHistory
---@field clusters Id[]  the clusters that this node has been a member of
---@field last KnownBackup?

---Returns the names of the newest few backups, for a message.
---@param list Stored[]
---@return string
function selection.summary(list)
	local names = {}
	for i = #list, math.max(1, #list - SHOWN + 1), -1 do names[#names + 1] = list[i].name end
	return table.concat(names, ", ")
end

local function is_own(node, backup)
	for _, id in ipairs(node.clusters) do
		if etcd.hex(id) == backup.cluster_id then return true end
	end
	return false
end

local function newest_of_each_cluster(list)
	local newest, result = {}, {}
	for _, backup in ipairs(list) do newest[backup.cluster_id] = backup end
	for _, backup in ipairs(list) do
		if newest[backup.cluster_id] == backup then result[#result + 1] = backup end
	end
	return result
end

---Finds a complete backup by name. `latest` is the newest of this node's clusters, or else the newest of all.
---@param store BackupStore
---@param list Stored[]  everything in the store
---@param wanted string
---@param node NodeHistory
---@return Stored?, string?, Code?
function selection.find(store, list, wanted, node)
	local name, complete = wanted:gsub("%.%l+$", ""), backups.complete(list)
	for _, backup in ipairs(list) do
		if backup.name == name and backup.whole then return backup end
		if backup.name == name then
			return nil, ("backup %s is incomplete: its .db or .json file is missing from %s; choose another from "
				.. "`etcd-bootstrap backup --list`"):format(name, store.what), "parse"
		end
	end
	if not complete[1] then
		return nil, ("there is no backup in %s; check that the policy key backup.to names "
			.. "the right store"):format(store.what), "missing"
	end
	if name ~= "latest" then
		return nil, ("%s has no backup named \"%s\"; the "
			.. "newest are %s"):format(store.what, wanted, selection.summary(complete)),
			"missing"
	end
	for i = #complete, 1, -1 do
		if is_own(node, complete[i]) then return complete[i] end
	end
	return complete[#complete]
end

-- Returns the set of protected backups that record another life than `newest` does, or none.
local function earlier_lives(store, list, newest)
	local meta, protected, earlier = metadata.read(store, newest), {}, {}
	if not meta then return earlier end
	for _, name in ipairs(meta.protected or {}) do protected[name] = true end
	for _, backup in ipairs(list) do
		local other = protected[backup.name] and metadata.read(store, backup)
		earlier[backup] = other and other.life ~= meta.life or nil
	end
	return earlier
end

-- Returns a backup with a higher revision whose cluster or life had ended before that of `newest` began.
local function fuller_predecessor(list, newest, earlier)
	local ended, began, found = {}, math.huge, nil
	for _, backup in ipairs(list) do
		ended[backup.cluster_id] = backup.at
		if backup.cluster_id == newest.cluster_id then began = math.min(began, backup.at) end
	end
	for _, backup in ipairs(list) do
		local precedes = earlier[backup] or ended[backup.cluster_id] < began
			or backup.cluster_id == newest.cluster_id and backup.at < newest.at - MAX_LAG
		if precedes and backup.revision > newest.revision then found = backup end
	end
	return found
end

local function check_latest(store, list, newest, node)
	local clusters, known = newest_of_each_cluster(list), node.last
	if clusters[2] and not node.clusters[1] then
		return nil, ("there are backups of %d clusters, so \"latest\" is ambiguous; name a backup instead (newest per "
			.. "cluster: %s)"):format(#clusters,
			selection.summary(clusters)), "usage"
	end
	if known and backups.older(newest, { at = known.taken, name = known.name or "" }) then
		return nil, ("%s lacks the newest backup that this node knows of (%s). Copy it back if you can. Otherwise, "
			.. "restore %s by name, which loses the newer writes"):format(store.what,
			known.name or os.date("!taken at %Y%m%dT%H%M%SZ", known.taken), newest.name), "conflict"
	end
	local earlier = earlier_lives(store, list, newest)
	local fuller = fuller_predecessor(list, newest, earlier)
	if fuller then
		return nil, ("the newest backup %s has a lower revision than the older %s, so it may lack data. Choose one, and "
			.. "pass its name to `etcd-bootstrap restore`"):format(newest.name, fuller.name),
			"usage"
	end
	for _, backup in ipairs(list) do
		if earlier[backup] then
			log.warn(("the latest backup may lack data, because the cluster may have been bootstrapped again before it was "
				.. "taken. If data is missing after this restore, restore the older backup %s"):format(backup.name))
		end
	end
	return newest
end

---(waits) Like find, but refuses another cluster's backup and a doubtful `latest`.
---@param store BackupStore
---@param list Stored[]
---@param wanted string
---@param node NodeHistory
---@return Stored?, string?, Code? code  "conflict" if this node knows of a newer backup than the store has
function selection.for_restore(store, list, wanted, node)
	local backup, message, code = selection.find(store, list, wanted, node)
	if not backup then return nil, message, code end
	if node.clusters[1] and not is_own(node, backup) then
		return nil, ("%s is a backup of cluster %s, which this node was never a member of. To restore it anyway, first "
			.. "move the state directory away (policy key `state_dir`, default DATA_DIR.state)")
			:format(backup.name, backup.cluster_id), "usage"
	end
	if not wanted:find "^latest" then return backup end
	return check_latest(store, backups.complete(list), backup, node)
end

return selection
