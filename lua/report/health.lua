-- health.lua - how well the cluster is as a whole. Pure.
-- SPDX-License-Identifier: MIT
local clusters = require "facts.clusters"
local members = require "report.members"
local own_member = require "report.own_member"
local tables = require "util.tables"

---@class ClusterHealth
---@field cluster Cluster?  this node's own
---@field quorum boolean
---@field voters integer
---@field healthy integer  voters
---@field down MemberStatus[]  the other voters

local health = {}

-- NOSPACE is the whole cluster's trouble, whichever member raised it.
local function is_healthy(f, status)
	if status.health == "healthy" then return true end
	return #status.alarms == 1 and status.alarms[1] == "NOSPACE" and not status.divergence
		and clusters.answered(status.member, f.probes, "quorum") ~= nil
end

---@param f Facts
---@return ClusterHealth
function health.of(f)
	local cluster = clusters.own(f)
	local result = { cluster = cluster, quorum = cluster ~= nil and cluster.quorum, voters = 0, healthy = 0, down = {} }
	for _, status in ipairs(cluster and members.of(f, cluster) or {}) do
		if not status.member.learner then
			-- A member that calls itself healthy has quorum, even if it refuses our other requests.
			local claims = tables.any(f.probes, function(probe)
				return probe.healthy and probe.member_id == status.member.id and probe.cluster_id == result.cluster.id
			end)
			result.voters, result.quorum = result.voters + 1, result.quorum or claims
			if claims or is_healthy(f, status) then
				result.healthy = result.healthy + 1
			else
				table.insert(result.down, status)
			end
		end
	end
	return result
end

---Returns a note if this many voters tolerate no more failures than one fewer. That is no fault, so it is no problem.
---@param voters integer?
---@return string?
function health.even_size(voters)
	if not voters or voters < 2 or voters % 2 == 1 then return nil end
	return ("%d voters tolerate no more failures than %d, because quorum needs %d of them; prefer an odd number")
		:format(voters, voters - 1, clusters.majority(voters))
end

---Returns whether a cluster should exist, as opposed to one that is yet to be bootstrapped.
---@param f Facts
---@return boolean
function health.expected(f)
	return f.clusters[1] ~= nil or f.data_dir.state ~= "empty" or f.previous_cluster ~= nil
end

---Returns whether this node knows of no other, so that a failure of its etcd is an outage.
---@param f Facts
---@return boolean
function health.is_single_node(f)
	return (f.desired or 1) == 1
		and not tables.any(f.probes, function(probe) return not own_member.is_target(f, probe) end)
end

---Returns whether the local etcd ignores new writes, although it reports that it is healthy.
---@param f Facts
---@return boolean
function health.discards_writes(f)
	return (clusters.probe_at(f, f.me.peer_urls and f.me.peer_urls[1]) or {}).passed_over ~= nil
end

---Returns a plan that waits if the local etcd accepts no new clients.
---@param f Facts
---@return Plan?
function health.blocked_clients(f)
	local blocked = (clusters.probe_at(f, f.me.peer_urls[1]) or {}).blocked
	return blocked and { action = "wait", cause = "clients-blocked", reason = ("local etcd accepts no new client "
		.. "connections at %s; `etcd-bootstrap status` shows who holds the open ones"):format(blocked.url) }
end

---Returns whether a cluster has quorum that is neither a successor of this node's nor possibly a neighbour's.
---@param f Facts
---@return boolean
function health.is_own_quorum(f)
	local partial = f.partial_list or {}
	return not (f.successor or partial.foreign or partial.doubt) and health.of(f).quorum
end

return health
