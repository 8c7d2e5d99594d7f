-- modules.lua - the `modules` command: lists the editable scripts and where each is loaded from.
-- SPDX-License-Identifier: MIT
local exit = require "cluster.exit"
local modules = require "config.modules"
local proc = require "core.proc"

-- Prints settings that let lua-language-server complete policy files.
local function print_luarc()
	local _, share = proc.version()
	io.stdout:write(([[
{
	"runtime.version": "Lua 5.4",
	"workspace.library": ["%s"],
	"diagnostics.disable": ["lowercase-global"]
}
]]):format(share))
	return exit.OK
end

---@param options cli.Options
---@return integer status
return function(_, options)
	if options.luarc then return print_luarc() end
	modules.setup { path = options.path, policy = options.policy }
	for _, row in ipairs(modules.list()) do
		io.stdout:write(("%-24s %s\n"):format(row.name, row.file))
	end
	return exit.OK
end
