-- supervise.lua - the `supervise` command: runs etcd as a child process and maintains the cluster.
-- SPDX-License-Identifier: MIT
local exit = require "cluster.exit"
local policy_file = require "cli.policy_file"
local supervise = require "supervisor.supervise"

---@param policy Policy
---@param options cli.Options
---@return integer status
return function(policy, options)
	if options.no_exec then
		return exit.usage("supervise always starts etcd, so it does not accept --no-exec; to write only the configuration, "
			.. "use etcd-bootstrap run --no-exec")
	end
	return supervise.run(policy, options, policy_file.reload)
end
