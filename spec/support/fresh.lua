-- fresh.lua - a module loaded anew, with others in the place of those that it requires: the fake world of a unit spec.
-- SPDX-License-Identifier: MIT
local embed = require "core.embed"
local fs = require "core.fs"
local libraries = require "config.libraries"
local modules = require "config.modules"
local shipped = require "config.shipped"
local stdlib = require "config.stdlib"

-- Runs a shipped script, or its override, in the sandbox. Fakes are keyed by the names that the script requires.
local function script(name, fakes)
	if not modules.dirs[1] then modules.setup {} end
	local path = modules.find(name)
	local env = stdlib.environment({
		require = function(other) return fakes[other] or libraries.get(other) or modules.require(other) end,
	}, function(_, global) error("unknown global " .. global, 2) end)
	return assert(load(path and fs.read(path) or embed.source(name), "@" .. (path or name), "t", env))(name)
end

--- fresh("change.act", { ["etcd.members"] = { change = ... } }) -> the module.  The process' own modules stay as they are.
---@param name string
---@param instead table<string, any>
return function(name, instead)
	if shipped.names[name] then return script(name, instead) end
	local kept = { [name] = package.loaded[name] or false }
	for other, fake in pairs(instead) do
		kept[other] = package.loaded[other] or false
		package.loaded[other] = fake
	end
	package.loaded[name] = nil
	local fine, module = pcall(require, name)
	for other, mine in pairs(kept) do package.loaded[other] = mine or nil end
	if not fine then error(module, 2) end
	return module
end
