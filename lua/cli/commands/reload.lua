-- reload.lua - the `reload` command: has the supervisor reload the policy, and exits with its verdict.
--
-- As a unit's ExecReload=, it sends SIGHUP, which also reaches an older release and needs no room on a disk. Anywhere
-- else it makes its request in the state directory.
-- SPDX-License-Identifier: MIT
local default_policy = require "config.default_policy"
local log = require "core.log"
local proc = require "core.proc"
local task = require "core.task"
local exit = require "reconcile.exit"
local locator = require "launch.locator"
local policy_file = require "cli.policy_file"
local systemd = require "supervisor.systemd"
local takeover = require "operations.takeover"

local TIMEOUT, POLL_INTERVAL = 30, 0.05 -- seconds
local BY_SIGNAL = "You can also send it SIGHUP, and read the result in its log"

local give_up = exit.aborter "reload: "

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

local function reload_unit(pid, timeout)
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

-- The edited policy may be invalid here, or name another directory. Only the supervisor can judge it, so the record of
-- its start counts too.
---@return string? state_dir, string? policy_error
local function find_supervisor(options)
	options.allow_io = true
	local policy, message = policy_file.load(options)
	if policy and takeover.offered(policy.state_dir) then return policy.state_dir end
	local entry = locator.find(options.policy, options.args)
	if entry and takeover.offered(entry.state_dir) then return entry.state_dir end
	return policy and policy.state_dir, message
end

local function request_reload(dir, timeout)
	local session <close>, message, code = takeover.request(dir, "reload")
	if code == "missing" then
		return give_up(exit.REFUSED, ("no supervisor (etcd-bootstrap supervise) is running with the state directory %s. "
			.. "Without one, the next start reads the policy"):format(dir))
	end
	if not session then return give_up(exit.FAILED, ("cannot reach the supervisor: %s. %s"):format(message, BY_SIGNAL)) end
	local deadline = task.now() + timeout
	while true do
		local state, text = session:reply()
		if state == "rejected" then return exit.usage(text) end
		if state == "failed" then return give_up(exit.FAILED, text) end
		if state == "done" then
			log.info(text)
			return exit.OK
		end
		if not takeover.offered(dir) then return give_up(exit.FAILED, "the supervisor has exited; check its log") end
		if task.now() > deadline then
			return give_up(exit.TIMEOUT, ("timed out after %g s: %s. %s"):format(timeout, text, BY_SIGNAL))
		end
		task.sleep(POLL_INTERVAL)
	end
end

---@param options cli.Options
---@return integer status
return function(_, options)
	local pid, timeout = (os.getenv "MAINPID" or ""):match "^[1-9]%d*$", options.timeout or TIMEOUT
	if pid then return reload_unit(pid, timeout) end
	if not options.policy then return exit.usage(tostring(select(2, default_policy.find()))) end
	local dir, policy_error = find_supervisor(options)
	return dir and request_reload(dir, timeout) or exit.usage(tostring(policy_error))
end
