-- Extends this instance's launch hook while the cluster waits for a restore or a recovery. AWS would otherwise keep
-- replacing the waiting nodes. This is not a job, because it must go on while a command has suspended the supervisor.
-- SPDX-License-Identifier: MIT
local clusters = require "facts.clusters"
local launch_hooks = require "cloud.aws.launch_hooks"
local log = require "core.log"
local once = require "util.once"
local tables = require "util.tables"
local takeover = require "operations.takeover"
local task = require "core.task"
local worker = require "supervisor.worker"

local launch_hook = {}

local TIMEOUT = 30 -- seconds

-- A node behind a wrong firewall rule also finds backups and no cluster.
local function may_be_isolated(f)
	return tables.any(f.inventory.instances, function(instance)
		local probe = instance.state == "live" and instance.id ~= f.me.id and clusters.probe_at(f, instance.peer_url)
		return probe and probe.verdict == "unknown"
	end)
end

---Returns whether the cluster has lost its quorum or its data, so that a replacement of this node would wait as well.
---@param f Facts
---@return boolean
function launch_hook.awaits_cluster(f)
	if f.cluster or f.me.running or not f.inventory then return false end
	if f.order or f.clusters[1] then return true end
	local existed = f.marker and f.marker.confirmed or f.previous_cluster and not (f.backups and f.backups.unknown)
	return existed and not may_be_isolated(f) or false
end

local function extend(services, instance, is_new)
	local policy = services.policy
	for _, registrar in ipairs(policy.register or {}) do
		local hook = launch_hooks.of[registrar]
		if hook and (takeover.active(policy.state_dir) or launch_hook.awaits_cluster(services.history.facts)) then
			local extended, message = launch_hooks.extend(hook, instance, task.now() + TIMEOUT)
			if is_new("failed " .. hook, extended == nil or nil) then
				log.warn(("cannot extend the launch lifecycle hook %s, so AWS may replace this instance: %s"):format(hook, message))
			elseif extended and is_new("extended " .. hook, true) then
				log.info(("extending the launch lifecycle hook %s while this node waits for the cluster"):format(hook))
			end
		end
	end
end

---Runs until it is cancelled.
---@param services Services
function launch_hook.hold(services)
	local sender, is_new, instance = worker.new "launch hook", once.new(), nil
	local _ <close> = setmetatable({}, { __close = function() sender:cancel() end })
	while true do
		task.sleep(services.policy.keep.interval)
		local f = services.history.facts
		instance = f and clusters.myself(f.inventory) or instance -- discovery may have failed in the last pass
		if instance then sender:start(extend, services, instance, is_new) end
	end
end

return launch_hook
