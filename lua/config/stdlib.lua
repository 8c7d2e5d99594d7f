-- The part of Lua's standard library that policy files and scripts see.
-- SPDX-License-Identifier: MIT
local libraries = require "config.libraries"
local sealed = require "util.sealed"

local FUNCTIONS = {
	"assert", "error", "ipairs", "next", "pairs", "pcall", "rawequal", "rawget", "rawlen", "rawset", "select", "tonumber",
	"tostring", "type",
}

local script_metatables = setmetatable({}, { __mode = "k" })

-- Scripts see only the metatables that scripts have set. The engine's would let them modify it.
local function get_metatable(value)
	if type(value) == "string" then return sealed.of(getmetatable "", "getmetatable(\"\")") end
	local meta = type(value) == "table" and debug.getmetatable(value) or nil
	if meta and script_metatables[meta] then return getmetatable(value) end
end

-- The garbage collector would call __gc outside the CPU limit and the read-only checks.
local function set_metatable(t, meta)
	if type(meta) == "table" and rawget(meta, "__gc") ~= nil then
		error("__gc is not available to scripts; use a <close> variable", 2)
	end
	local previous = type(t) == "table" and debug.getmetatable(t)
	if previous and rawget(previous, "__metatable") ~= nil then
		error("setmetatable: cannot change a protected metatable, such as a library's; use a new table", 2)
	end
	if type(meta) == "table" then script_metatables[meta] = true end
	return setmetatable(t, meta)
end

-- Lua's xpcall runs the handler at the point of the error. That can be inside the CPU limit's hook, where an endless
-- handler could not be stopped, so this one runs it after unwinding.
local function call_with_handler(f, handler, ...)
	local results = table.pack(pcall(f, ...))
	if results[1] then return table.unpack(results, 1, results.n) end
	return false, handler(results[2])
end

local function refuse_global(_, name)
	error(("cannot assign global %q; declare it with `local %s`"):format(tostring(name), tostring(name)), 2)
end

local stdlib = {}

---Returns an _ENV that has the standard library and `globals`, and refuses assignments.
---@param globals table<string, any>  receives the standard library
---@param resolve fun(globals: table, name: string): any  called for every other name
---@param seal function?  the realm of the library proxies; see util.sealed
---@return table
function stdlib.environment(globals, resolve, seal)
	for _, name in ipairs(FUNCTIONS) do globals[name] = _G[name] end
	for _, name in ipairs { "math", "os", "string", "table", "utf8" } do globals[name] = libraries.get(name, seal) end
	globals.getmetatable, globals.setmetatable, globals.xpcall = get_metatable, set_metatable, call_with_handler
	setmetatable(globals, { __index = resolve })
	-- The environment itself stays empty, because __newindex only sees absent keys.
	globals._G = setmetatable({}, { __index = globals, __newindex = refuse_global, __metatable = false })
	return globals._G
end

return stdlib
