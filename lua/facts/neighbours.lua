-- Sets aside the responses of a neighbour's cluster. Members are probed at their last known addresses, which a cloud
-- gives to other instances once theirs are terminated. Pure.
-- SPDX-License-Identifier: MIT
local affiliation = require "facts.affiliation"
local clusters = require "facts.clusters"
local etcd = require "core.etcd"
local gate = require "core.gate"

local neighbours = {}

-- Weak evidence is enough here. A cluster that is kept still has to pass the safety gate, but one that is disregarded
-- is hidden from the gate too.
local is_known = affiliation.accepting {
	data = true, claim = true, marker = true, started = true, superseded_by = true, rejoining = true, ordered = true,
	listed = true,
	asked_remove = false, -- a node that has done only that found the cluster through its list, which `listed` covers
	peer_url = false, -- `f.cluster` is not concluded yet, and a neighbour's member may have had this node's address
}

local function known_clusters(f, successor)
	local known = {}
	for id, evidence in pairs(affiliation.evidence(f, successor)) do known[id] = is_known(evidence) or nil end
	return known
end

local function is_related(f, cluster_id, known)
	for id in pairs(known) do
		if gate.related(f, cluster_id, id) then return true end
	end
	return false
end

-- Returns the set of the peer URLs of the members of all clusters but these.
local function member_urls(f, except)
	local urls = {}
	for _, probe in pairs(f.probes) do
		for _, member in ipairs(not except[probe.cluster_id] and probe.members or {}) do
			for _, url in ipairs(member.peer_urls) do urls[url] = true end
		end
	end
	return urls
end

-- Without a complete list, a cluster that was restored from a snapshot file looks like a neighbour's. That matters to a
-- node with data until its own cluster proves to be serving. A node without data must rather not join a neighbour.
local function may_be_replaced(f)
	local data = f.data_dir
	if f.inventory and f.inventory.complete or data.state == "empty" or data.state == "hidden" then return false end
	return not (data.cluster_id and clusters.works(f, data.cluster_id))
end

---Removes the probes of every unrelated cluster that responds on no listed instance. At the address of a current
---member, an unknown probe remains, since that member was probed and did not respond.
---@param f Facts  before its conclusion
---@param successor Rejoining?
function neighbours.disregard(f, successor)
	if may_be_replaced(f) then return end
	local known, found = known_clusters(f, successor), {}
	for _, probe in pairs(f.probes) do
		local id = probe.cluster_id
		if id and not known[id] and not is_related(f, id, known) then found[id] = true end
	end
	if not next(found) then return end
	local ours = member_urls(f, found)
	for key, probe in pairs(f.probes) do
		if found[probe.cluster_id] and ours[probe.peer_url] then
			f.probes[key] = { key = probe.key, name = probe.name, peer_url = probe.peer_url, verdict = "unknown",
				sent = probe.sent, at = probe.at,
				why = ("its address now belongs to another cluster, %s"):format(etcd.hex(probe.cluster_id)) }
		elseif found[probe.cluster_id] or probe.learnt and not ours[probe.peer_url] then
			f.probes[key] = nil
		end
	end
end

return neighbours
