-- Sets aside the responses of a neighbour's cluster. Members are probed at their last known addresses, which a cloud
-- gives to other instances once theirs are terminated. Pure.
-- SPDX-License-Identifier: MIT
local clusters = require "facts.clusters"
local etcd = require "core.etcd"
local gate = require "core.gate"
local tables = require "util.tables"

local neighbours = {}

-- Returns the set of the clusters that this node has a record of, or that respond on it or on a listed instance.
local function known_clusters(f, successor)
	local data, known = f.data_dir, {}
	for _, id in pairs { data.cluster_id, (data.claim or {}).cluster_id, (f.marker or {}).cluster_id, f.superseded_by,
		successor, table.unpack(f.journal.clusters) } do
		known[id] = true
	end
	for key, probe in pairs(f.probes) do
		local instance = clusters.instance(f.inventory, key)
		local listed = instance and instance.state ~= "dead" or tables.contains(f.me.peer_urls, probe.peer_url)
		if listed and probe.cluster_id then known[probe.cluster_id] = true end
	end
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
---@param successor Id?  the cluster for which this node has moved its data aside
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
