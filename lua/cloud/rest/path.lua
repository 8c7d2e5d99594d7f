-- path.lua - a place in a decoded answer: "public_net.ipv4.ip", "networks.1.address" for the first of a list,
-- "networks.v4[type=private].ip_address" for the first that is of this kind.
-- SPDX-License-Identifier: MIT
local json = require "core.json"

local path = {}

local function first_with(list, key, wanted)
	for _, one in ipairs(type(list) == "table" and list or {}) do
		if type(one) == "table" and tostring(one[key]) == wanted then return one end
	end
end

-- What stands there, nil where nothing or null does; "" is the answer itself.
---@param value any
---@param place string
---@return any
function path.get(value, place)
	local at = 1
	while at <= #place do
		local name, following = place:match("^([^.%[]+)()", at)
		if not name then
			error(("%q is not a valid JSON path; join field names with dots, as in \"meta.next\""):format(place), 2)
		end
		if type(value) ~= "table" then return nil end
		local below = value[name]
		if below == nil then below = value[math.tointeger(tonumber(name))] end
		local key, wanted, behind = place:match("^%[([^=%]]+)=([^%]]*)%]()", following)
		if key then value = first_with(below, key, wanted) else value = below end
		at = (behind or following) + 1
	end
	if value == json.null then return nil end
	return value
end

-- A value of an answer as a text, nil where it is none or empty: ids are numbers in some.
---@param value any
---@return string?
function path.text(value)
	if type(value) == "number" then return (math.type(value) == "integer" and "%d" or "%.0f"):format(value) end
	return type(value) == "string" and value ~= "" and value or nil
end

return path
