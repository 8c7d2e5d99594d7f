-- Tells apart etcds that have one cluster ID but separate data. etcd derives its IDs from the peer URLs and the token,
-- so all that start with the defaults have the same ones, and so does a copy of a disk. Pure.
-- SPDX-License-Identifier: MIT
local tables = require "util.tables"

local data_sets = {}

data_sets.ADVICE = "Choose the data to keep. On the other nodes, stop etcd and move its `member` directory away, "
	.. "so that they can join; their keys are not merged"

local DEFAULT_PEER_URL = "http://localhost:2380" -- no other node can have been a peer of such a member

-- Returns the client URLs of the member that responded to `probe`, according to the list of `witness`.
local function published(witness, probe)
	local member = tables.find(witness.members, "id", probe.member_id)
	return member and table.concat(member.client_urls or {}, ",")
end

local function is_listed(probe)
	return probe.key ~= probe.peer_url
end

-- One difference between two lists may be a change between the two probes, so each list must contradict the other.
local function are_separate(one, other)
	if one.member_id == other.member_id then
		if one.members[2] and other.members[2] then return false end
		if published(one, one) ~= published(other, other) then return true end
		local url = one.members[1].peer_urls[1] -- if that is one of the two, a node is merely listed twice
		return is_listed(one) and is_listed(other) and (url ~= other.members[1].peer_urls[1]
			or url ~= one.peer_url and url ~= other.peer_url)
	end
	local there, here = published(other, one), published(one, other)
	return not there and here ~= published(other, other) or not here and there ~= published(one, one)
end

-- Returns the position of the first data set that may be this probe's.
local function position(witnesses, probe)
	for i, witness in ipairs(witnesses) do
		if not are_separate(witness, probe) then return i end
	end
	return #witnesses + 1
end

---Sets `data_set` to 2, 3 and so on for each probe that has quorum apart from the first one with its cluster ID.
---@param probes table<string, Probe>
function data_sets.number(probes)
	local by_id, keys = {}, tables.sorted(probes)
	for _, listed in ipairs { true, false } do -- any other address may be a second way to one of those etcds
		for _, key in ipairs(keys) do
			local probe = probes[key]
			if is_listed(probe) == listed and probe.verdict == "quorum" and probe.cluster_id and published(probe, probe) then
				local witnesses = by_id[probe.cluster_id] or {}
				local n = position(witnesses, probe)
				by_id[probe.cluster_id], witnesses[n], probe.data_set = witnesses, witnesses[n] or probe, n > 1 and n or nil
			end
		end
	end
end

---Keeps a cluster's etcds from being taken for members of this node's cluster, which has the same ID. The safety gate
---still counts them as a split brain.
---@param f Facts
---@param cluster Cluster
function data_sets.disregard(f, cluster)
	for _, key in ipairs(cluster.witnesses) do
		local probe = f.probes[key]
		if probe.verdict == "quorum" then
			f.probes[key] = { key = probe.key, name = probe.name, peer_url = probe.peer_url, verdict = "unknown",
				sent = probe.sent, at = probe.at, data_set = probe.data_set or 1,
				why = "the etcd there has this cluster's ID, but separate data" }
		end
	end
end

---Returns whether the only cluster with quorum has the ID of this node's data, but is not its cluster. Either it has
---never known this node's member, or it is a single etcd that runs as the local etcd's member on another node.
---@param f Facts
---@param cluster Cluster
---@return boolean
function data_sets.is_unrelated(f, cluster)
	local data, sole = f.data_dir, not cluster.members[2] and cluster.members[1]
	if data.cluster_id ~= cluster.id then return false end
	local member = tables.find(cluster.members, "id", data.member_id)
	local lacks_quorum = f.me.running and (f.probes[f.me.id] or {}).verdict ~= "quorum"
	for _, key in ipairs(cluster.witnesses) do
		local probe = f.probes[key]
		local twin = probe.verdict == "quorum" and probe.member_id == data.member_id and is_listed(probe)
		if member and sole and twin and lacks_quorum or not member and probe.unrelated then return true end
	end
	return not member and sole and sole.peer_urls[1] == DEFAULT_PEER_URL or false
end

return data_sets
