-- reload.lua - reloads the policy file. A running etcd keeps the configuration that it was started with.
--
-- A reload cancels the pass and the jobs' steps, so that none acts on a policy that is gone. Work that may take longer
-- than the time between two reloads, such as a backup or measuring the links, therefore runs in a task of its own.
-- SPDX-License-Identifier: MIT
local exit = require "reconcile.exit"
local fs = require "core.fs"
local log = require "core.log"
local root_state = require "etcd.storage.root_state"
local task = require "core.task"
local clean = require "report.plan".clean
local machine = require "supervisor.machine"
local output = require "launch.output"
local paths = require "util.paths"
local takeover = require "operations.takeover"

local reload = {}

local WATCH_INTERVAL, RECHECK_INTERVAL = 2, 30 -- seconds

---Sets what `supervise` implies: learners are promoted, there is a command to run, and etcd needs no output.
---@param policy Policy
---@return Policy
function reload.with_defaults(policy)
	policy.finish, policy.exec, policy.output = true, policy.exec or { "etcd" }, output.supervised(policy)
	return policy
end

local function differ(a, b)
	return a ~= b and not (a and b and paths.identity(a) == paths.identity(b))
end

-- Returns the key of a directory that the new policy would change under the supervisor or its etcd, and the directory.
local function moved_directory(node, policy)
	local old, launch = node.services.policy, node.services.etcd.child and node.services.etcd.command
	if differ(policy.etcd.data_dir, old.etcd.data_dir) then return "etcd.data_dir", old.etcd.data_dir end
	if differ(policy.state_dir, old.state_dir) then return "state_dir", old.state_dir end
	if launch and differ((policy.etcd.extra or {}).ETCD_WAL_DIR, launch.env.ETCD_WAL_DIR) then
		return "etcd.extra.ETCD_WAL_DIR", launch.env.ETCD_WAL_DIR or "none"
	end
end

-- Returns the policy in the file, or nil and why it cannot be used.
local function read_policy(node)
	local policy, message, undo = node.load(node.options)
	if not policy then return nil, message end
	local key, directory = moved_directory(node, policy)
	if not key then return policy end
	if undo then undo() end
	return nil, ("changing the policy key %s requires a restart of the service, with the files moved (this node uses %s)")
		:format(key, directory)
end

local function adopt(node, policy)
	local old = node.services.policy
	node.services.policy, node.policy_error = reload.with_defaults(policy), nil
	node.policy_changed = node.policy_changes:check(policy)
	node.jobs:call("reload", old)
	log.info "policy reloaded"
end

-- Returns the error, if there is one.
local function load_policy(node)
	node.endpoints.systemd:begin_reload()
	local policy, message = read_policy(node)
	if policy then
		adopt(node, policy)
	else
		node.policy_error, message = message, "reload failed, keeping the current policy: " .. message
		log.error(message)
	end
	node.endpoints.systemd:set_reload_error(message and clean(message))
	return message
end

-- Sends the event "recheck" when the policy may have been corrected, while the node runs on its last good launch.
local function await_correction(node)
	local path = node.services.policy.path
	local text, due = fs.read(path), task.now() + RECHECK_INTERVAL
	while node.services.policy.last_good do
		task.sleep(math.min(node.services.policy.keep.interval, WATCH_INTERVAL))
		local now = fs.read(path)
		if now ~= text or task.now() >= due then -- the fault may be in another file
			machine.send(node, "recheck", now ~= text)
			text, due = now, task.now() + RECHECK_INTERVAL
		end
	end
end

---Watches the policy's files, until the task is cancelled. An edit is only reported, unless it may correct the policy
---that a node on its last good launch lacks.
---@param node Supervisor
function reload.watch(node)
	if node.services.policy.last_good then await_correction(node) end
	while true do
		local before = node.policy_changed
		node.policy_changed = node.policy_changes:check(node.services.policy)
		if node.policy_changed ~= before then node.endpoints:publish(node) end
		task.sleep(WATCH_INTERVAL)
	end
end

---Takes up a corrected policy. One that is still invalid interrupts nothing.
---@param node Supervisor
---@param edited boolean  the file has changed
function reload.recheck(node, edited)
	if not node.services.policy.last_good then return end
	if root_state.dropped and not node.services.etcd.child then
		return machine.exit(node, exit.failed "etcd has not started. Exiting, so that the service is restarted as root")
	end
	local policy, message = read_policy(node)
	if policy then
		adopt(node, policy)
		machine.resume(node)
	elseif edited then
		log.error("the policy is still invalid: " .. message)
		node.policy_error = message
		node.endpoints:publish(node)
	end
end

---Reloads the policy and resumes work with it.
---@param node Supervisor
function reload.and_resume(node)
	load_policy(node)
	machine.resume(node)
end

---Handles `etcd-bootstrap restart`, which must apply the policy file as it is now.
---@param node Supervisor
function reload.for_restart(node)
	local dir = node.services.policy.state_dir
	takeover.reply(dir, "restart", "waiting", "reloading the policy") -- replaces the result of an earlier request
	takeover.acknowledge(dir)
	node.jobs:call("restart_requested", load_policy(node))
	machine.resume(node)
end

---Handles `etcd-bootstrap reload`. It replies last, so that the command's caller finds the new status.
---@param node Supervisor
function reload.on_request(node)
	local dir = node.services.policy.state_dir
	takeover.reply(dir, "reload", "waiting", "the supervisor is still loading the policy")
	takeover.acknowledge(dir)
	local message = load_policy(node)
	machine.resume(node)
	local detached = node.policy_changes.detached
	takeover.reply(dir, "reload", message and "rejected" or detached and "failed" or "done",
		clean(message or detached or "the supervisor has reloaded the policy"))
end

---Handles SIGHUP in a state that must not be interrupted.
---@param node Supervisor
function reload.in_place(node)
	if node.exiting then return end
	load_policy(node)
	node.endpoints:publish(node)
end

return reload
