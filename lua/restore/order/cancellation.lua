-- `restore --cancel`: voids an order whose successor has never started. The supervisors pass that on, and start the old
-- cluster again.
--
-- Invariant: revisions only rise. A successor whose timeline is recorded may have served, so only the node that would
-- have started it can prove that it has not.
-- SPDX-License-Identifier: MIT
local advice = require "restore.advice"
local catalog = require "history.catalog"
local clusters = require "facts.clusters"
local command_line = require "config.command_line"
local datadir = require "etcd.storage.datadir"
local etcd = require "core.etcd"
local evidence = require "restore.evidence"
local exit = require "reconcile.exit"
local forks = require "history.timelines.forks"
local installer = require "etcd.storage.installer"
local log = require "core.log"
local marker = require "standing.marker"
local observe = require "reconcile.observe.observe"
local order_file = require "standing.order_file"
local orders = require "standing.orders"
local origin = require "standing.origin"
local replacement = require "restore.order.replacement"
local runs = require "reconcile.runs"
local scope = require "restore.order.scope"
local succession = require "standing.succession"
local survivors = require "restore.recovery.survivors"
local tables = require "util.tables"
local takeover = require "operations.takeover"
local timeline_records = require "history.timelines.timeline_records"

local cancellation = {}

local MARKER_TIMEOUT = 10 -- seconds

local abort = exit.aborter "cannot cancel: "

-- Returns the successors that this node has prepared, and provably never started. An order may have replaced others.
local function never_started(run, f, found, order)
	local ids = { [order.successor] = found.issued == order.id or nil }
	for _, record in ipairs(origin.records(run.state)) do
		if record.member and (record.replaces or {})[order.cluster_id] then ids[record.cluster_id] = true end
	end
	for _, id in ipairs(f.journal.clusters) do ids[etcd.hex(id)] = nil end
	return ids
end

-- Returns the timelines that this node, the store and the marker record, and why some may be missing.
---@return History, string?
local function recorded(run)
	local history, problem = survivors.history(run)
	local seen = run.policy.marker and marker.look(run.policy.marker, MARKER_TIMEOUT) or {}
	return catalog.extend(history, seen.marker and timeline_records.of_marker(seen.marker)), problem or seen.marker_unknown
end

-- An order's successor begins with one member. One that the old cluster has outlived is history.
local function may_have_served(history, order, unstarted)
	if history.clusters[order.successor] and not unstarted[order.successor] then return order.successor end
	local outlived = forks.records(history, order.cluster_id).forks
	for _, id in ipairs(succession.successors(history, assert(etcd.decimal(order.cluster_id)))) do
		local record = history.clusters[id].record or {}
		local stored = history.files and record.kind == "restore" and not record.drill -- without `backup_by`
		local ordered = #(record.backup_by or stored and record.peer_urls or {}) == 1
		if ordered and not unstarted[id] and not outlived[id] and not forks.is_ended(history, id) then return id end
	end
end

-- A recovery may have writes that an earlier restore did not know of.
local function instead_of_cancel(policy, order, record)
	if order.command == "recover" and record.kind ~= "recovery" then
		return ("To keep the old data, run `%s`, and again with --yes"):format(command_line(policy, "recover", "--cluster"))
	end
	local again, needs_file = advice.again(policy, record), record.kind ~= "recovery" and advice.needs_file(record)
	return ("To create it again, run `%s`%s%s"):format(again,
		needs_file and ", with the path of a copy of that file on this node" or "",
		record.kind == "restore" and ". That loses every write after the restored point" or "")
end

---(waits) Returns why the old cluster must not start again, and the successor that may have served. Writes nothing.
---@param run Run
---@param f Facts
---@param found OrderScope
---@param order Order  that need not stand
---@return string?, ClusterHistory?
function cancellation.refusal(run, f, found, order)
	local unstarted, history, problem = never_started(run, f, found, order), recorded(run)
	local cluster = history.clusters[may_have_served(history, order, unstarted)]
	if not cluster then
		return problem and not unstarted[order.successor]
			and ("cluster %s may have served: %s"):format(order.successor, problem) or nil
	elseif cluster.backups[1] then
		return ("cluster %s has served, and the store has its backups. To continue from those, run `%s`")
			:format(cluster.id, command_line(run.policy, "restore", "latest", "--cluster", "--yes")), cluster
	end
	return ("cluster %s is recorded and may have served, so the old cluster would repeat revisions. It has no backup, and "
		.. "any write to it is lost. %s"):format(cluster.id, instead_of_cancel(run.policy, order, cluster.record)), cluster
end

local function how_to_undo(policy, order)
	if not (policy.backup or {}).continuous then return "The old cluster's data is in member.aside-* on each node" end
	return ("To undo that, restore the last point of cluster %s that `%s` shows"):format(order.cluster_id,
		command_line(policy, "backup", "--list"))
end

-- These may be recorded in the store and the marker already.
local function give_up_successors(run, f, order, unstarted)
	local history, old = survivors.history(run), assert(etcd.decimal(order.cluster_id))
	succession.withdraw(run, f, order.successor)
	for id in pairs(unstarted) do
		local cluster = history.clusters[id]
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
	message = evidence.unreadable(node.state, "cluster")
	if message then return abort(exit.REFUSED, message) end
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
	local successor = etcd.decimal(order.successor)
	if f.data_dir.cluster_id == successor or tables.find(f.clusters, "id", successor) then
		return abort(exit.REFUSED, ("%s. %s"):format(stands, how_to_undo(policy, order)))
	elseif stands then
		return abort(exit.REFUSED, ("%s. %s"):format(stands, scope.way_on(policy, found, f, order)))
	end
	local unstarted = never_started(run, f, found, order)
	local obstacle = cancellation.refusal(run, f, found, order)
	if obstacle then return abort(exit.REFUSED, obstacle) end
	ok, message = order_file.write(run.state, orders.cancel(found.known, { order.id }))
	if not ok then return abort(exit.FAILED, message) end
	give_up_successors(run, f, order, unstarted)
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
