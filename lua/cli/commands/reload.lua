-- reload.lua - the `reload` command, for ExecReload=: sends SIGHUP to the supervisor, and exits with its verdict.
-- SPDX-License-Identifier: MIT
local log = require "core.log"
local proc = require "core.proc"
local task = require "core.task"
local exit = require "reconcile.exit"
local systemd = require "supervisor.systemd"

local TIMEOUT, POLL_INTERVAL = 30, 0.05 -- seconds

local function send_sighup(pid)
	local result, message = proc.run { "/bin/sh", "-c", 'kill -HUP "$0"', pid, timeout = TIMEOUT }
	if result and result.status == 0 then return true end
	return nil, ("cannot send SIGHUP to the supervisor, process %s: %s"):format(pid, result and result.stderr or message)
end

local function await_result(since, timeout)
	local deadline = task.now() + timeout
	repeat
		local result = systemd.last_reload()
		if result and result.began >= since then return result end
		task.sleep(POLL_INTERVAL)
	until task.now() > deadline
end

---@param options cli.Options
---@return integer status
return function(_, options)
	local pid, timeout = (os.getenv "MAINPID" or ""):match "^[1-9]%d*$", options.timeout or TIMEOUT
	if not pid then
		return exit.usage("reload: MAINPID is not set, because this command is meant for a unit's ExecReload=; run "
			.. "systemctl reload etcd-bootstrap, or send SIGHUP to the supervisor")
	end
	local reports, since = systemd.last_reload(), systemd.clock()
	local ok, message = send_sighup(pid)
	if not ok then return exit.failed(message) end
	if not reports then
		log.warn("requested a reload, but cannot confirm it: the running supervisor is an older release, or the unit has "
			.. "no RuntimeDirectory=. Check the supervisor's log")
		return exit.OK
	end
	local result = await_result(since, timeout)
	if not result then
		log.error(("the supervisor has not finished the reload within %g s; check its log"):format(timeout))
		return exit.TIMEOUT
	end
	return result.error and exit.usage(result.error) or exit.OK
end
