-- modules.lua - the `modules` command: lists the editable scripts and where each is loaded from.
-- SPDX-License-Identifier: MIT
local embed = require "core.embed"
local exit = require "cluster.exit"
local modules = require "config.modules"
local proc = require "core.proc"
local shipped = require "config.shipped"
local textfile = require "util.textfile"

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

-- Returns how an override compares with the built-in script; "" for any other script.
local function comparison(name)
	local path = shipped.names[name] and modules.find(name)
	if not path then return "" end
	local text, message = textfile.read(path)
	if not text then return (" (%s)"):format(message) end
	return text == embed.source(name) and " (same as built-in)" or " (differs from built-in)"
end

---@param options cli.Options
---@return integer status
return function(_, options)
	if options.luarc then return print_luarc() end
	modules.setup { path = options.path, policy = options.policy }
	for _, row in ipairs(modules.list()) do
		io.stdout:write(("%-28s %s%s\n"):format(row.name, row.file, comparison(row.name)))
	end
	return exit.OK
end
