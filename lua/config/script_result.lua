-- Checks that a user's script returned what its callers expect.
-- SPDX-License-Identifier: MIT
local holes = require "script.holes"
local shipped = require "config.shipped"
local source = require "script.source"
local tables = require "util.tables"

local script_result = {}

function script_result.callable(value)
	local meta = debug.getmetatable(value)
	return type(value) == "function" or type(value) == "table" and meta and rawget(meta, "__call") ~= nil
end

-- Other scripts call the functions of a nested script by name, so its override needs all of them.
local function expected_interface(builtin, value)
	if script_result.callable(builtin) then return not script_result.callable(value) and "a function" or nil end
	if type(value) ~= "table" then return "a table" end
	for _, key in ipairs(tables.sorted(builtin)) do
		if type(builtin[key]) == "function" and not script_result.callable(value[key]) then
			return ("a table with a `%s` function"):format(key), ("a table without `%s`"):format(key)
		end
	end
end

---@return string? expected  nil if the value is acceptable
---@return string? actual  if its type does not explain the problem
local function expected_result(name, value, builtin)
	local kind, overrides = shipped.kind(name), shipped.names[name]
	if kind == "templates" then return type(value) ~= "function" and "a function" or nil end
	if overrides and not kind then return expected_interface(builtin(name), value) end
	if not kind or script_result.callable(value) then return nil end
	if overrides and script_result.callable(builtin(name)) then return "a function or callable table" end
	return type(value) ~= "table" and "a function or a table of functions" or nil
end

-- Makes a constructor that returns nil an error: `marker = file { ... }` would otherwise silently mean no marker.
-- So is a nil entry in its options, which the script may read without sdk.options.
local function strict(path, constructor)
	return source.transparent(function(...)
		local hole = holes.within((...))
		if hole then error(("%s: %s"):format(path:match "([^/]*)%.lua$", hole), 2) end
		local results = table.pack(pcall(constructor, ...))
		local first = results[2]
		-- error(message, 2) in the constructor points at pcall, which has no position.
		if not results[1] then error(first, type(first) == "string" and not first:find "^[^\n]-:%d+: " and 2 or 0) end
		if first == nil then
			error(("the function in %s returned nothing; add the missing return statement"):format(path), 2)
		end
		return table.unpack(results, 2, results.n)
	end)
end

---Returns the module to use for a script's result, or raises.
---@param name string
---@param path string
---@param value any  what the script returned
---@param builtin fun(name: string): any  loads a built-in script
---@return any
function script_result.accept(name, path, value, builtin)
	local expected, actual = expected_result(name, value, builtin)
	if expected then
		error(("%s: %s %s must return %s, but it returned %s"):format(path,
			shipped.names[name] and "an override of the built-in" or "the module", name, expected,
			actual or value == nil and "nothing" or "a " .. type(value)), 0)
	end
	if value == nil then return true end
	local kind = shipped.kind(name)
	return kind and kind ~= "templates" and type(value) == "function" and strict(path, value) or value
end

return script_result
