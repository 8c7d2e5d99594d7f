-- retention.lua - deletes the backups that `backup.keep` no longer covers.
-- SPDX-License-Identifier: MIT
local log = require "core.log"
local backups = require "cluster.backups"

local retention = {}

-- The one with the highest revision.  Where that is not the newest, the cluster was lost since, and founded anew with
-- the same names and addresses, which give the same id.
local function fullest(list, cluster_id)
	local found
	for _, one in ipairs(list) do
		local mine = one.whole and one.cluster_id == cluster_id
		if mine and (not found or one.revision >= found.revision) then found = one end
	end
	return found
end

-- (waits) Removes what is older than the newest `keep` whole ones of a cluster; so one always stays.
function retention.prune(set, cluster_id)
	local list, why = backups.list(set.to)
	local whole, stays = 0, fullest(list or {}, cluster_id)
	for i = #(list or {}), 1, -1 do
		local one = list[i]
		local mine = one.cluster_id == cluster_id
		if mine and whole >= set.keep and one ~= stays then
			local ok = true
			for _, kind in ipairs { "json", "db" } do -- without the first it counts as none any more
				if ok and one[kind] then ok, why = set.to.remove(one.name .. "." .. kind) end
			end
			if ok then log.info(("the backup %s was removed, since %d newer ones are kept"):format(one.name, set.keep)) end
		elseif mine and one.whole then
			whole = whole + 1
		end
	end
	if why then log.warn("old backups could not be removed: " .. why) end
end

return retention
