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

local embedded, users_modules, lua_require = tables.set(table.concat(embed.names "", " ")), {}, require

-- Returns the user's file that has the name of a private module. A working copy of that module is not the user's.
---@param name any
---@return string?
local function namesake(name)
	if not embedded[name] or shipped.names[name] or name:find "^sdk%." or name:find "^testing" then return nil end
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
	local path = namesake(name)
	if not path then return lua_require(name) end
	local loaded = is_called_by_engine() and package.loaded or users_modules
	if loaded[name] == nil then
		local chunk = loaded == users_modules and assert(loadfile(path)) or embed.load(name) --[[@as function]]
		local value = chunk(name, path)
		loaded[name] = value == nil or value
	end
	return loaded[name]
end
