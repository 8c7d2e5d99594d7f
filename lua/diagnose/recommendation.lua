-- What `diagnose` recommends if data is at stake. All other advice comes from the problems and the tests.
--
-- Each situation has a function that returns a whole recommendation, or nil if it does not apply. The first that
-- applies is used; to add one, put its function into the chain in `recommendation.of`, before every situation that it
-- explains. lost_quorum.lua declares the fields that hold commands, as the class Rebuild.
-- SPDX-License-Identifier: MIT
local clusters = require "facts.clusters"
local etcd = require "core.etcd"
local exchange = require "restore.order.exchange"
local gate = require "core.gate"
local lost_quorum = require "diagnose.lost_quorum"
local order_advice = require "diagnose.order_advice"
local order_file = require "standing.order_file"
local plan = require "sdk.plan"
local precheck = require "diagnose.precheck"
local survivors = require "restore.recovery.survivors"
local tables = require "util.tables"
local task = require "util.task"

---@class DataSituation
---@field lost LostCluster?  the cluster that shows no quorum
---@field damaged boolean  etcd cannot use this node's data
---@field waits boolean  the plan of `run` is to wait

---@class Recommendation : Rebuild  It is empty if no data is at stake.
---@field first_steps string[]?  come before all other advice, so the report no longer says "nothing"
---@field wait_steps string[]?  replace the advice of the plan that waits
---@field stopped_peer {detail: string, steps: string[]}?  a peer has stopped for an order
---@field first_runbook string?  replaces the runbook of the first problem

local recommendation = {}

-- To a probe, a node that has stopped for an order looks like a foreign server.
local function find_stopped_peer(run, f)
	for _, key in ipairs(not f.order and not f.cluster and tables.sorted(f.probes) or {}) do
		local probe = f.probes[key]
		local order = exchange.may_serve(probe) and (exchange.fetch(run, probe.peer_url) or {}).order
		local joined = order and f.data_dir.cluster_id == etcd.decimal(order.successor)
		if order and not joined then return probe.name or key, order end
	end
end

---@class OrderInProgress  This node or a peer has stopped for `restore --cluster` or `recover --cluster`.
---@field steps string[]?  what comes next, if that is known
---@field command string?  the one with --cluster in those steps
---@field stopped_peer {detail: string, steps: string[]}?  unless it is this node that has stopped

-- (waits)
---@return OrderInProgress?
local function find_order(run, f)
	local peer, order = find_stopped_peer(run, f)
	if not peer and (not f.order or f.cluster or clusters.works(f, f.order.successor)) then return nil end
	order = order or order_file.binding(run.state, f.data_dir)
	if not order then return nil end
	local steps, command = task.within(precheck.TIMEOUT, order_advice.of, run, f, order)
	return { steps = steps, command = steps and command, stopped_peer = peer and {
		detail = ("node %s has stopped for `%s --cluster` on node %s"):format(peer, order.command, order.node),
		steps = steps or { ("Continue with `etcd-bootstrap diagnose` on %s"):format(peer) } } }
end

-- The steps stand only once: with the stopped peer, with the plan that waits, or else on their own.
---@param order OrderInProgress?
---@param situation DataSituation
---@return Recommendation?
local function during_order(order, situation)
	return order and order.steps and { cluster_command = order.command, first_runbook = "guides/restore.md",
		first_steps = not (order.stopped_peer or situation.waits) and order.steps or nil }
end

-- Returns the step that makes this node join its cluster's successor, unless its plan says all there is to say.
local function rejoin_step(f, damaged)
	local command = f.cluster and not f.order and ((f.damaged or {}).rejoin or (f.successor or {}).command)
	if not command then return nil end
	local permit, _, rule = gate.check(f, plan.of("rejoin", "recommended"))
	local first = rule == "paused" and plan.paused(f)
		or permit and f.data_dir.locked and not (f.supervisor or {}).running and "stop the service on this node"
	if first then return ("%s. Then, to move its old data aside and join, run `%s`"):format(first, command) end
	return permit and (f.damaged or damaged)
		and ("to move this node's damaged data aside and join cluster %s, run `%s`"):format(etcd.hex(f.cluster.id), command)
		or nil
end

-- Returns the step for a node whose cluster has no quorum, while the one that it was to replace has.
local function revival_step(f)
	local revived = f.cluster and tables.contains((f.ancestry or {})[f.data_dir.cluster_id], f.cluster.id)
	return revived and not (f.unfinished_restore or f.fork or f.successor or f.data_dir.unused)
		and plan.rejoin_advice(f.data_dir, f.cluster.id, f) or nil
end

-- A cluster has quorum, and this node can join it only without its data.
---@param situation DataSituation
---@return Recommendation?
local function beside_quorum(f, situation)
	local step, damaged = rejoin_step(f, situation.damaged) or revival_step(f), f.damaged or situation.damaged
	return step and { first_steps = { step }, first_runbook = damaged and "runbooks/damaged-data.md" or nil } or nil
end

-- Returns whether every node is known to have no data, and waits for an operator to restore a backup.
local function awaits_restore(f)
	return f.data_dir.state == "empty" and f.inventory and (f.backups or {}).newest and not (f.restore or f.rebootstrap)
		and not f.clusters[1] and not (f.inventory.former_volumes or {})[1] and not tables.any(f.probes, function(probe)
			return probe.peer_url ~= f.me.peer_urls[1] and survivors.may_have_data(f, probe)
		end)
end

-- (waits) The arguments of the precheck decide every command, both in the step and in the JSON. The step prefers the
-- form with --cluster if that should succeed; the JSON has that form unless it is known to be refused.
---@return Recommendation?
local function after_total_loss(run, f)
	local form = awaits_restore(f) and task.within(precheck.TIMEOUT, precheck.restore, run, f, { "latest" })
	if not form then return nil end
	local risk = "A restore loses every write after the backup"
	local restore = form.cluster_command and ("run `%s` on this node, and again with --yes"):format(form.cluster_command)
		or form.command and ("stop the service on all nodes, run `%s` on each, and start the service again")
			:format(form.command)
	return { restore_command = form.command, cluster_attempt = form.cluster_attempt, risk = risk,
		first_runbook = "runbooks/all-data-lost.md",
		first_steps = { "no node has data. If the volumes are only unmounted, mount them",
			restore and ("Otherwise %s. %s"):format(restore, risk) or "No restore can run yet: " .. form.refusal } }
end

-- (waits) An unfinished restore may be the way back to quorum instead, and then its problem has the advice.
---@param situation DataSituation
---@return Recommendation?
local function after_lost_quorum(run, f, situation)
	local unfinished = f.unfinished_restore
	if not situation.lost or unfinished and (unfinished.here or not unfinished.recoverable) then return nil end
	return lost_quorum.rebuild(run, f, situation.lost, situation.damaged) --[[@as Recommendation]]
end

---(waits) Changes none of its arguments. A replay cannot make the checks, so it gets only the unchecked commands.
---@param run Run
---@param f SurveyFacts
---@param situation DataSituation
---@return Recommendation
function recommendation.of(run, f, situation)
	if run.replay then return after_lost_quorum(run, f, situation) or {} end
	local order = find_order(run, f)
	local chosen = beside_quorum(f, situation)
		or after_total_loss(run, f)
		or during_order(order, situation)
		or after_lost_quorum(run, f, situation)
		or {}
	if order then -- it is reported whatever is recommended
		chosen.stopped_peer = order.stopped_peer
		chosen.wait_steps = situation.waits and not order.stopped_peer and order.steps or nil
	end
	return chosen
end

return recommendation
