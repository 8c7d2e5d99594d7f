-- sealed.lua - makes read-only twins of the program's own tables, for policies.  A twin can be indexed, called and
-- listed like its table; setting a field in it raises.  So nothing that a policy does changes the program.
-- SPDX-License-Identifier: MIT

local sealed = {}

local twins = setmetatable({}, { __mode = "k" })
local made = setmetatable({}, { __mode = "k" })

-- The twin's __index, which asks the table and then the table's own __index; and the table's __call.
local function reader(value, name, hidden, instead)
	local meta = debug.getmetatable(value)
	local index = meta and meta.__index
	return function(_, key)
		if hidden[key] then error(("%s.%s is not for policies: %s"):format(name, key, hidden[key]), 2) end
		local field = rawget(value, key)
		if field == nil and type(index) == "function" then return index(value, key) end
		if field == nil and index then field = index[key] end
		if type(field) ~= "table" then return field end
		return twins[field] or sealed.of(field, ("%s.%s"):format(name, tostring(key)), nil, instead)
	end, meta and meta.__call
end

---@generic T
---@param value T
---@param name string  for messages
---@param hidden table<string, string>?  fields that are not for policies, and what to do instead
---@param instead (fun(): any)?  what a call returns without being made; nil: it is made
---@return T
function sealed.of(value, name, hidden, instead)
	if type(value) ~= "table" or made[value] then return value end
	if twins[value] then return twins[value] end
	local twin, meta = {}, { __metatable = false }
	local call
	meta.__index, call = reader(value, name, hidden or {}, instead)
	meta.__newindex = function(_, key)
		error(("%s.%s is assigned, and libraries cannot be changed: write a local function"):format(name, tostring(key)), 2)
	end
	meta.__len = function() return #value end
	meta.__pairs = function()
		local step, state, first = pairs(value)
		return function(_, key)
			local following, field = step(state, key)
			while hidden and hidden[following] do following, field = step(state, following) end
			return following, sealed.of(field, ("%s.%s"):format(name, tostring(following)), nil, instead)
		end, twin, first
	end
	if call then
		meta.__call = function(_, ...)
			local other = instead and instead()
			if other ~= nil then return other end
			return value(...)
		end
	end
	twins[value], made[twin] = setmetatable(twin, meta), true
	return twin
end

-- Whether a value is such a twin.  It is safe to read: its metamethods are those above.
---@return boolean
function sealed.is(value)
	return made[value] == true
end

return sealed
