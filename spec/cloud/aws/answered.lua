-- answered.lua - the fake of aws.api.request for unit specs: a request that its author got wrong fails the test, and of
-- an answer there is only what the request's shape asks for.
-- SPDX-License-Identifier: MIT
local arguments = require "cloud.aws.api.arguments"

local function shaped(value, shape)
	if type(shape) ~= "table" or value == nil then return value end
	local part = {}
	if shape[1] then
		for i, one in ipairs(value) do part[i] = shaped(one, shape[1]) end
	else
		for key, inner in pairs(shape) do part[key] = shaped(value[key], inner) end
	end
	return part
end

---@param answer fun(o: table): table|nil, string?, Code?, table?  what the service says to this request
return function(answer)
	return function(o)
		local problem = arguments.problem(o)
		if problem then error(problem, 2) end
		local t, why, code, response = answer(o)
		if type(t) ~= "table" then return t, why, code, response end
		return shaped(t, o.shape or { [o.action .. "Response"] = {} }), why, code, response
	end
end
