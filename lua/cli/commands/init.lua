-- init.lua - the `init` command: prints a policy to start from.
-- SPDX-License-Identifier: MIT
local etcd_version = require "etcd.version"
local exit = require "reconcile.exit"
local starters = require "cli.starter_policies"
local values = require "cli.values"

---@param options cli.Options
---@return integer status
return function(_, options)
	local provider, why = values.choice(options.provider, starters.providers())
	if not provider then return exit.usage("init: PROVIDER: " .. why) end
	local use = options["for"] and { kubernetes = true, version = etcd_version.installed() }
	io.stdout:write(starters.render(provider, use))
	return exit.OK
end
