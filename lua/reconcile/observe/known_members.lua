-- The members of this node's cluster, as last known. They are probed besides the listed instances, because the list
-- may lack them, and only they can show that this node's member was removed.
-- SPDX-License-Identifier: MIT
local clusters = require "facts.clusters"
local etcd = require "core.etcd"
local lazy = require "util.lazy"
local database = lazy "etcd.storage.database"
local net = require "core.net"
local probing = require "standing.probing"
local tables = require "util.tables"

local known_members = {}

-- A member that has moved publishes its new client URL before its peer URL is updated. A probe of both would mix two
-- hosts, so the client URL that was known for the old host stays.
local function client_url(member, before)
	local peer, client = member.peer_urls[1], member.client_urls[1]
	local known = (tables.find(before, "peer_url", peer) or {}).client_url
	local function host(url) return (url and net.url(url) or {}).host end
	return host(client) ~= host(peer) and host(known) == host(peer) and known or client
end

local function remember(run, probe)
	local addresses, before = {}, (run.state:recall "members" or {}).addresses
	for _, member in ipairs(probe.members) do
		addresses[#addresses + 1] = member.peer_urls[1] and { name = member.name ~= "" and member.name or nil,
			peer_url = member.peer_urls[1], client_url = client_url(member, before) }
	end
	run.state:remember("members", { cluster_id = probe.cluster_id, addresses = addresses })
end

-- Returns one of these probes that has the member list of this node's cluster.
local function first_list(f, probes)
	for _, probe in pairs(probes) do
		if probe.cluster_id == f.data_dir.cluster_id and probe.members and probe.members[1] then return probe end
	end
end

---Remembers the local etcd's member list. Without quorum, that etcd may still be replaying older lists.
---@param run Run
---@param f Facts
function known_members.update(run, f)
	local own = first_list(f, { clusters.probe_at(f, f.me.peer_urls[1]) })
	if own and clusters.proves_quorum(own) then remember(run, own) end
end

---Remembers the members of the cluster with quorum. The data, which also names them, is about to be moved aside.
---@param run Run
---@param cluster {id: Id, members: Member[]}
function known_members.keep(run, cluster)
	remember(run, { cluster_id = cluster.id, members = cluster.members })
end

---Returns the remembered members, or nil if they are not of this cluster.
---@param run Run
---@param cluster_id Id?  by default, of any cluster
---@return Advertised[]?, Id? cluster_id
function known_members.recall(run, cluster_id)
	local known, members = run.state:recall "members", {}
	if not known or (cluster_id or known.cluster_id) ~= known.cluster_id then return nil end
	for i, member in ipairs(known.addresses) do
		members[i] = { name = member.name, peer_urls = { member.peer_url }, client_urls = { member.client_url } }
	end
	return members, known.cluster_id
end

---Returns the peer URLs of the members that the local database lists; none while etcd is using it.
---@param run Run
---@param f Facts
---@return string[]
function known_members.stored(run, f)
	local urls = {}
	if f.data_dir.state ~= "member" or f.data_dir.locked then return urls end
	for _, member in ipairs(database.members(run.place.database)) do
		table.move(member.peer_urls, 1, #member.peer_urls, #urls + 1, urls)
	end
	return urls
end

---Returns the peer URL of this node's member if the local database lists no other member.
---@param run Run
---@param f Facts
---@return string?
function known_members.standalone(run, f)
	local urls = not f.data_dir.unused and known_members.stored(run, f) or {}
	return #urls == 1 and database.has_member(run.place.database, etcd.hex(f.data_dir.member_id)) and urls[1] or nil
end

---(waits) If none of the remembered members responds, looks in the database for one that has joined since, which no
---supervisor saw. Other clusters are ignored there, because a restored database can still list the old members.
---@param run Run
---@param f Facts
---@return boolean found  its member list is now remembered, and should be probed
function known_members.search(run, f)
	local known = run.state:recall "members"
	if not known or not known.addresses[1] then return false end
	local found = not first_list(f, f.probes) and first_list(f, probing.at(run, f, known_members.stored(run, f))) or nil
	if found then remember(run, found) end
	return found ~= nil
end

return known_members
