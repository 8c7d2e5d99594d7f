-- etcd.lua - the simulated etcd: member lists, quorum and the checks on membership changes. There is no Raft log:
-- a change reaches every connected member at once, and the others keep the list that they last received.
-- SPDX-License-Identifier: MIT
local clusters = require "facts.clusters"
local history = require "testing.model.history"
local ids = require "core.etcd"
local tables = require "util.tables"

---@class model.EtcdCluster
---@field id Id
---@field members Member[]  never modified in place, because disks refer to older versions
---@field founders Member[]
---@field index integer  counts the versions of `members`
---@field leader model.Node?  nil without quorum
---@field healthy_since number?  since when all voters have been connected

---@class model.Wal  A member's data.
---@field cluster model.EtcdCluster
---@field member_id Id
---@field founders Member[]  the members at its first start
---@field members Member[]  the last list that it received
---@field index integer
---@field joined boolean?  it was added to an existing cluster
---@field used boolean?  it has been part of a quorum

local etcd = { VERSION = "3.4.23", CLUSTER_VERSION = "3.4.0" }

local HEALTHY_FOR = 5 -- seconds that all voters must have been connected before etcd accepts a new member

---Orders members as etcd lists them. An ID is a decimal string without leading zeros.
function etcd.by_id(a, b)
	return #a.id < #b.id or #a.id == #b.id and a.id < b.id
end

-- Replaces a member's entry, or removes it if `member` is nil.
local function put(cluster, id, member)
	local members = tables.filter(cluster.members, function(other) return other.id ~= id end)
	members[#members + 1] = member
	table.sort(members, etcd.by_id)
	cluster.members, cluster.index = members, cluster.index + 1
end

local function entry(id, name, peer_url, client_url, learner)
	return {
		id = id, name = name, peer_urls = { peer_url }, client_urls = { client_url }, started = client_url ~= nil,
		learner = learner == true,
	}
end

-- Returns the node's entry in the cluster's current list, if its etcd runs as a member of that cluster.
local function running_member(node, cluster)
	return node.etcd and node.wal.cluster == cluster and clusters.find(cluster.members, node.wal.member_id) or nil
end

-- Returns the running voters of the network partition that has a majority, or an empty list.
local function quorum(world, cluster)
	local sides = {}
	for _, node in ipairs(world.nodes) do
		local member = running_member(node, cluster)
		if member and not member.learner then
			sides[node.side] = sides[node.side] or {}
			table.insert(sides[node.side], node)
		end
	end
	for _, voters in pairs(sides) do
		if #voters >= clusters.majority(#clusters.voters(cluster)) then return voters end
	end
	return {}
end

local function connected(node, cluster)
	return cluster.leader and cluster.leader.side == node.side and running_member(node, cluster) or nil
end

local function replicate(world, cluster)
	for _, node in ipairs(world.nodes) do
		local member = connected(node, cluster)
		if member and not member.started then
			put(cluster, member.id, entry(member.id, node.name, member.peer_urls[1], node.instance.client_url, member.learner))
		end
	end
	for _, node in ipairs(world.nodes) do
		if connected(node, cluster) then
			node.wal.members, node.wal.index, node.wal.used = cluster.members, cluster.index, true
		end
	end
end

local function check_single_cluster(world, cluster)
	for _, node in ipairs(world.nodes) do
		if node.wal and node.wal.used and node.wal.cluster ~= cluster then
			world.violation = world.violation or ("there are two clusters: %s has quorum, and node %s has the data of %s")
				:format(ids.hex(cluster.id), node.name, ids.hex(node.wal.cluster.id))
		end
	end
end

local function elect(world, cluster)
	local voters, previous = quorum(world, cluster), cluster.leader
	cluster.leader = tables.contains(voters, previous) and previous or voters[1]
	cluster.healthy_since = #voters == #clusters.voters(cluster) and (cluster.healthy_since or world.now) or nil
	if cluster.leader == previous then return end
	history.add(world, { kind = "etcd", reason = cluster.leader
		and ("cluster %s has quorum, and %s is its leader"):format(ids.hex(cluster.id), cluster.leader.name)
		or ("cluster %s has lost quorum"):format(ids.hex(cluster.id)) })
	if not cluster.leader then return end
	check_single_cluster(world, cluster)
	world.cluster = cluster
end

---Returns whether a reachable peer knows that the member of this node's data was removed. etcd exits then.
---@param world model.World
---@param node model.Node
---@return boolean
function etcd.rejected(world, node)
	local wal = assert(node.wal)
	for _, peer in ipairs(world.nodes) do
		local newer = peer.etcd and peer.side == node.side and peer.wal.cluster == wal.cluster and peer.wal.index > wal.index
		if newer and not clusters.find(peer.wal.members, wal.member_id) then return true end
	end
	return false
end

---Updates quorum and member lists after any change to a node or to the network.
---@param world model.World
function etcd.update(world)
	for _, cluster in ipairs(world.clusters) do
		elect(world, cluster)
		replicate(world, cluster)
	end
	for _, node in ipairs(world.nodes) do
		if node.etcd and etcd.rejected(world, node) then
			history.add(world, { kind = "etcd", node = node.name, reason = "exited, because its member was removed" })
			node.etcd, node.process = false, nil
		end
	end
	world.revision = world.revision + 1
end

-- The same initial members give the same cluster ID, but once all its data is gone that is another cluster.
local function existing(world, cluster_id)
	for _, node in ipairs(world.nodes) do
		if node.wal and node.wal.cluster.id == cluster_id then return node.wal.cluster end
	end
end

local function create(world, allowed)
	local cluster = { id = allowed.cluster_id, members = {}, index = 0 }
	local _, member_ids = ids.identify(allowed.members, allowed.token)
	for i, founder in ipairs(allowed.members) do
		put(cluster, member_ids[i], entry(member_ids[i], founder.name, founder.peer_urls[1]))
	end
	cluster.founders = cluster.members
	table.insert(world.clusters, cluster)
	return cluster
end

---Starts etcd on a node, and creates its data if it has none.
---@param world model.World
---@param node model.Node
---@param allowed Allowed  of the action `new` or `start`
function etcd.start(world, node, allowed)
	if not node.wal then
		local cluster, joined = existing(world, allowed.cluster_id) or create(world, allowed), allowed.action == "start"
		local members = joined and cluster.members or cluster.founders
		local member = clusters.find(cluster.members, allowed.member_id)
		if member and member.started then
			world.violation = world.violation or ("member %s was started again without its data"):format(node.name)
		end
		node.claim, node.wal = nil, {
			cluster = cluster, member_id = allowed.member_id, founders = members, members = members, joined = joined,
			index = joined and cluster.index or 0,
		}
	end
	node.etcd = true
	etcd.update(world)
end

---Returns what a running etcd answers to a probe. `members` is shared with the model.
---@param node model.Node
---@return table  fields of a Probe
function etcd.probe(node)
	local wal = assert(node.wal)
	local cluster, member = wal.cluster, connected(node, wal.cluster)
	local probe = {
		verdict = wal.used and "no-quorum" or "founding", why = wal.used and not member and "etcd is not healthy" or "",
		cluster_id = cluster.id, member_id = wal.member_id, members = wal.members, version = etcd.VERSION,
		cluster_version = wal.used and etcd.CLUSTER_VERSION or nil,
	}
	if member then
		probe.verdict, probe.api = member.learner and "learner" or "quorum", "/v3"
		probe.applied, probe.leader = wal.index, cluster.leader.wal.member_id
	end
	return probe
end

---Returns the node that has a member's data, if it still exists.
---@param world model.World
---@param id Id
---@return model.Node?
function etcd.node_of(world, id)
	for _, node in ipairs(world.nodes) do
		if node.wal and node.wal.member_id == id then return node end
	end
end

---Returns the name of a member, or of the node that it was added for if it has not started yet.
---@param world model.World
---@param member Member
---@return string
function etcd.name(world, member)
	return member.name ~= "" and member.name or world.addresses[member.peer_urls[1]].name
end

local function add(world, cluster, node, plan)
	local url, since = node.instance.peer_url, cluster.healthy_since
	local young = since and #clusters.voters(cluster) > 1 and world.now < since + HEALTHY_FOR
	if not since or young then return nil, "unhealthy cluster" end
	for _, member in ipairs(cluster.members) do
		if member.peer_urls[1] == url then return nil, "Peer URLs already exists" end
		if member.learner and plan.learner then return nil, "too many learner members in cluster" end
	end
	local id = select(2, ids.identify({ { name = node.name, peer_urls = { url } } }, cluster.id .. cluster.index))[1]
	put(cluster, id, entry(id, "", url, nil, plan.learner))
	return id
end

local function promote(world, cluster, member)
	local node = etcd.node_of(world, member.id)
	if not member.learner then return member.id end
	if not node or not connected(node, cluster) then
		return nil, "can only promote a learner member which is in sync with leader"
	end
	put(cluster, member.id, entry(member.id, member.name, member.peer_urls[1], member.client_urls[1]))
	cluster.healthy_since = nil
	return member.id
end

local function remove(world, cluster, node, member)
	if not member.learner and #clusters.voters(cluster) == 1 then
		return nil, "re-configuration failed due to not enough started members"
	end
	local owner = etcd.node_of(world, member.id)
	if owner and owner ~= node and member.started then
		world.violation = world.violation or ("node %s evicted the live member %s"):format(node.name, owner.name)
	end
	put(cluster, member.id, nil)
	return member.id
end

---Requests a membership change from the cluster that has quorum.
---@param world model.World
---@param node model.Node  the requester
---@param plan Plan
---@return Id? member, string? message
function etcd.change(world, node, plan)
	local cluster = assert(world.cluster)
	local member = plan.member and clusters.find(cluster.members, plan.member)
	local id, message
	if plan.action == "add" then
		id, message = add(world, cluster, node, plan)
	elseif not member then
		message = "member not found"
	elseif plan.action == "update" then
		return member.id -- addresses never change in the model
	elseif plan.action == "promote" then
		id, message = promote(world, cluster, member)
	else
		id, message = remove(world, cluster, node, member)
	end
	if not id then return nil, "etcdserver: " .. message end
	replicate(world, cluster) -- the old quorum commits the change, even if the new list has none
	etcd.update(world)
	return id
end

return etcd
