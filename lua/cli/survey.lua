-- survey.lua - the read-only view of the cluster that `status` and `diagnose` print.
-- SPDX-License-Identifier: MIT
local certificates = require "etcd.certificates"
local clusters = require "facts.clusters"
local etcdctl = require "etcd.etcdctl"
local exit = require "reconcile.exit"
local host = require "report.host"
local observe = require "reconcile.observe.observe"
local operation_lock = require "operations.operation_lock"
local origin = require "standing.origin"
local pending = require "launch.pending"
local permissions = require "report.permissions"
local registration = require "reconcile.registration"
local runs = require "reconcile.runs"
local supervisor = require "diagnose.supervisor"
local task = require "core.task"
local lazy = require "util.lazy"
local auto_restore = lazy "restore.auto.extension"
local unit = lazy "diagnose.unit"

local REGISTRAR_TIMEOUT = 5 -- seconds

---@class SurveyFacts : Facts  A recording keeps these fields too.
---@field unlisted_host boolean?  the command runs on a host that is none of the instances
---@field host Host?
---@field supervisor SupervisorStatus?
---@field policy_error string?  the policy file is invalid, so its store, marker and registrars are unknown

-- Every failed probe would name the unreadable files again.
local function blame_credentials(f, unreadable)
	if not unreadable or (clusters.own(f) or {}).quorum or not clusters.obstacle(f) then return nil end
	local why = f.unlisted_host and "this host's credentials for etcd are unusable"
		or "this user cannot read the credentials for etcd"
	for _, probe in pairs(f.probes) do
		if clusters.is_rejected(probe) then probe.why = why end
	end
	return next(f.probes) and unreadable
end

local function inspect_host(run, f, unreadable)
	local on_node = not f.unlisted_host
	if not on_node then unreadable = certificates.unusable_for_clients(run.policy.etcd, task.time()) end
	f.supervisor, unreadable = on_node and supervisor.read(run) or nil, blame_credentials(f, unreadable)
	if not unreadable then operation_lock.observe(run, f) end
	if not on_node then
		f.host = { unreadable = unreadable, unlisted = true, etcdctl = etcdctl.access(run.policy.etcd) }
		return
	end
	local down = not (f.me.running or f.data_dir.locked or (f.supervisor or {}).running)
	f.host = host.inspect { policy = run.policy, facts = f, state = run.state, supervisor = f.supervisor,
		unreadable = unreadable, unit = down and unit.failed(run.policy) or nil }
end

---@param policy Policy
---@param options cli.Options
---@param mode {await_election: boolean?, policy_error: string?, client: boolean?, anywhere: boolean?}  the first probes
---again during a possible election; for the last two, see Purpose
---@return Run, SurveyFacts, table[] registrations, integer status
return function(policy, options, mode)
	local unreadable = not options.replayed and permissions.unreadable_credentials(policy.etcd) or nil
	local run = runs.command(policy, options, { extension = auto_restore, reports_tls = unreadable ~= nil,
		reports_expiry = true, client = mode.client, anywhere = mode.anywhere })
	local f = mode.await_election and observe.after_election(run) or observe.look(run)
	---@cast f SurveyFacts
	runs.warn_on_node(run, f)
	f.policy_error = mode.policy_error
	if f.policy_error then f.marker_unknown = "the policy is invalid" end
	if not options.replayed then inspect_host(run, f, unreadable) end
	if f.cluster then f.cluster.origin = origin.find(run, f.cluster.id) end
	f.pending_restart = (not f.policy_error and pending.of(run, f) or {}).list
	local foreign = f.cluster and not (clusters.own(f) or {}).quorum -- this node would never register its members
	local registered = foreign and {} or registration.cluster(run, f, {
		dry = true, deadline = task.now() + REGISTRAR_TIMEOUT,
	})
	local status = f.cluster and not foreign and exit.OK or clusters.two_with_quorum(f) and exit.SPLIT_BRAIN
		or exit.TIMEOUT
	for _, probe in pairs(f.probes) do status = probe.data_set and exit.SPLIT_BRAIN or status end
	if f.host and f.host.unreadable then status = exit.FAILED end
	if (not f.inventory or f.unlisted_host) and next(f.probes) == nil then
		status = exit.failed(f.inventory_why
			or "no etcd nodes were discovered; check that the policy key discover selects this cluster's nodes")
	end
	return run, f, registered, status
end
