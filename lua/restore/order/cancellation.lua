-- `restore --cancel`: voids an order whose successor has not started, or is proven dead. The supervisors pass that on,
-- and start the old cluster again.
-- SPDX-License-Identifier: MIT
local catalog = require "history.catalog"
local clusters = require "facts.clusters"
local command_line = require "config.command_line"
local datadir = require "etcd.storage.datadir"
local etcd = require "core.etcd"
local exit = require "reconcile.exit"
local installer = require "etcd.storage.installer"
local log = require "core.log"
local observe = require "reconcile.observe.observe"
local order_file = require "history.order_file"
local orders = require "history.orders"
local origin = require "history.origin"
local replacement = require "restore.order.replacement"
local runs = require "reconcile.runs"
local scope = require "restore.order.scope"
local succession = require "reconcile.succession"
local tables = require "util.tables"
local takeover = require "operations.takeover"

local cancellation = {}

local STORE_TIMEOUT = 10 -- seconds

local abort = exit.aborter "cannot cancel: "

-- Returns why the store forbids a return to the old cluster.
local function refusal_by_store(run, order, never_started)
	if not run.policy.backup then return nil end
	local history, message = catalog.within(STORE_TIMEOUT, run.policy.backup.to)
	if not history then
		return not never_started and ("cluster %s may have taken backups: %s"):format(order.successor, message) or nil
	end
	local cluster = history.clusters[order.successor]
	return cluster and cluster.backups[1]
		and ("cluster %s has served, and the store has its backups. To continue from those, run `%s`")
		:format(order.successor, command_line(run.policy, "restore", "latest", "--cluster", "--yes"))
end

-- An order, or one that it replaced, may have recorded its successor in the store and the marker already.
local function give_up_successors(run, f, order)
	local successors, old = { [order.successor] = true }, assert(etcd.decimal(order.cluster_id))
	for _, record in ipairs(origin.records(run.state)) do
		local started = tables.contains(f.journal.clusters, etcd.decimal(record.cluster_id))
		if record.member and (record.replaces or {})[order.cluster_id] and not started then
			successors[record.cluster_id] = true
		end
	end
	local history = run.policy.backup and catalog.within(STORE_TIMEOUT, run.policy.backup.to)
	for id in pairs(successors) do
		local cluster = history and history.clusters[id]
		succession.withdraw(run, f, id)
		if cluster and not cluster.backups[1] then succession.give_up(run, assert(etcd.decimal(id)), old) end
	end
end

---@return integer status, Order? cancelled
local function cancel(policy, options)
	local node <close>, message, code = takeover.begin(policy, "restore --cancel")
	local ok
	if node then ok, message = installer.repair(datadir.of(policy)) end
	if not node or not ok then return abort(code == "conflict" and exit.REFUSED or exit.FAILED, message) end
	local run <close> = runs.command(policy, options, { state = node.state })
	local f = observe.after_election(run)
	local found = scope.of(run, f)
	local order = found.pending or found.known.order
	local silent = not order and not f.cluster and tables.find(found.nodes, "state", "unreachable")
	if silent then
		return abort(exit.REFUSED, ("this node knows of no order, but node %s does not respond, and may have issued one")
			:format(silent.name))
	elseif not order then
		log.info "no `restore --cluster` or `recover --cluster` is in progress, so there is nothing to cancel"
		return exit.OK
	end
	local stands = scope.stands(found, f, order)
	if stands then
		return abort(exit.REFUSED, ("%s. Only node %s can cancel its `%s --cluster`, and only until the new cluster starts; "
			.. "any node can once that one is terminated"):format(stands, order.node, order.command))
	end
	local refusal = refusal_by_store(run, order, found.issued == order.id)
	if refusal then return abort(exit.REFUSED, refusal) end
	ok, message = order_file.write(run.state, orders.cancel(found.known, { order.id }))
	if not ok then return abort(exit.FAILED, message) end
	give_up_successors(run, f, order)
	installer.discard(run.place)
	log.info(("cancelled the replacement of cluster %s; %s"):format(order.cluster_id,
		node.supervised and "the supervisors start it again" or "now start the service on this node"))
	return exit.OK, node.supervised and order or nil
end

---(waits) Carries out the command, and logs why it has failed.
---@param policy Policy
---@param options cli.Options
---@return integer status, string? cluster_id  of the old cluster, if it was stopped with quorum and has that again
function cancellation.run(policy, options)
	local status, order = cancel(policy, options)
	if not order or not orders.had_quorum(order) then return status end
	local id = assert(etcd.decimal(order.cluster_id))
	local ok, timeout = replacement.poll(policy, options, function(f) return clusters.works(f, id) end)
	if ok then return exit.OK, order.cluster_id end
	log.error(("the restore is cancelled, but cluster %s has no quorum after %g s; run `etcd-bootstrap diagnose`")
		:format(order.cluster_id, timeout))
	return exit.TIMEOUT
end

return cancellation
