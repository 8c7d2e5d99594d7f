-- The part of Lua's standard library that policy files and scripts see.
-- SPDX-License-Identifier: MIT
local libraries = require "config.libraries"
local sealed = require "script.sealed"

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

local stdlib = {}

---@class GlobalError
---@field message string  without the place
---@field unknown string?  the name that was read; nil for an assignment

local last_error ---@type GlobalError?

---Raises an error about a global, at the script's line. Only a metamethod of its _ENV may call this.
---@param problem GlobalError
function stdlib.raise(problem)
	last_error = problem
	error(problem.message, 3)
end

---Returns the GlobalError behind what a script has raised. That is a string, since the script may catch it.
---@param raised string
---@return GlobalError?
function stdlib.global_error(raised)
	return last_error and raised:sub(-#last_error.message) == last_error.message and last_error or nil
end

local function refuse_global(_, name)
	name = tostring(name)
	stdlib.raise { message = ("cannot assign global %q; declare it with `local %s`"):format(name, name) }
end

---Returns an _ENV that has the standard library and `globals`, and refuses assignments.
---@param globals table<string, any>  receives the standard library
---@param resolve fun(globals: table, name: string): any  called for every other name
---@param seal function?  the realm of the library proxies; see script.sealed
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
