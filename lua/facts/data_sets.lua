-- Tells apart etcds that have one cluster ID but separate data. etcd derives its IDs from the peer URLs and the token,
-- so all that start with the defaults have the same ones, and so does a copy of a disk. Pure.
-- SPDX-License-Identifier: MIT
local check = require "util.check"
local tables = require "util.tables"

local data_sets = {}

local DEFAULT_PEER_URL, DEFAULT_CLUSTER_ID = "http://localhost:2380", "14841639068965178418"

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
		local sole = not one.members[2] or not other.members[2]
		return sole and (is_listed(one) and is_listed(other) or published(one, one) ~= published(other, other))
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
	local by_id, keys = {}, check.sorted(probes)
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

---Returns whether the only cluster with quorum is a single etcd that has the cluster ID of this node's data, but is not
---its cluster. Either it runs as the local etcd's member on another node, or it started with the defaults and cannot
---have removed this node's member, because it has never had a peer or has applied less than this node.
---@param f Facts
---@param cluster Cluster
---@return boolean
function data_sets.is_unrelated(f, cluster)
	local data, member = f.data_dir, not cluster.members[2] and cluster.members[1]
	if not member or data.cluster_id ~= cluster.id then return false end
	local elsewhere, behind = false, false
	for _, key in ipairs(cluster.witnesses) do
		local probe = f.probes[key]
		if probe.verdict == "quorum" and probe.member_id == member.id then
			elsewhere = elsewhere or is_listed(probe) and key ~= f.me.id
			behind = behind or (probe.applied or math.huge) < (data.applied or 0)
		end
	end
	if data.member_id == member.id then return elsewhere and f.me.running ~= nil end
	return member.peer_urls[1] == DEFAULT_PEER_URL or cluster.id == DEFAULT_CLUSTER_ID and behind
end

return data_sets
