-- backups.lua - backup names, and the list of the backups in a store.
-- SPDX-License-Identifier: MIT
local date = require "util.date"

local backups = {}

-- What a file's name says -> Stored, "db" or "json" | nil for a file that is none of ours
local function parse(file)
	local name, kind = file:match "^(.+)%.(%l+)$"
	local cluster_id, revision, day, hour, minute, second =
		(name or ""):match "^(%x+)%-(%d+)%-(%d%d%d%d%d%d%d%d)T(%d%d)(%d%d)(%d%d)Z$"
	if not second or #revision ~= 20 or kind ~= "db" and kind ~= "json" then return nil end
	local at = date.parse(("%s-%s-%sT%s:%s:%sZ"):format(day:sub(1, 4), day:sub(5, 6), day:sub(7), hour, minute, second))
	return at and { name = name, cluster_id = cluster_id, revision = math.tointeger(tonumber(revision)), at = at }, kind
end

local function older(a, b)
	if a.at ~= b.at then return a.at < b.at end
	return a.name < b.name
end

-- (waits) The backups that are kept, the oldest first; `whole`: both of its files are there
---@param store BackupStore
---@return Stored[]|nil, string?, Code?
function backups.list(store)
	local files, why, code = store.list()
	if not files then return nil, ("the backups in %s cannot be listed: %s"):format(store.what, why), code end
	local list, by_name = {}, {}
	for _, file in ipairs(files) do
		local one, kind = parse(file)
		if one then
			if not by_name[one.name] then
				by_name[one.name], list[#list + 1] = one, one
			end
			by_name[one.name][kind] = true
		end
	end
	for _, one in ipairs(list) do one.whole = one.db and one.json or false end
	table.sort(list, older)
	return list
end

return backups
