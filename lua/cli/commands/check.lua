-- check.lua - the `check` command: validates a policy and its outputs offline.
-- SPDX-License-Identifier: MIT
local exit = require "cluster.exit"
local handover = require "cluster.launch.handover"

---@param policy Policy
---@param options cli.Options
---@return integer status
return function(policy, options)
	local ok, why = handover.try(policy)
	if not ok then return exit.usage(options.policy .. ": " .. why) end
	io.stdout:write(options.policy, ": ok\n")
	return exit.OK
end
