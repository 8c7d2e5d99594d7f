-- A provider for the nodes' policies that reads a list file, and withholds what EC2 reports only when asked by ID: a
-- terminated instance that has lost its tags, and that an instance no longer exists.
-- SPDX-License-Identifier: MIT
local static = require "providers.static"

local function filter(list, test)
	local kept = {}
	for _, item in ipairs(list) do kept[#kept + 1] = test(item) and item or nil end
	return kept
end

---@param options {file: string, self: string}
---@return function provider
return function(options)
	local read = static(options)
	return function(ask)
		local list, message, code = read(ask)
		if not list then return nil, message, code end
		local requested = {}
		for _, member in ipairs(ask.missing or {}) do requested[member.name] = true end
		list.instances = filter(list.instances, function(one) return one.tags.group or requested[one.id] end)
		list.forgotten = filter(list.forgotten or {}, function(name) return requested[name] end)
		return list
	end
end
