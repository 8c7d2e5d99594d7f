-- maintenance.lua - one reconcile pass beside a running etcd: observe, decide, change the membership, step the jobs.
-- SPDX-License-Identifier: MIT
local operation_lock = require "operations.operation_lock"
local standing = require "standing.standing"
local task = require "core.task"
local connections = require "reconcile.observe.connections"
local drill = require "standing.drill"
local last_addresses = require "reconcile.observe.last_addresses"
local reconcile = require "reconcile.reconcile"
local runs = require "reconcile.runs"
local supervised = require "reconcile.supervised"

local maintenance = {}

---Creates the run of these passes.
---@param node Supervisor
---@return Run
function maintenance.begin(node)
	local services = node.services
	return runs.maintaining(services.policy, services.state_dir.store, services.etcd.command, {
		overrides = node.options.overrides,
		observers = services.history:observers(node.options.observers),
		propose = function(f)
			return supervised.propose(services.policy, f, {
				coordinator = services.coordinator:acts(f), terminating = node.jobs:call("must_leave", f),
				established = services.etcd.ready, unverified = standing.current().unverified,
			})
		end,
	})
end

local function apply(jobs, turn)
	local function may_remove() return not jobs:call("delays_removal", turn.facts, turn.plan.member) end
	local intercepted = jobs:call("intercept", turn)
	if intercepted then return may_remove() and intercepted() end
	return jobs:call("change", turn, may_remove)
end

---@param node Supervisor
---@return Turn, boolean? changed  whether the next pass should start at once
function maintenance.pass(node)
	local run, began = node.services.run, task.now()
	run.deadline = began + run.timeout
	connections.refresh(run)
	last_addresses.refresh(run)
	local turn = assert(reconcile.take(run))
	node.services.history:pass(turn, began)
	if supervised.healthy(turn.facts) then node.services.fallback:record(turn.facts) end
	reconcile.tell(run, turn)
	drill.share(run, turn.facts)
	local changed = apply(node.jobs, turn)
	node.jobs:step(turn.facts)
	operation_lock.observe(run, turn.facts)
	return turn, changed
end

return maintenance
