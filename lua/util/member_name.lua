-- Recognises a member name that a policy derived from an instance's ID or name, such as "etcd-" .. instance.id.
-- SPDX-License-Identifier: MIT
local member_name = {}

local DISTINCTIVE = 6 -- characters from which an ID is unlikely to occur in a name by chance

---Returns whether `name` contains `id`, in any letter case.  A false match only prevents an eviction, so an instance
---that has no address to be recognised by also matches with a short ID, as a whole word.
---@param name string
---@param id string
---@param instance {has_address: boolean}
---@return boolean
function member_name.contains(name, id, instance)
	local short = #id < DISTINCTIVE
	if id == "" or short and instance.has_address then return false end
	name, id = name:lower(), id:lower()
	local joins = short and "^%w%w$" or "^%d%d$" -- node03 is not in node030
	local first, last = name:find(id, 1, true)
	while first and last do
		if not name:sub(first - 1, first):find(joins) and not name:sub(last, last + 1):find(joins) then return true end
		first, last = name:find(id, first + 1, true)
	end
	return false
end

return member_name
