-- status.lua - the `status` command: prints members, instances and registrations.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local log = require "core.log"
local overview = require "cluster.report.status"
local survey = require "cli.survey"
local terminal = require "util.terminal"

---@param policy Policy
---@param options cli.Options
---@return integer status
return function(policy, options)
	local _, f, registered, status = survey(policy, options)
	-- An unreadable state directory counts as paused for decisions, but here it only means another user is asking.
	local _, why, code = fs.stat(policy.state_dir .. "/pause")
	if code == "denied" then
		log.warn(("cannot tell whether this node is paused: %s; run this command as root or as etcd's user"):format(why))
		f.paused = nil
	end
	io.stdout:write(options.json and overview.json(f, registered) or overview.text(f, registered, terminal.painter()))
	return status
end
