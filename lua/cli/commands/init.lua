-- init.lua - the `init` command: prints a policy to start from.
-- SPDX-License-Identifier: MIT
local exit = require "cluster.exit"
local starters = require "cli.starter_policies"
local values = require "cli.values"

---@param options cli.Options
---@return integer status
return function(_, options)
	local provider, why = values.choice(options.provider, starters.providers())
	if not provider then return exit.usage("init: PROVIDER: " .. why) end
	io.stdout:write(starters.render(provider))
	return exit.OK
end
