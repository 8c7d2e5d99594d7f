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
---@field private server Server?  the command's own, which has the peer port until the command ends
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
		limits = tables.copy(pending and pending.limits or found.inherited),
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

---(waits) Cancels the order, which is not complete, and returns a failure.
---@param message string
---@param failure OrderFailure
---@return nil, string, OrderFailure
function issuer:cancel(message, failure)
	local known = orders.cancel(self.known, { self.order.id })
	local ok, problem = order_file.write(self.run.state, known)
	if not ok then return nil, ("%s. The order cannot be cancelled: %s"):format(message, problem), "failed" end
	self:release(known)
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

-- Serves a response on the peer port, until the result is closed.
---@private
---@return table?, string?
function issuer:serve(response)
	local serving, message = exchange.serve(self.run, self.facts, response, self.server)
	return serving and setmetatable({}, { __close = function()
		if not self.server then serving:close() end
	end }), message
end

-- Serves the cancellation until the stopped nodes have fetched it. The supervisor would pass it on too, but the next
-- command may suspend theirs first, and would then be refused.
---@private
function issuer:release(known)
	local run, deadline = self.run, task.now() + scope.response_time(self.run)
	local held = tables.filter(self.found.nodes, function(node)
		return not node.mine and orders.has_stopped(node, self.order)
	end)
	local serving <close> = held[1] and self:serve(known)
	task.map(serving and held or {}, function(node)
		while task.now() < deadline and ((exchange.fetch(run, node.peer_url) or {}).order or {}).id == self.order.id do
			task.sleep(POLL_INTERVAL)
		end
		return true
	end)
end

-- Returns whether the command compares the survivors' logs, and so has to hear from all of them.
---@private
function issuer:compares()
	return self.order.command == "recover" and not self.run.overrides.survivors
end

-- Returns the listed voters whose logs have yet to be compared. A supervisor may respond although its etcd is down.
---@private
function issuer:unheard()
	return (select(2, orders.majority(self:compares() and self.found.nodes or {}, function(node)
		return not node.listed or orders.has_stopped(node, self.order)
	end)))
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
	if running[1] and self:compares() then
		return scope.unable(running) .. " once `etcd-bootstrap diagnose` there shows no newer WAL than it does here"
	end
	if running[1] and not self.binding then return scope.unable(running) end
	return not enough and scope.too_few(missing) or nil
end

-- Serves the order while it waits for nodes. Returns what keeps it from completing, and whether it must stand.
---@private
---@return string?, boolean?
function issuer:collect()
	local run, order = self.run, self.order
	local serving <close>, message = self:serve(orders.offer(self.known))
	if not serving then return message, true end
	for _, node in ipairs(self.found.nodes) do
		if node.mine and order_file.binding(run.state, self.facts.data_dir) then
			scope.update(node, { order = order, cancelled = {}, stopped = stopped_member(run.place) })
		elseif node.mine then
			node.state = "empty"
		end
	end
	local _ <close> = self:poll_nodes()
	local responses_due = task.now() + scope.response_time(run)
	local deadline = self.binding and task.now() + run.timeout or responses_due
	if self:unheard()[1] then
		log.info(("waiting up to %.0f s to compare the WALs of %s"):format(scope.response_time(run),
			table.concat(self:unheard(), ", ")))
	end
	while true do
		local obstacle, lost = self:obstacle()
		local due = obstacle and deadline or self:unheard()[1] and responses_due
		if lost or not due or task.now() >= due then return obstacle, self.binding end
		task.sleep(POLL_INTERVAL)
	end
end

---(waits) Serves the order, and returns the members that have stopped for it once they are enough. An order that has
---stopped no serving cluster waits for every running member, and is cancelled if it fails.
---@param server Server?  that has the peer port already
---@return table<string, StoppedMember>?  by name
---@return string?, OrderFailure?
function issuer:await_stop(server)
	self.server = server
	local order, obstacle, stands = self.order, self:collect()
	if obstacle and not stands then return self:cancel(obstacle, "refused") end
	if obstacle then return nil, obstacle, "timeout" end
	local stopped, unheard = {}, self:unheard()
	if unheard[1] then
		log.warn(("no response from %s, whose data was not compared and may be newer"):format(table.concat(unheard, ", ")))
	end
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
		local last = { term = member.term, index = math.max(member.index, member.committed) } -- its WAL may lack the end
		if not orders.within(last, limit) then limit = last end
	end
	order.committed = orders.had_quorum(order) or nil
	order.complete, order.limits[order.cluster_id] = true, limit
	return self:save()
end

return issuer
