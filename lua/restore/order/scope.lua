-- Finds the cluster that an order would replace, its nodes, and whether enough of them can take part.
-- SPDX-License-Identifier: MIT
local clusters = require "facts.clusters"
local command_line = require "config.command_line"
local etcd = require "core.etcd"
local exchange = require "restore.order.exchange"
local forks = require "history.timelines.forks"
local liveness = require "facts.liveness"
local order_file = require "standing.order_file"
local orders = require "standing.orders"
local survivors = require "restore.recovery.survivors"
local tables = require "util.tables"
local task = require "util.task"

local scope = {}

local POLL_INTERVAL, RESPONSE_TIMEOUT = 0.1, 30 -- seconds

---@class OrderScope
---@field cluster_id string?  of the old cluster; nil if no node has its data
---@field cluster Cluster?  if it has quorum
---@field nodes OrderNode[]
---@field known Orders  this node's, with the cancellations that its peers know
---@field issued string?  the ID of the last order that this node issued
---@field pending Order?  an earlier order that keeps the old cluster stopped
---@field inherited table<string, LogPosition>  the limits of the order that created the old cluster

-- Returns whether a cluster is known to have replaced another.
---@param cluster_id string?
---@param other string
local function has_replaced(f, known, cluster_id, other)
	if not cluster_id or other == cluster_id then return false end
	local order = known.order
	local limits = order and (order.cluster_id == cluster_id or order.successor == cluster_id) and order.limits or {}
	return limits[other] ~= nil or tables.contains((f.ancestry or {})[etcd.decimal(cluster_id)], etcd.decimal(other))
end

-- The same for one that responds without quorum, such as on a returning node. The safety gate, which needs no record
-- of earlier recoveries, has refused `recover` beside any other.
---@param other {id: Id, quorum: boolean?}?
local function is_stale(f, known, cluster_id, other)
	if not other or other.quorum or etcd.hex(other.id) == cluster_id then return false end
	return f.recovery ~= nil or has_replaced(f, known, cluster_id, etcd.hex(other.id))
end

-- A cluster that responds counts before the one on this node's disk, which it may have replaced.
local function old_cluster(run, f, known)
	local own = order_file.cluster(run.state, f.data_dir)
	local seen = f.cluster or own and tables.find(f.clusters, "id", etcd.decimal(own))
	for _, cluster in ipairs(f.clusters) do seen = seen or not is_stale(f, known, own, cluster) and cluster or nil end
	local id = seen and seen.id or not own and (clusters.newest_incomplete(f) or {}).cluster_id
	return id and etcd.hex(id) or own, seen
end

-- A member list without quorum may be stale, so every listed instance may then be a voter.
local function candidates(run, f, cluster_id, seen)
	local members, nodes = seen and seen.members or {}, {}
	local function add(member, voter)
		local instance = f.inventory and liveness.instances_of(member, f.inventory)[1]
		local url = instance and instance.state ~= "dead" and instance.peer_url or member.peer_urls[1]
		if not url or tables.find(nodes, "peer_url", url) then return end
		table.insert(nodes, { name = member.name ~= "" and member.name or url, peer_url = url, member_id = member.id,
			voter = voter, listed = instance and clusters.counts_in(instance), mine = clusters.is_mine(member, f.me),
			state = liveness.dead(member, f.inventory, seen) and "dead" or "unreachable" })
	end
	for _, member in ipairs(members) do add(member, not member.learner or not f.cluster) end
	for _, instance in ipairs(f.inventory and f.inventory.instances or {}) do
		local member = { name = instance.etcd_name, peer_urls = { instance.peer_url } }
		if instance.state ~= "dead" then add(member, not f.cluster) end
	end
	local remembered = not members[1] and run.state:recall "members"
	for _, member in ipairs(remembered and etcd.hex(remembered.cluster_id) == cluster_id and remembered.addresses or {}) do
		add({ name = member.name or "", peer_urls = { member.peer_url } }, true)
	end
	return nodes
end

---Updates a node by what it serves on its peer port. A promise stands when the node falls silent, but an empty disk
---must be seen anew.
---@param node OrderNode
---@param response OrderResponse?
function scope.update(node, response)
	if response then
		node.response, node.state = response, response.empty and "empty" or "stopped"
		node.obstacle = response.obstacle or node.obstacle
	elseif node.state == "empty" then
		node.response, node.state = nil, "unreachable"
	end
end

local function examine(run, f, node, known, cluster_id)
	local probe = clusters.probe_at(f, node.peer_url)
	local other = not f.cluster and probe and probe.cluster_id and tables.find(f.clusters, "id", probe.cluster_id) or nil
	if probe and probe.incomplete and not f.cluster then other = { id = probe.incomplete.cluster_id } end
	if node.mine then
		node.state = f.data_dir.state == "empty" and "empty" or f.me.running and "running" or "stopped"
	elseif is_stale(f, known, cluster_id, other) then
		node.state, node.voter = "stopped", false -- it has no data of the old cluster, and ignores the order
	elseif probe and probe.cluster_id then
		node.state = "running"
	elseif probe and probe.incomplete and etcd.hex(probe.incomplete.cluster_id) == cluster_id then
		node.state = "stopped"
	elseif probe and (probe.verdict == "waiting" or exchange.may_serve(probe)) then
		scope.update(node, exchange.fetch(run, node.peer_url))
	end
	return true
end

-- Returns the order for which a node has stopped, if its data is not of the old cluster, and that has no quorum.
---@return Order?
local function other_order(f, node, cluster_id)
	local order = not f.cluster and node.response and node.response.stopped and node.response.order
	return order and not orders.binding({ order = order, cancelled = {} }, cluster_id) and order or nil
end

---(waits) Returns the old cluster and its nodes.
---@param run Run
---@param f Facts
---@return OrderScope
function scope.of(run, f)
	local known, issued = order_file.read(run.state)
	local cluster_id, seen = old_cluster(run, f, known)
	local nodes = candidates(run, f, cluster_id, seen)
	task.map(nodes, function(node) return examine(run, f, node, known, cluster_id) end)
	local stored = f.cluster and exchange.read(run, f.cluster, "orders")
	for _, node in ipairs(nodes) do known = orders.cancel(known, node.response and node.response.cancelled or {}) end
	known = orders.cancel(known, stored and stored.cancelled or {})
	local pending = orders.binding(known, cluster_id)
	for _, node in ipairs(nodes) do
		local order = node.response and node.response.order
		pending = pending
			or order and orders.binding({ order = order, cancelled = known.cancelled }, cluster_id or order.cluster_id)
	end
	if not pending and stored and stored.order and stored.order.successor == cluster_id then known.order = stored.order end
	cluster_id = cluster_id or pending and pending.cluster_id
	local inherited = orders.inherited(known.order, cluster_id)
	for _, node in ipairs(nodes) do
		local order = other_order(f, node, cluster_id)
		if order and (order.successor == cluster_id or has_replaced(f, known, cluster_id, order.cluster_id)) then
			node.voter = false -- it has yet to join the old cluster
			local void = tables.contains(known.cancelled, order.id)
			inherited = (void or next(inherited)) and inherited or orders.inherited(order, cluster_id)
		end
	end
	return { cluster_id = cluster_id, cluster = f.cluster, nodes = nodes, known = known, issued = issued,
		pending = pending, inherited = inherited }
end

---Returns whether a new order may wait in vain for a node with an earlier cluster's data. Such a node is sure to join
---only if it has stopped for an order, and its log is within the limit that the new one inherits.
---@param found OrderScope
---@return boolean
function scope.may_stall(found)
	return not found.pending and tables.any(found.nodes, function(node)
		local response = node.response or {}
		local limit = response.stopped and response.order and found.inherited[response.order.cluster_id]
		return not node.voter and not (limit and orders.within(response.stopped, limit))
	end)
end

---An uncommitted order reaches this node only after its issuer has stopped etcd. If the old cluster runs there again,
---the issuer has cancelled the order, but cannot say so while etcd has its peer port.
---@param found OrderScope
---@param f Facts
---@param order Order
---@return boolean
function scope.is_withdrawn(found, f, order)
	local held = (found.known.order or {}).id == order.id and not (order.committed or order.complete)
	return held and (clusters.probe_at(f, order.peer_url) or {}).cluster_id == etcd.decimal(order.cluster_id)
end

---Returns why an earlier order must stand, or nil if it may be cancelled or replaced. An order is never resumed, so
---the node that issued it knows whether its successor has started.
---@param found OrderScope
---@param f Facts
---@param order Order
---@return string?
function scope.stands(found, f, order)
	local successor = etcd.decimal(order.successor)
	if f.data_dir.cluster_id == successor or tables.find(f.clusters, "id", successor) then
		return ("cluster %s has already started"):format(order.successor)
	end
	if found.issued == order.id and not tables.contains(f.journal.clusters, successor) then return nil end
	local nodes = found.nodes
	local gone = not tables.find(nodes, "name", order.node)
		and liveness.dead({ name = order.node, peer_urls = { order.peer_url } }, f.inventory)
	if gone or scope.is_withdrawn(found, f, order) then
		nodes = { { name = order.node, peer_url = order.peer_url, voter = true, state = "dead" }, table.unpack(nodes) }
	end
	return orders.may_start(order, nodes)
end

---Returns the seconds within which a supervisor notices a command, even on a busy node.
---@param run Run
---@return number
function scope.response_time(run)
	local policy = run.policy
	local passes = 2 * (math.max(policy.keep.interval, policy.interval) + policy.etcd.probe_timeout)
	return math.max(passes, math.min(run.timeout, RESPONSE_TIMEOUT))
end

---Returns the message for nodes whose etcd runs, but whose supervisor does not respond.
---@param names string[]
---@return string
function scope.unable(names)
	return ("%s cannot take part: etcd runs there, but no supervisor has responded. Each node needs `etcd-bootstrap "
		.. "supervise` of this release or a later one, not paused and not suspended by another command. Fix that, or stop "
		.. "etcd there"):format(table.concat(names, ", "))
end

---(waits) Asks the supervisors of a cluster with quorum to take part, and sets each node's `obstacle`. Returns the
---running members that have not responded in time, or nil if etcd grants no lease. Until the command has taken this
---node over, it discards earlier responses, because the operator may just have repaired something.
---@param run Run
---@param found OrderScope
---@return string[]?
function scope.ask(run, found)
	local cluster, deadline, waiting = assert(found.cluster), task.now() + scope.response_time(run), {}
	for _, node in ipairs(found.nodes) do
		local asked = node.state == "running" and node.member_id and not (node.mine and not run.state.readonly)
		if asked and run.state.readonly then exchange.withdraw(run, cluster, node.member_id) end
		waiting[#waiting + 1] = asked and node or nil
	end
	repeat
		if not exchange.announce(run, cluster) and cluster.alarms[1] then return nil end
		for i = #waiting, 1, -1 do
			local responded, obstacle = exchange.announced(run, cluster, waiting[i].member_id)
			if responded then table.remove(waiting, i).obstacle = obstacle end
		end
		if waiting[1] then task.sleep(POLL_INTERVAL) end
	until not waiting[1] or task.now() > deadline
	local names = {}
	for i, node in ipairs(waiting) do names[i] = node.name end
	return names
end

-- Returns whether a replaced cluster has served beside its successor, and so may have the newer data.
local function has_forked(run, cluster_id, successor)
	local history = survivors.history(run)
	return forks.records(history, cluster_id).forks[successor] and not forks.is_ended(history, cluster_id)
end

local function other_cluster(run, f, found)
	local old = found.cluster_id and etcd.decimal(found.cluster_id)
	for _, cluster in ipairs(f.clusters) do
		local replaced = is_stale(f, found.known, found.cluster_id, cluster) or found.inherited[etcd.hex(cluster.id)]
		local forked = replaced and not f.cluster and has_forked(run, etcd.hex(cluster.id), found.cluster_id)
		if cluster.id ~= old and (forked or not replaced) then
			return ("clusters %s and %s are both running on the listed nodes; stop the one that the clients do not use")
				:format(found.cluster_id, etcd.hex(cluster.id))
		end
	end
end

local function cancel_command(policy)
	return command_line(policy, "restore", "--cancel")
end

---Returns the next step for an order that must stand, by what is known of the node that it waits for.
---@param policy Policy
---@param found OrderScope
---@param f Facts
---@param order Order
---@return string
function scope.way_on(policy, found, f, order)
	local started = tables.filter(found.nodes, function(node)
		return not node.mine and (clusters.probe_at(f, node.peer_url) or {}).cluster_id == etcd.decimal(order.successor)
	end)[1]
	if started then return ("Continue with `etcd-bootstrap diagnose` on %s, which runs it"):format(started.name) end
	local issuer = tables.find(found.nodes, "name", order.node) or { state = "dead" }
	local silent = issuer.state == "unreachable" and issuer
	if issuer.state == "dead" or issuer.state == "empty" then
		silent = tables.filter(found.nodes, function(node) return node.listed and node.state == "unreachable" end)[1]
			or { name = order.node }
	end
	return silent and ("Bring node %s back, or retry shortly if it is only stopping etcd. If it is lost, have the "
		.. "provider report it as terminated"):format(silent.name)
		or ("If it was interrupted, run that command again on node %s, or `%s` there"):format(order.node,
			cancel_command(policy))
end

-- No probe shows a cluster that has stopped for an order, and it may have newer data than one that responds.
local function stopped_cluster(run, f, found)
	for _, node in ipairs(found.nodes) do
		local order = node.voter and other_order(f, node, found.cluster_id)
		if order then
			return ("node %s is stopped for `%s --cluster`, and its cluster %s may have newer data. Run `%s` on "
				.. "node %s, and then this command again. If that is refused, run this command on node %s instead")
				:format(node.name, order.command, order.cluster_id, cancel_command(run.policy), order.node, node.name)
		end
	end
end

---(waits) Returns which earlier order or other cluster forbids an order, or nil.
---@param run Run
---@param f Facts
---@param found OrderScope
---@return string?
function scope.conflict(run, f, found)
	local pending = found.pending
	local stands = pending and scope.stands(found, f, pending)
	if pending and stands then
		return ("`%s --cluster` on node %s has not finished, and %s. %s")
			:format(pending.command, pending.node, stands, scope.way_on(run.policy, found, f, pending))
	end
	return other_cluster(run, f, found) or stopped_cluster(run, f, found)
end

---Returns a message if too few nodes respond for an order. A node whose etcd is down shows no supervisor until it has
---stopped for an order. It is counted on only if the local etcd is down too, so that an attempt disturbs nothing.
---@param f Facts
---@param found OrderScope
---@param options {certain: boolean?}?  certain: never count on such a node
---@return string?
function scope.minority(f, found, options)
	local may_try = not (f.me.running or f.cluster or options and options.certain)
	local enough, missing = orders.majority(found.nodes, function(node)
		local probe = clusters.probe_at(f, node.peer_url)
		return node.state ~= "unreachable" or may_try and probe and probe.verdict == "refused"
	end)
	return not enough and scope.too_few(missing) or nil
end

---Adds the ways on to the message of a command whose order stands.
---@param policy Policy
---@param message string?
---@return string
function scope.unfinished(policy, message)
	return ("%s. The order stands, and the old cluster may be down: run this command again to finish, or `%s` to return "
		.. "to the old cluster"):format(message, cancel_command(policy))
end

---Returns the message for voters that do not respond, and without which there is no majority.
---@param names string[]
---@return string
function scope.too_few(names)
	return ("too few nodes respond to be sure that the old cluster stays stopped (no response from %s). They are "
		.. "down or cut off, or their etcd cannot start. Such a node may still have the newest data, which its own "
		.. "`diagnose` shows. Bring them back, or have the provider report the lost ones as terminated")
		:format(table.concat(names, ", "))
end

return scope
