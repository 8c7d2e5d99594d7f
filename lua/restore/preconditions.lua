-- The conditions under which a manual restore is refused. Pure.
-- SPDX-License-Identifier: MIT
local etcd = require "core.etcd"
local facts = require "facts.clusters"

local preconditions = {}

local HOW = "add --cluster to restore a supervised cluster from this node, or stop etcd on every node first"

---Returns why this node must not be restored now, or nil.
---@param f Facts
---@param options {aside: boolean?}
---@return string?
function preconditions.node(f, options)
	local data = f.data_dir
	if f.me.running or data.locked then return "etcd is running on this node; " .. HOW end
	if f.me.no_certificate then return f.me.no_certificate end
	if f.cluster then
		local join = "start the service"
		if f.successor and f.successor.id == f.cluster.id then
			join = ("run `%s`"):format(f.successor.command)
		elseif data.cluster_id and data.cluster_id ~= f.cluster.id then
			join = ("move %s/member (another cluster's data) away and start the service"):format(data.path)
		end
		return ("cluster %s has quorum; %s. To join that cluster instead, %s"):format(etcd.hex(f.cluster.id), HOW, join)
	end
	if data.state == "unknown" then return "the data directory cannot be read: " .. data.why end
	if data.state ~= "empty" and not options.aside then
		return ("%s holds data. Check with `etcd-bootstrap diagnose` that the data is no longer usable. Then pass "
			.. "--aside to move it to member.aside-TIME and restore"):format(data.path)
	end
	if f.founding then return nil end
	return "the new cluster's members are unknown: "
		.. (f.inventory_why or f.inventory and f.inventory.why
			or "the provider's instance list is incomplete or lacks this node; run etcd-bootstrap status to see the list")
end

---Returns why a cluster with this ID must not be created, or nil.
---@param f Facts
---@param cluster_id Id
---@return string?
function preconditions.new_cluster(f, cluster_id)
	for _, probe in pairs(f.probes) do
		if facts.is_etcd(probe) and probe.cluster_id and probe.cluster_id ~= cluster_id then
			return ("a member of cluster %s is running at %s; stop that etcd first to avoid a split brain"):format(
				etcd.hex(probe.cluster_id), probe.peer_url)
		end
	end
	return nil
end

return preconditions
