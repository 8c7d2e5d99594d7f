-- modules.lua - the `modules` command: lists the editable scripts and where each is loaded from.
-- SPDX-License-Identifier: MIT
local editor = require "cli.editor"
local embed = require "core.embed"
local exit = require "reconcile.exit"
local fs = require "core.fs"
local modules = require "config.modules"
local shipped = require "config.shipped"
local textfile = require "util.textfile"

-- Prints settings that let lua-language-server complete policy files.
local function print_luarc()
	local settings, message = editor.settings()
	if not settings then return exit.failed(message) end
	io.stdout:write(settings)
	return exit.OK
end

-- busted's own `lua` setting would split arguments that contain spaces. This runs on any version of Lua.
local BUSTED = [[
-- Has busted start again inside etcd-bootstrap, which provides `testing` and a policy's globals.
if not package.preload["core.embed"] then
	local program = %q
	local words = { io.open(program) and program or "etcd-bootstrap", "test", "--busted" }
	for _, word in ipairs(arg) do words[#words + 1] = word end
	for i, word in ipairs(words) do words[i] = "'" .. word:gsub("'", [=['\'']=]) .. "'" end
	local status = os.execute(table.concat(words, " "))
	os.exit((status == true or status == 0) and 0 or 1)
end

return { _all = { ROOT = { "." } } }
]]

local function print_busted()
	io.stdout:write(BUSTED:format(fs.realpath "/proc/self/exe" or "etcd-bootstrap"))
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
	if options.busted then return print_busted() end
	if options.luarc then return print_luarc() end
	modules.setup { path = options.path, policy = options.policy }
	for _, row in ipairs(modules.list()) do
		io.stdout:write(("%-28s %s%s\n"):format(row.name, row.file, comparison(row.name)))
	end
	return exit.OK
end
