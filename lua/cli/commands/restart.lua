-- restart.lua - the `restart` command: has the supervisor reload the policy and restart the local member in its turn.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local log = require "core.log"
local task = require "core.task"
local exit = require "reconcile.exit"
local takeover = require "operations.takeover"
local terminal = require "util.terminal"

local POLL_INTERVAL = 0.1 -- seconds

local give_up = exit.aborter "restart: "

---@param policy Policy
---@param options cli.Options
---@return integer status
return function(policy, options)
	local dir, timeout = policy.state_dir, options.timeout or policy.timeout
	local deadline, last = task.now() + timeout, nil
	if fs.stat(dir .. "/pause") then return give_up(exit.REFUSED, "this node is paused; run etcd-bootstrap resume") end
	local session <close>, message, code = takeover.request(dir, "restart")
	if code == "missing" then
		return give_up(exit.REFUSED, message .. ". Without one, run `etcd-bootstrap finish --gate`, and then restart etcd's "
			.. "service")
	end
	if not session then return give_up(exit.FAILED, message) end
	repeat
		local state, text = session:reply()
		if state == "done" then
			io.stdout:write(terminal.escape(text), "\n")
			return exit.OK
		end
		if state == "failed" then return give_up(exit.FAILED, text) end
		if not takeover.offered(dir) then return give_up(exit.FAILED, "the supervisor has exited; check its log") end
		if state and text ~= last then log.info("waiting: " .. text) end
		last = text
		task.sleep(POLL_INTERVAL)
	until task.now() > deadline
	return give_up(exit.TIMEOUT, ("timed out after %g s: %s. If the restart has already begun, it continues")
		:format(timeout, last))
end
