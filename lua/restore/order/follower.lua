-- Lets a supervised node learn of orders and cancellations, and records them.
-- SPDX-License-Identifier: MIT
local clusters = require "facts.clusters"
local etcd = require "core.etcd"
local exchange = require "restore.order.exchange"
local json = require "core.json"
local log = require "core.log"
local once = require "util.once"
local order_file = require "standing.order_file"
local orders = require "standing.orders"
local private = require "util.private"
local probing = require "standing.probing"
local succession = require "standing.succession"
local tables = require "util.tables"
local task = require "util.task"

local follower = {}

local state_of = private() -- by State: when a cancellation may next be passed on

local RELAY_INTERVAL = 60 -- seconds

local function announce(before, after, cluster_id)
	local held, order = orders.binding(before, cluster_id), orders.binding(after, cluster_id)
	if order and not (held and held.id == order.id) then
		log.warn(("`etcd-bootstrap %s --cluster` on node %s replaces cluster %s with cluster %s; this node stops etcd, and "
			.. "keeps its data"):format(order.command, order.node, cluster_id, order.successor))
	elseif held and not order then
		log.info(("the replacement of cluster %s was cancelled"):format(cluster_id))
	end
end

---Records what another node or etcd has told. Returns whether an order now keeps this node's data stopped.
---@param run Run
---@param f Facts
---@param heard OrderResponse
---@param has_quorum boolean
---@return boolean
function follower.record(run, f, heard, has_quorum)
	local cluster_id, known = order_file.cluster(run.state, f.data_dir), order_file.read(run.state)
	local merged = orders.merge(known, heard, cluster_id, has_quorum)
	if json.encode(merged) ~= json.encode(known) then
		local ok, message = order_file.write(run.state, merged)
		if once.per_policy(run, "order", message) then
			log.warn(("this node cannot take part in a restore: %s"):format(message))
		end
		if ok then announce(known, merged, cluster_id) end
		if ok and known.order and not merged.order then succession.withdraw(run, f, known.order.successor) end
	end
	return order_file.binding(run.state, f.data_dir) ~= nil
end

-- The facts may be older than the end of an election.
local function has_quorum(run, f)
	local id, url = f.data_dir.cluster_id, f.me.peer_urls[1]
	if id and clusters.works(f, id) then return true end
	local probe = f.me.running and probing.at(run, nil, { url })[url]
	return probe and clusters.proves_quorum(probe) or false
end

local function fetch_all(run, f)
	local urls, responses = {}, {}
	for _, probe in pairs(f.probes) do
		urls[#urls + 1] = exchange.may_serve(probe) and probe.peer_url ~= f.me.peer_urls[1] and probe.peer_url or nil
	end
	task.map(urls, function(url)
		responses[#responses + 1] = exchange.fetch(run, url)
		return true
	end)
	return responses
end

-- Returns whether the responses may be believed. A peer that was off can serve an order that its cluster knows to be
-- cancelled, but a cluster with an alarm may be unable to say so.
local function read_cluster(run, f, responses)
	local own = order_file.cluster(run.state, f.data_dir)
	local own_works = own and clusters.works(f, assert(etcd.decimal(own)))
	for _, cluster in ipairs(own and f.clusters or {}) do
		local is_own = etcd.hex(cluster.id) == own
		local in_doubt = is_own and (responses[1] or f.order) or not is_own and not own_works
		if cluster.quorum and in_doubt then
			local stored = exchange.read(run, cluster, "orders")
			if is_own and not stored and not cluster.alarms[1] then return false end
			local created_by = stored and stored.order and stored.order.successor == etcd.hex(cluster.id) and stored.order
			if stored then
				follower.record(run, f, { order = created_by or nil, cancelled = stored.cancelled }, has_quorum(run, f))
			end
		end
	end
	return true
end

-- A supervisor works only while no command runs on its node. So an order of this node that is neither committed nor
-- complete was abandoned, and must not keep a member out of a serving cluster.
local function cancel_abandoned(run, f)
	local order = order_file.binding(run.state, f.data_dir)
	local abandoned = order and not order.committed and not order.complete
	if order and abandoned and order.id == select(2, order_file.read(run.state)) and has_quorum(run, f) then
		follower.record(run, f, { cancelled = { order.id } }, true)
	end
end

---(waits) Learns of orders from stopped peers and from the clusters that the facts show. Makes no request if they show
---neither. Returns whether an order keeps this node's data stopped, and whether a peer waits to hear of a cancellation.
---@param run Run
---@param f Facts
---@return boolean ordered, boolean relay
function follower.learn(run, f)
	if run.overrides.superseded then return false, false end
	cancel_abandoned(run, f)
	local own = order_file.cluster(run.state, f.data_dir)
	local concerned = own or order_file.read(run.state).cancelled[1]
	local responses, relay = concerned and fetch_all(run, f) or {}, false
	for _, response in ipairs(read_cluster(run, f, responses) and responses or {}) do
		if not response.empty then follower.record(run, f, response, has_quorum(run, f)) end
	end
	for _, response in ipairs(responses) do
		relay = relay or response.order ~= nil and tables.contains(order_file.read(run.state).cancelled, response.order.id)
	end
	local shared = f.cluster and (not own or etcd.hex(f.cluster.id) == own) -- the peer reads it from etcd
	return order_file.binding(run.state, f.data_dir) ~= nil, relay and not shared and not has_quorum(run, f)
end

---(waits) The same, but returns whether etcd must give up the peer port. Without quorum it serves nobody, so it may
---also do that for a cancellation, though seldom enough to leave time for an election.
---@param run Run
---@param f Facts
---@return boolean
function follower.must_stop(run, f)
	local ordered, relay = follower.learn(run, f)
	if ordered or not relay or task.now() < (state_of(run.state).relay_at or 0) then return ordered end
	state_of(run.state).relay_at = task.now() + RELAY_INTERVAL
	return true
end

return follower
