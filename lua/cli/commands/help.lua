-- help.lua - the `help` command: lists the commands, or describes one.
-- SPDX-License-Identifier: MIT
local arguments = require "cli.arguments"
local exit = require "reconcile.exit"
local help = require "cli.help"

---@param options cli.Options
---@return integer status
return function(_, options)
	local command, why
	if options.topic then command, why = arguments.command(options.topic) end
	if why then return exit.usage(why) end
	io.stdout:write(command and help.command(command) or help.overview())
	return exit.OK
end
