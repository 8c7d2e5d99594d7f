-- Collects what is really the case: the injected faults, the processes, and etcd's own responses. It never consults
-- etcd-bootstrap, and it neither writes nor logs in, so that it leaves the cluster as the scenario made it.
-- SPDX-License-Identifier: MIT
local client = require "tools.chaos.client"
local crypto = require "core.crypto"
local etcd = require "core.etcd"
local evidence = require "tools.chaos.oracle.evidence"
local fleet = require "tools.chaos.fleet"
local fs = require "core.fs"
local http = require "core.http"
local json = require "core.json"
local private = require "util.private"
local task = require "util.task"
local world = require "spec.integration.world"

local truth = {}

local history_of = private() -- of each fleet

local EXPIRES_SOON = 30 * 86400 -- seconds
local FULL = 1 << 20 -- bytes that are left

---@class NodeTruth
---@field name string
---@field address string
---@field faults table<string, any>  see Fleet:faults
---@field blocked table<string, table<integer, "drop"|"reject">>  its connections, by the other node's name and the port
---@field service boolean?  its `run` or `supervise` is running
---@field supervised boolean?  the service is `supervise`
---@field own_etcd boolean?  that service has an etcd process
---@field listens boolean?  its client port does not refuse connections
---@field peer_responds boolean?  etcd or a waiting service responds on its peer port
---@field serves boolean?  its etcd serves linearizable reads
---@field anonymous boolean?  it serves them without a login
---@field unhealthy boolean?  its etcd responds that it is not healthy
---@field cluster string?  the ID of its etcd's cluster
---@field applied string?  its applied Raft index
---@field revision string?  its revision at that index
---@field voters string[]  the nodes in its etcd's member list; a peer URL stands for a member that is at no node
---@field learners string[]
---@field expiring boolean?  its certificate or CA expires within 30 days
---@field disk_full boolean?
---@field pause_file boolean?
---@field copy_of string?  the node whose disk it was given
---@field desired integer?  the size of the cluster by its instance list, if that is known
---@field listed table<string, true>?  the names in that list
---@field terminated table<string, boolean>?  the nodes that it shows as dead; one that it lacks may still exist

---@class Truth
---@field nodes NodeTruth[]  also by name
---@field cuts integer  how many are in force
---@field backups boolean?  supervisors take backups
---@field unarchivable boolean?  see ChaosFleet
---@field marker boolean?  the policy has a marker, which fails together with the store
---@field marker_exists boolean?
---@field forked boolean?  two clusters run, or have run, at the same time, or one has served again after another

local function endpoint(node, tls, port, timeout)
	return { url = ("%s://%s:%d"):format(tls and "https" or "http", node.address, port), timeout = timeout,
		tls = tls and { ca = tls.ca, cert = tls.cert, key = tls.key, verify = false } }
end

local function get(at, path)
	return http.request { url = at.url .. path, tls = at.tls, timeout = at.timeout, proxy = false }
end

-- The peer port needs no login, but it may refuse the harness's certificate.
local function member_list(response, at)
	if response and response.status == 200 then
		return json.decode(response.body), response.headers["x-etcd-cluster-id"]
	end
	local list = client.post(at, "cluster/member/list", {})
	return list and list.members, list and etcd.hex(list.header.cluster_id)
end

local function name_at(nodes, url)
	local host = url:match "//([^:]*)"
	for _, node in ipairs(nodes) do
		if host == node.address or host == node.name .. ".test" then return node.name end
	end
	return url
end

-- etcd confirms its quorum before it checks the login and the alarms.
local function serves_read(seen, at)
	local response, message = client.post(at, "kv/range", { key = "AA==" })
	seen.anonymous = response ~= nil
	return response ~= nil or client.needs_login(message) or message:find "corrupt cluster" ~= nil
end

local function probe(seen, nodes, peer, at)
	local read = task.spawn(serves_read, seen, at)
	local health, _, code = get(at, "/health")
	local response = get(peer, "/members")
	local members, id = member_list(response, at)
	seen.listens, seen.cluster, seen.peer_responds = code ~= "refused", id, response ~= nil
	seen.unhealthy = health and health.body:find '"false"' ~= nil
	seen.serves = read:join() == true or health and health.body:find '"true"' ~= nil
	local status = seen.serves and client.post(at, "maintenance/status", {})
	if status then seen.applied, seen.revision = status.raftAppliedIndex, status.header.revision end
	for _, member in ipairs(type(members) == "table" and members or {}) do -- a starting etcd lists null
		table.insert(member.isLearner and seen.learners or seen.voters, name_at(nodes, member.peerURLs[1]))
	end
end

local function expires_soon(path)
	local certificate = crypto.certificate(world.read(path) or "")
	return certificate ~= nil and certificate.not_after - os.time() < EXPIRES_SOON
end

local function read_list(seen, node)
	local list = node.static_list or json.decode(world.read(node.list) or "")
	if not list then return end
	local live = 0
	seen.listed, seen.terminated = {}, {}
	for _, instance in ipairs(list.instances) do
		seen.listed[instance.name], live = true, live + (instance.state == "dead" and 0 or 1)
		seen.terminated[instance.name] = instance.state == "dead"
	end
	seen.desired = list.desired or live
end

local function observe_node(all, node, timeout)
	local tls = node.tls or all.world.tls
	local seen = { name = node.name, address = node.address, faults = all:faults(node), blocked = {}, voters = {},
		learners = {}, service = fleet.running(node), own_etcd = fleet.etcd(node) ~= nil, listens = true,
		expiring = node.certificate == "expiring" or tls and (expires_soon(tls.ca) or expires_soon(tls.cert)),
		disk_full = (fs.available(node.data) or FULL) < FULL, pause_file = fs.stat(node.data .. ".state/pause") ~= nil }
	for _, other in ipairs(all.nodes) do
		seen.blocked[other.name] = all.network:blocked(node.address, other.address, { 2379, 2380 })
	end
	seen.copy_of, seen.supervised = node.clone and node.clone.of.name, all.command == "supervise"
	read_list(seen, node)
	if not fleet.is_paused(node, "etcd") then
		probe(seen, all.nodes, endpoint(node, tls, 2380, timeout), endpoint(node, tls, 2379, timeout))
	end
	return seen
end

---(waits) Returns the truth about every node.
---@param all ChaosFleet
---@param timeout number  seconds for each response of etcd
---@return Truth
function truth.observe(all, timeout)
	local nodes, cuts = assert(task.map(all.nodes, function(node) return observe_node(all, node, timeout) end)), 0
	for _, node in ipairs(nodes) do
		nodes[node.name], node.faults.diverged = node, node.faults.diverged or evidence.outvoted(nodes, node) or nil
	end
	for _ in pairs(all.network.cuts) do cuts = cuts + 1 end
	local policy, history = all.world.policy, history_of(all)
	history.forked = history.forked or evidence.clusters { nodes = nodes, cuts = cuts } > 1
	history.replaced = history.replaced or {} -- for each cluster that has run, whether another has served since
	for _, node in ipairs(nodes) do
		if node.cluster then
			history.forked = history.forked or node.serves and history.replaced[node.cluster]
			history.replaced[node.cluster] = history.replaced[node.cluster] or false
			for id in pairs(node.serves and history.replaced or {}) do history.replaced[id] = id ~= node.cluster end
		end
	end
	return { nodes = nodes, cuts = cuts, backups = all.command == "supervise" and policy.backup ~= nil,
		marker = policy.marker and true, forked = history.forked, unarchivable = all.unarchivable,
		marker_exists = (fs.stat(all.share.directory .. "/marker.json") or fs.stat(all.world.root .. "/marker.json")) ~= nil }
end

---Returns the state of each etcd, for the log.
---@param observed Truth
---@return string
function truth.describe(observed)
	local parts = {}
	for i, node in ipairs(observed.nodes) do
		parts[i] = ("%s %s%s"):format(node.name, node.serves and "serves" or node.listens and "listens" or "is down",
			node.cluster and (" in %s (%s)"):format(node.cluster, table.concat(node.voters, " ")) or "")
	end
	return table.concat(parts, ", ")
end

return truth
