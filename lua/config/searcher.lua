-- Adapts Lua's own `require` for specs and `etcd-bootstrap lua`. A shipped script goes through the script loader, so
-- they get what a policy gets, overrides included. If a user's file has the name of a private module, such as
-- script/check.lua, the user and the engine each get their own.
-- SPDX-License-Identifier: MIT
local embed = require "core.embed"
local legacy = require "config.legacy"
local shipped = require "config.shipped"
local tables = require "util.tables"

---@param name string
---@return any
local function load_script(name)
	local modules = require "config.modules"
	if not modules.dirs[1] then modules.setup {} end
	return modules.require(name, name)
end

table.insert(package.searchers, 2, function(name)
	return shipped.names[legacy.current_name(name)] and load_script or nil
end)

local embedded, lua_require = tables.set(table.concat(embed.names "", " ")), require

local namesakes = {} ---@type table<string, string?>  the user's files that are named like private modules
local builtin = tables.copy(package.loaded) -- the engine's modules, since package.loaded may come to hold the user's

local function is_private(name)
	return embedded[name] and not (shipped.names[name] or name:find "^sdk%." or name:find "^testing")
end

-- A working copy of the engine's module is not the user's.
local function find_namesake(name)
	local path = package.searchpath(name, package.path)
	return path and not path:find("lua/" .. name .. "%.lua$") and path or nil
end

local function is_called_by_engine()
	local level = 3
	while (debug.getinfo(level, "S") or {}).what == "C" do level = level + 1 end
	return (debug.getinfo(level, "S") or { source = "" }).source:find "^@%.?/?lua/" ~= nil
end

---@param name string
---@return any ...
function _G.require(name) -- luacheck: ignore 122
	if not is_private(name) then return lua_require(name) end
	namesakes[name] = namesakes[name] or find_namesake(name)
	local path, loaded = namesakes[name], package.loaded
	if not path then
		builtin[name] = lua_require(name)
	elseif is_called_by_engine() then
		builtin[name] = builtin[name] or embed.load(name)(name)
	else
		if loaded[name] == nil or loaded[name] == builtin[name] then
			local value = (package.preload[name] or assert(loadfile(path)))(name, path)
			loaded[name] = value == nil or value
		end
		return loaded[name]
	end
	return builtin[name]
end
