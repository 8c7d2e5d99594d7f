-- Issues an order, and waits until the old cluster can no longer have quorum.
--
-- Invariant: the order is in this node's state directory before any other node can learn of it, and it is complete
-- there before the successor's data is installed. A failure in between leaves it standing, or cancels it.
-- SPDX-License-Identifier: MIT
local crypto = require "core.crypto"
local exchange = require "restore.order.exchange"
local log = require "core.log"
local order_file = require "standing.order_file"
local orders = require "standing.orders"
local scope = require "restore.order.scope"
local stopped_member = require "restore.order.stopped_member"
local tables = require "util.tables"
local task = require "util.task"

---@class Issuer
---@field order Order
---@field private run Run
---@field private facts Facts
---@field private found OrderScope
---@field private known Orders
---@field private binding boolean?  it may have stopped a serving cluster, so only an operator cancels it
local issuer = {}
issuer.__index = issuer

---@alias OrderFailure "refused"|"timeout"|"failed"

local POLL_INTERVAL, RENEW_INTERVAL, COMMIT_TIMEOUT = 0.05, 1, 20 -- seconds

---Keeps the supervisors of a cluster with quorum watching for an order, until the result is closed. It also responds
---for this node's suspended supervisor, so that of two commands one succeeds.
---@param run Run
---@param cluster Cluster?
---@param member_id Id?  this node's
---@return table
function issuer.alert(run, cluster, member_id)
	local renewal = cluster and task.spawn(function()
		while true do
			exchange.announce(run, cluster)
			if member_id then exchange.announce(run, cluster, member_id) end
			task.sleep(RENEW_INTERVAL)
		end
	end)
	return setmetatable({}, { __close = function()
		if renewal then renewal:cancel() end
	end })
end

---Describes a new order, which takes the place of a pending one, and of this node's unfinished one. Makes no change.
---@param run Run
---@param f Facts
---@param found OrderScope  that has passed the checks
---@param command "restore"|"recover"
---@param successor string
---@return Issuer
function issuer.new(run, f, found, command, successor)
	local cluster_id, pending = found.cluster_id or "0", found.pending
	local order = {
		id = crypto.hex(crypto.random(8)), cluster_id = cluster_id, successor = successor, command = command,
		node = f.me.name, peer_url = f.me.peer_urls[1],
		limits = pending and tables.copy(pending.limits) or orders.inherited(found.known.order, cluster_id),
	}
	order.committed = pending and pending.committed
	local known, own = orders.cancel(found.known, { pending and pending.id }), found.known.order
	if own and own.id == found.issued and not own.complete then known = orders.cancel(known, { own.id }) end
	known.order = order
	return setmetatable({ run = run, facts = f, found = found, order = order, known = known, binding = order.committed },
		issuer)
end

---@private
function issuer:save()
	if self.order.committed then self.order.limits[self.order.cluster_id] = orders.UNLIMITED end
	return order_file.write(self.run.state, self.known, self.order.id)
end

---Cancels the order, which is not complete, and returns a failure.
---@param message string
---@param failure OrderFailure
---@return nil, string, OrderFailure
function issuer:cancel(message, failure)
	local ok, problem = order_file.write(self.run.state, orders.cancel(self.known, { self.order.id }))
	if not ok then return nil, ("%s. The order cannot be cancelled: %s"):format(message, problem), "failed" end
	return nil, message .. ". No data was changed", failure
end

-- An alarm refuses the write, and so every client's. Such a cluster gets the order through the peer port.
---@private
---@return true?, string?, OrderFailure?
function issuer:commit(cluster)
	local deadline = task.now() + COMMIT_TIMEOUT
	local ok, result
	self.order.committed, self.order.limits[self.order.cluster_id] = true, orders.UNLIMITED
	while ok == nil and not cluster.alarms[1] do
		ok, result = exchange.commit(self.run, cluster, self.known)
		if ok == false then
			return self:cancel(("`%s --cluster` is already running on node %s"):format(result.command, result.node), "refused")
		elseif not ok and task.now() > deadline then
			return self:cancel("cannot write the order to the old cluster: " .. result, "failed")
		elseif not ok then
			task.sleep(POLL_INTERVAL * 10)
		end
	end
	self.binding = self.binding or ok
	self.order.committed = self.binding
	local saved, message = self:save()
	if not saved then return nil, message, "failed" end
	return true
end

---(waits) Records the order, and commits it in a cluster that has quorum. The caller then stops the local etcd.
---@return true?, string?, OrderFailure?
function issuer:issue()
	local ok, message = self:save()
	if not ok then return nil, message, "failed" end
	log.info(self.order.cluster_id ~= "0" and "ordering the nodes to stop cluster " .. self.order.cluster_id
		or "ordering the nodes to wait for the new cluster")
	if not self.found.cluster then return true end
	return self:commit(self.found.cluster)
end

---@private
function issuer:poll_nodes()
	local pollers = {}
	for _, node in ipairs(self.found.nodes) do
		if not node.mine and node.state ~= "dead" then
			scope.update(node, nil)
			table.insert(pollers, task.spawn(function()
				while true do
					scope.update(node, exchange.fetch(self.run, node.peer_url))
					task.sleep(POLL_INTERVAL)
				end
			end))
		end
	end
	return setmetatable({}, { __close = function()
		for _, poller in ipairs(pollers) do poller:cancel() end
	end })
end

-- Returns what the order still waits for, and whether it has lost against another. Of two, the lower ID goes on.
---@private
---@return string?, boolean?
function issuer:obstacle()
	local order, running = self.order, {}
	local enough, missing = orders.majority(self.found.nodes, function(node) return orders.has_stopped(node, order) end)
	for _, node in ipairs(self.found.nodes) do
		local other = node.response and node.response.issuing and node.response.order
		if other and other.id < order.id and not enough and not self.binding then
			return ("`%s --cluster` is also running on node %s"):format(other.command, other.node), true
		end
		running[#running + 1] = node.state == "running" and node.name or nil
	end
	if running[1] and not self.binding then return scope.unable(running) end
	return not enough and scope.too_few(missing) or nil
end

---(waits) Serves the order, and returns the members that have stopped for it once they are enough. An order that has
---stopped no serving cluster waits for every running member, and is cancelled if it fails.
---@param server Server?  that has the peer port already
---@return table<string, StoppedMember>?  by name
---@return string?, OrderFailure?
function issuer:await_stop(server)
	local run, order = self.run, self.order
	local serving, message = exchange.serve(run, self.facts, orders.offer(self.known), server)
	if not serving then return nil, message, "timeout" end
	local _ <close> = setmetatable({}, { __close = function()
		if not server then serving:close() end
	end })
	for _, node in ipairs(self.found.nodes) do
		if node.mine and order_file.binding(run.state, self.facts.data_dir) then
			scope.update(node, { order = order, cancelled = {}, stopped = stopped_member(run.place) })
		elseif node.mine then
			node.state = "empty"
		end
	end
	local _ <close> = self:poll_nodes()
	local deadline = task.now() + (self.binding and run.timeout or scope.response_time(run))
	local obstacle, lost = self:obstacle()
	while obstacle and not lost and task.now() < deadline do
		task.sleep(POLL_INTERVAL)
		obstacle, lost = self:obstacle()
	end
	if obstacle and not self.binding then return self:cancel(obstacle, "refused") end
	if obstacle then return nil, obstacle, "timeout" end
	local stopped = {}
	for _, node in ipairs(self.found.nodes) do
		stopped[node.name] = orders.has_stopped(node, order) and node.response.stopped or nil
	end
	return stopped
end

---Records that the successor may start, and which logs may be moved aside for it.
---@param stopped table<string, StoppedMember>
---@return true?, string?
function issuer:complete(stopped)
	local order, limit = self.order, { term = 0, index = 0 }
	for _, member in pairs(stopped) do
		if not orders.within(member, limit) then limit = { term = member.term, index = member.index } end
	end
	order.committed = orders.had_quorum(order) or nil
	order.complete, order.limits[order.cluster_id] = true, limit
	return self:save()
end

return issuer
