-- pause.lua - the `pause` command: creates the pause file. It takes no lock, so it works beside a running supervisor.
-- SPDX-License-Identifier: MIT
local exit = require "reconcile.exit"
local fs = require "core.fs"
local log = require "core.log"
local states = require "etcd.storage.state"

-- A state directory created by root must stay usable by a service that runs as the data directory's owner.
local function create(policy, path)
	local dir, data_dir = policy.state_dir, policy.etcd.data_dir
	if not fs.stat(dir) then
		local owner = data_dir and states.owner_of(data_dir) or nil
		local ok, why = fs.mkdir(dir, { mode = "0700", inherit = true, owner = owner })
		if not ok then return nil, why end
	end
	return fs.write(path, "", { mode = "0600", owner = states.owner_of(dir) })
end

---@param policy Policy
---@return integer status
return function(policy)
	local path = policy.state_dir .. "/pause"
	if not fs.stat(path) then
		local ok, why = create(policy, path)
		if not ok then return exit.failed("cannot pause membership changes on this node: " .. why) end
	end
	log.info(("paused: this node makes no membership changes until you run `etcd-bootstrap resume`, which removes "
		.. "%s; other nodes are not affected. Certificate renewal, repair, upgrades, defragmentation and the restart of a "
		.. "hung etcd stop too, so its "
		.. "certificate can expire"):format(path))
	return exit.OK
end
