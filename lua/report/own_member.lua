-- Finds this node's member by the ID in its data directory. Its address and its name can both change. Pure.
-- SPDX-License-Identifier: MIT
local clusters = require "facts.clusters"
local liveness = require "facts.liveness"
local tables = require "util.tables"

local own_member = {}

---Returns this node's member as its cluster lists it. If no list responds, a command has that of the local database.
---@param f Facts|SurveyFacts
---@return Member?
function own_member.of(f)
	local data = f.data_dir
	if data.state ~= "member" then return nil end
	local cluster = tables.find(f.clusters, "id", data.cluster_id)
	if cluster and cluster.members[1] then return clusters.find(cluster.members, data.member_id) end
	return (f.host or {}).stored_member
end

---Returns whether a member belongs on this node. Only if the data names none of the members do the address and the
---instance decide.
---@param f Facts
---@param member Member
---@return boolean
function own_member.is(f, member)
	if member.id == f.data_dir.member_id then return true end
	if own_member.of(f) then return false end
	local instances = f.inventory and liveness.instances_of(member, f.inventory) or {}
	return clusters.at_my_address(member, f.me) or tables.any(instances, function(one) return one.id == f.me.id end)
end

---Returns whether a probe is of this node, or of its former peer URL, at which no etcd responds.
---@param f Facts
---@param probe Probe
---@return boolean
function own_member.is_target(f, probe)
	return tables.contains(f.me.peer_urls, probe.peer_url)
		or not probe.cluster_id and tables.contains((own_member.of(f) or {}).peer_urls, probe.peer_url)
end

return own_member
