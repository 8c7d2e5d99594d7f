-- resume.lua - the `resume` command: removes the pause file.
-- SPDX-License-Identifier: MIT
local exit = require "reconcile.exit"
local fs = require "core.fs"
local log = require "core.log"

---@param policy Policy
---@return integer status
return function(policy)
	local path = policy.state_dir .. "/pause"
	if select(3, fs.stat(path)) == "missing" then
		log.info "this node is not paused; nothing to resume"
		return exit.OK
	end
	local ok, why = fs.remove(path)
	if not ok then return exit.failed("cannot resume membership changes on this node: " .. why) end
	log.info "resumed: this node may change membership again"
	return exit.OK
end
