-- How orders travel: through the peer port of a stopped node, and through etcd while a cluster has quorum.
--
-- A command holds a lease whose ID derives from the cluster ID. Each supervisor that sees it responds with a lease of
-- its own, and watches the key "order", which expires with the command's lease. Leases change no revision, so a dry run
-- may use them. A lease has no value, so a node that could not join the successor says why in the TTL of its response.
-- The key "orders" outlasts the command, for nodes that return later.
-- SPDX-License-Identifier: MIT
local certificates = require "etcd.certificates"
local crypto = require "core.crypto"
local etcd = require "core.etcd"
local gateway = require "etcd.gateway"
local http = require "core.http"
local json = require "core.json"
local lease = require "etcd.lease"
local orders = require "standing.orders"
local rollcall = require "reconcile.observe.rollcall"
local tables = require "util.tables"

local exchange = {}

local ROUTE = "/order"
local COMMAND_TTL, RESPONSE_TTL = 10, 5 -- seconds
local OBSTACLE_TTL = 100 -- seconds, plus the obstacle's number; etcd raises no TTL this far
local NO_RESPONSE = { timeout = true, unreachable = true, refused = true, dns = true, tls = true }

-- The peer port --------------------------------------------------------------------------------

---Serves a response on this node's peer port, which also keeps a local etcd from starting.
---@param run Run
---@param f Facts
---@param response OrderResponse
---@param server Server?  that has the port already
---@return Server?, string?
function exchange.serve(run, f, response, server)
	local message
	if not server then server, message = rollcall.listen(run, f, {}) end
	if server then server:set(ROUTE, json.encode(response)) end
	return server, message
end

---Returns whether a probe found a server that is not etcd, and so may be a stopped node's.
---@param probe Probe
---@return boolean
function exchange.may_serve(probe)
	return probe.verdict == "unknown" and not probe.cluster_id and not NO_RESPONSE[probe.code]
end

local function get(run, url)
	local response = http.request { url = url, timeout = run.policy.etcd.connect_timeout,
		tls = certificates.for_peers(run.policy.etcd.tls) }
	return response and response.status == 200 and json.decode(response.body), response
end

---(waits) Returns what a node serves on its peer port, or nil if that is neither an order nor the roll call. A node
---that is ready to bootstrap does not count as empty, because it may start etcd at any moment.
---@param run Run
---@param peer_url string
---@return OrderResponse?
function exchange.fetch(run, peer_url)
	local document, response = get(run, peer_url .. ROUTE)
	if document then return orders.parse(document) end
	document = response and get(run, peer_url .. "/bootstrap")
	return type(document) == "table" and document.data == "empty" and not document.ready
		and { cancelled = {}, empty = true } or nil
end

-- etcd -----------------------------------------------------------------------------------------

local function lease_id(cluster, member_id)
	return lease.derived_id(("order %s %s"):format(etcd.hex(cluster.id), member_id and etcd.hex(member_id) or ""))
end

local function key_of(run, name)
	return crypto.base64(run.policy.keep.prefix .. name)
end

---(waits) Grants or renews the lease of a command, or with a member that of its supervisor.
---@param run Run
---@param cluster Cluster
---@param member_id Id?
---@param find_obstacle (fun(): integer?)?  called before a response is granted; see join_check.obstacle
---@return true?, string?
function exchange.announce(run, cluster, member_id, find_obstacle)
	local via, id = gateway.via(run, cluster), lease_id(cluster, member_id)
	local seat = { id = id } --[[@as table]]
	if lease.renew(seat, via) then return true end
	local obstacle = find_obstacle and find_obstacle()
	local seconds = obstacle and OBSTACLE_TTL + obstacle or member_id and RESPONSE_TTL or COMMAND_TTL
	local granted, message = gateway.call(via, "/lease/grant", { ID = id, TTL = seconds })
	return (granted or lease.exists(via, id)) and true or nil, message
end

---(waits) Returns whether that lease exists, and the obstacle that it reports.
---@param run Run
---@param cluster Cluster
---@param member_id Id?
---@return boolean, integer?
function exchange.announced(run, cluster, member_id)
	local seconds = lease.granted(gateway.via(run, cluster), lease_id(cluster, member_id)) or 0
	return seconds > 0, seconds > OBSTACLE_TTL and seconds - OBSTACLE_TTL or nil
end

---(waits) Revokes a supervisor's response, so that it responds anew.
---@param run Run
---@param cluster Cluster
---@param member_id Id?
function exchange.withdraw(run, cluster, member_id)
	if not exchange.announced(run, cluster, member_id) then return end
	gateway.call(gateway.via(run, cluster), "/lease/revoke", { ID = lease_id(cluster, member_id) })
end

---(waits) Reads the key "order" or "orders". Also returns the revision at which it was written, or 0.
---@param run Run
---@param cluster Cluster
---@param name "order"|"orders"
---@return OrderResponse?, string|integer|nil
function exchange.read(run, cluster, name)
	local range, message = gateway.call(gateway.via(run, cluster), "/kv/range", { key = key_of(run, name) })
	if not range then return nil, message end
	if range.header.cluster_id ~= cluster.id then return nil, "another cluster responded" end
	local pair = range.kvs and range.kvs[1] or { mod_revision = 0 }
	return orders.parse(json.decode(crypto.unbase64(pair.value or "") or "")), pair.mod_revision
end

-- Writes a key unless it has changed since a revision. Returns false if it has.
local function replace(run, cluster, name, revision, known, id)
	local key, value = key_of(run, name), crypto.base64(json.encode { order = known.order, cancelled = known.cancelled })
	local response, message = gateway.call(gateway.via(run, cluster), "/kv/txn", {
		compare = json.list { { key = key, target = "MOD", result = "EQUAL", mod_revision = revision } },
		success = json.list { { request_put = { key = key, value = value, lease = id } } },
	})
	return response and response.succeeded == true, message
end

---(waits) Commits an order through Raft. Returns false and the other order if there is one. After a failure the order
---may still have been committed; calling this again finds out.
---@param run Run
---@param cluster Cluster
---@param known Orders
---@return boolean?, any
function exchange.commit(run, cluster, known)
	local stored, revision = exchange.read(run, cluster, "order")
	if not stored then return nil, revision end
	local other = orders.binding(orders.cancel(stored, known.cancelled), etcd.hex(cluster.id))
	if other then return other.id == known.order.id, other end
	local ok, message = exchange.announce(run, cluster)
	if ok then ok, message = replace(run, cluster, "order", revision, known, lease_id(cluster)) end
	return ok or nil, message or "another command wrote at the same time"
end

---(waits) Tells a cluster's other nodes which order created it, and which were cancelled. Writes only if that is new.
---@param run Run
---@param cluster Cluster
---@param known Orders
---@return boolean?  whether the cluster has it
function exchange.share(run, cluster, known)
	local id = etcd.hex(cluster.id)
	local function created_by(order) return order and order.complete and order.successor == id and order or nil end
	if not created_by(known.order) and not known.cancelled[1] then return true end
	local stored, revision = exchange.read(run, cluster, "orders")
	if not stored then return nil end
	local news = created_by(known.order) and not created_by(stored.order)
	for _, cancelled in ipairs(known.cancelled) do news = news or not tables.contains(stored.cancelled, cancelled) end
	stored.order = created_by(stored.order) or created_by(known.order)
	return not news or (replace(run, cluster, "orders", revision, orders.cancel(stored, known.cancelled)))
end

return exchange
