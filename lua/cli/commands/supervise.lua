-- supervise.lua - the `supervise` command: runs etcd as a child process and maintains the cluster.
-- SPDX-License-Identifier: MIT
local log = require "core.log"
local exit = require "reconcile.exit"
local last_good = require "supervisor.last_good"
local locator = require "launch.locator"
local policy_file = require "cli.policy_file"
local supervise = require "supervisor.supervise"

---@param policy Policy?  nil if it does not load
---@param options cli.Options
---@param policy_error string?
---@return integer status
return function(policy, options, policy_error)
	if options.no_exec then
		return exit.usage("supervise always starts etcd, so it does not accept --no-exec; to write only the configuration, "
			.. "use etcd-bootstrap run --no-exec")
	end
	local entry
	if policy then
		policy_error, entry = last_good.misplaced(policy, options)
	else
		entry = locator.find(options.policy, options.args)
	end
	local remembered, obstacle = last_good.policy(options.policy, entry)
	if obstacle then log.warn("cannot start etcd as it last ran: " .. obstacle) end
	if not policy and not remembered then return exit.usage(tostring(policy_error)) end
	if policy_error then log.error(policy_error) end
	if remembered then
		log.warn "starting etcd as it last ran, because its data is intact. Maintenance waits for a corrected policy"
	end
	return supervise.run(assert(remembered or policy), options, policy_file.reload, remembered and policy_error)
end
