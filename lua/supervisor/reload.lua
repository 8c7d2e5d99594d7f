-- reload.lua - reloads the policy file. A running etcd keeps the configuration that it was started with.
-- SPDX-License-Identifier: MIT
local log = require "core.log"
local endpoints = require "supervisor.endpoints"
local machine = require "supervisor.machine"
local maintenance = require "supervisor.maintenance"

local reload = {}

---Sets what `supervise` implies: learners are promoted, and there is a command to run.
---@param policy Policy
---@return Policy
function reload.with_defaults(policy)
	policy.finish, policy.exec = true, policy.exec or { "etcd" }
	return policy
end

local function store_name(policy)
	return policy.backup and policy.backup.to.what
end

local function load_policy(node)
	node.backup_due = nil
	local policy, message, undo = node.load(node.options)
	local old = node.policy
	if policy and (policy.state_dir ~= old.state_dir or policy.etcd.data_dir ~= old.etcd.data_dir) then
		local key = policy.etcd.data_dir ~= old.etcd.data_dir and "etcd.data_dir" or "state_dir"
		policy, message = nil, ("changing the policy key %s requires a restart of the service"):format(key)
		if undo then undo() end
	end
	if not policy then return log.error("reload failed, keeping the current policy: " .. message) end
	if store_name(policy) ~= store_name(old) then maintenance.cancel_backups(node) end
	node.policy, node.certificates_due, node.confirmed = reload.with_defaults(policy), 0, nil
	log.info "policy reloaded"
end

---Reloads the policy and resumes work with it.
---@param node Supervisor
function reload.and_resume(node)
	load_policy(node)
	machine.resume(node)
end

---Handles SIGHUP.
---@param node Supervisor
function reload.on_signal(node)
	endpoints.reloading(node)
	reload.and_resume(node)
end

---Handles SIGHUP in a state that must not be interrupted.
---@param node Supervisor
function reload.in_place(node)
	if node.exiting then return end
	endpoints.reloading(node)
	load_policy(node)
	endpoints.tell(node)
end

return reload
