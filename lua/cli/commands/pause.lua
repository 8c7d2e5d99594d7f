-- pause.lua - the `pause` command: creates the pause file. It takes no lock, so it works beside a running supervisor.
-- SPDX-License-Identifier: MIT
local exit = require "reconcile.exit"
local fs = require "core.fs"
local log = require "core.log"
local ownership = require "etcd.storage.ownership"

---@param policy Policy
---@return integer status
return function(policy)
	local path = policy.state_dir .. "/pause"
	if not fs.stat(path) then
		local ok, why = ownership.mkdir(policy.state_dir, policy.etcd.data_dir)
		if ok then ok, why = fs.write(path, "", { mode = "0600", inherit = true }) end
		if not ok then return exit.failed("cannot pause membership changes on this node: " .. why) end
	end
	log.info(("paused: this node makes no membership changes until you run `etcd-bootstrap resume`, which removes "
		.. "%s; other nodes are not affected. Certificate renewal, repair, upgrades, defragmentation and the restart of a "
		.. "hung etcd stop too, so its "
		.. "certificate can expire"):format(path))
	return exit.OK
end
