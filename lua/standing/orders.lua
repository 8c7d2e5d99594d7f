-- The rules for orders, with which `restore --cluster` and `recover --cluster` stop a cluster before they start its
-- successor. Pure. See docs/internals/rare-cases.md.
--
-- Invariant: the old cluster and an ordered successor never both serve, and neither do two successors. A node stops for
-- one order until that is cancelled, and an order completes only when most voters that may have data have stopped.
-- SPDX-License-Identifier: MIT
local check = require "script.check"
local format = require "util.format"
local json = require "core.json"
local metadata = require "history.metadata"
local tables = require "util.tables"

local orders = {}

---@class LogPosition  The end of a Raft log.
---@field term integer
---@field index integer

---@class Order  Cluster IDs are hexadecimal.
---@field id string  random; a repeated command issues a new order
---@field cluster_id string  the old cluster
---@field successor string
---@field command "restore"|"recover"
---@field node string  the name of the node that issued it
---@field peer_url string  of that node
---@field committed boolean?  the old cluster has committed it through Raft, or has stopped for it with quorum
---@field complete boolean?  enough voters have stopped, so the successor may have started
---@field limits table<string, LogPosition>  the longest log that may be moved aside, of each cluster that it replaces

---@class Orders  What a node knows, and tells others.
---@field order Order?
---@field cancelled string[]  IDs of orders, oldest first

---@class StoppedMember : LogPosition
---@field committed integer
---@field revision integer  of its database
---@field ceiling integer  the highest revision that its WAL can lead to
---@field damaged boolean?  no recovery can use its data
---@field truncated boolean?  see RaftProgress
---@field applied_term integer?

---@class OrderResponse : Orders  What a node serves on its peer port while its etcd is stopped.
---@field issuing boolean?  the command that issued the order is serving it
---@field provisional boolean?  the order counts as committed for this response alone; see orders.offer
---@field stopped StoppedMember?  the node has recorded the order, and has data of that cluster
---@field obstacle integer?  why it could not join the successor; see join_check.lua
---@field empty boolean?  it has answered the roll call instead

---@class OrderNode  A member of the old cluster, or a listed instance.
---@field name string
---@field peer_url string
---@field member_id Id?
---@field voter boolean  it may be one
---@field listed boolean?
---@field mine boolean?
---@field state "running"|"stopped"|"empty"|"dead"|"unreachable"
---@field response OrderResponse?
---@field obstacle integer?  that it has reported

local KEPT = 32 -- cancelled orders, and replaced clusters
local HIGHEST = 1 << 52

---The limit of an order that was issued with quorum: its operator has given up all later writes.
orders.UNLIMITED = { term = HIGHEST, index = HIGHEST }

local count = { check.whole(0, 1 << 61), needed = true }
local limits = metadata.by_cluster { term = count, index = count }
local ID, TEXT = { metadata.id, needed = true }, { check.text, needed = true }
local ORDER = {
	id = ID, cluster_id = ID, successor = ID, command = { check.one_of("restore", "recover"), needed = true },
	node = TEXT, peer_url = TEXT, committed = check.boolean, complete = check.boolean, limits = { limits, default = {} },
}
local STOPPED = { term = count, index = count, committed = count, revision = count, ceiling = count,
	damaged = check.boolean, truncated = check.boolean, applied_term = check.whole(0, 1 << 61) }

---Returns the valid parts of a decoded document.
---@param document any
---@return OrderResponse
function orders.parse(document)
	document = type(document) == "table" and format.check(document, "order") and document or {}
	local cancelled = json.list {} --[[@as string[] ]]
	for _, id in ipairs(type(document.cancelled) == "table" and document.cancelled or {}) do
		if not metadata.id(id) and #cancelled < KEPT then cancelled[#cancelled + 1] = id end
	end
	return { order = check.stored(document.order, ORDER), cancelled = cancelled,
		obstacle = math.type(document.obstacle) == "integer" and document.obstacle or nil,
		issuing = document.issuing == true or nil, provisional = document.provisional == true or nil,
		stopped = check.stored(document.stopped, STOPPED) }
end

---Returns the order that keeps a cluster stopped, if one is known.
---@param known Orders
---@param cluster_id string?
---@return Order?
function orders.binding(known, cluster_id)
	local order = known.order
	if not order or not cluster_id then return nil end
	local replaces = order.cluster_id == cluster_id or order.complete == true and order.limits[cluster_id] ~= nil
	return replaces and not tables.contains(known.cancelled, order.id) and order or nil
end

---Returns what is known once these orders are cancelled too.
---@param known Orders
---@param ids string[]
---@return Orders
function orders.cancel(known, ids)
	local all = { table.unpack(known.cancelled) }
	for _, id in ipairs(ids) do all[#all + 1] = not tables.contains(all, id) and id or nil end
	local order = known.order and not tables.contains(all, known.order.id) and known.order or nil
	return { order = order, cancelled = json.list { table.unpack(all, math.max(1, #all - KEPT + 1)) } }
end

local function accepts(held, heard, offered, has_quorum)
	if offered.complete then
		return not has_quorum and (not held or not held.complete or offered.limits[held.successor] ~= nil)
	end
	if held then return held.id == offered.id and not held.complete and offered.committed end
	return offered.committed or heard.issuing and not has_quorum
end

---Returns what a node knows after it has heard from another, or from etcd.
---
---A member with quorum accepts only a committed order. An order that is not committed counts only while its command
---runs, or a forgotten one would stop the cluster in its next election. A complete order proves that no other can
---complete, so it takes the place of any that the node has stopped for.
---@param known Orders
---@param heard OrderResponse
---@param cluster_id string?  of the node's data
---@param has_quorum boolean
---@return Orders
function orders.merge(known, heard, cluster_id, has_quorum)
	local merged = orders.cancel(known, heard.cancelled)
	local offered = orders.binding({ order = heard.order, cancelled = merged.cancelled }, cluster_id)
	if offered and accepts(orders.binding(merged, cluster_id), heard, offered, has_quorum) then
		merged.order = tables.copy(offered)
		if heard.provisional then merged.order.committed = nil end
	end
	return merged
end

---Returns what the running command serves. An alarm keeps an order out of Raft although the cluster has quorum. Its
---members then stop for the command itself, but record the order as uncommitted, so it stops nobody afterwards.
---@param known Orders
---@return OrderResponse
function orders.offer(known)
	local order = tables.copy(known.order)
	local provisional = not order.committed and orders.had_quorum(order) or nil
	order.committed = order.committed or provisional
	return { order = order, cancelled = known.cancelled, issuing = true, provisional = provisional }
end

---Returns whether one log is at most as up to date as another, in Raft's sense.
---@param position LogPosition
---@param limit LogPosition
---@return boolean
function orders.within(position, limit)
	return position.term < limit.term or position.term == limit.term and position.index <= limit.index
end

---Returns whether an order was issued while the old cluster had quorum.
---@param order Order
---@return boolean
function orders.had_quorum(order)
	return order.committed or (order.limits[order.cluster_id] or {}).index == HIGHEST
end

---Returns whether a node has stopped for an order.
---@param node OrderNode
---@param order Order
---@return boolean
function orders.has_stopped(node, order)
	local response = node.response
	return response ~= nil and response.stopped ~= nil and response.order ~= nil and response.order.id == order.id
end

---Returns whether more than half of the voters that may have data are counted, and the names of the other ones.
---@param nodes OrderNode[]
---@param counts fun(node: OrderNode): any
---@return boolean, string[]
function orders.majority(nodes, counts)
	local counted, missing = 0, {}
	for _, node in ipairs(nodes) do
		if node.voter and node.state ~= "empty" and node.state ~= "dead" then
			if counts(node) then counted = counted + 1 else table.insert(missing, node.name) end
		end
	end
	return counted > #missing or not missing[1], missing
end

---Returns the limits that the order after this one inherits, so that a node can miss several. Most members have only
---seen a committed order, but its limits are final, and their cluster's existence proves that it has completed.
---@param order Order?  the one that created the cluster
---@param cluster_id string?
---@return table<string, LogPosition>
function orders.inherited(order, cluster_id)
	local kept, final = {}, order and (order.committed or order.complete) and order.successor == cluster_id
	for i, id in ipairs(order and final and tables.sorted(order.limits) or {}) do
		kept[id] = order and (i < KEPT or id == order.cluster_id) and order.limits[id] or nil
	end
	return kept
end

---Returns why the successor of an order may exist or still start, or nil if it is proven dead: the issuing node has
---lost its data, and every other node shows that it has not joined.
---@param order Order
---@param nodes OrderNode[]  among which none runs the successor
---@return string?
function orders.may_start(order, nodes)
	local issuer = tables.find(nodes, "name", order.node)
	if not issuer or issuer.state ~= "dead" and issuer.state ~= "empty" then
		return issuer and issuer.state ~= "unreachable" and ("node %s still has its data"):format(order.node)
			or ("node %s does not respond, and the provider does not report it as terminated"):format(order.node)
	end
	for _, node in ipairs(nodes) do
		if node.state == "unreachable" and node.listed then
			return ("node %s does not respond, and may have joined the new cluster"):format(node.name)
		end
	end
end

return orders
