-- Routes Lua's own `require` of a shipped script through the script loader, so that specs and `etcd-bootstrap lua`
-- get what a policy gets, overrides included.
-- SPDX-License-Identifier: MIT
local legacy = require "config.legacy"
local shipped = require "config.shipped"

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
