-- precondition.lua - whether a member may be taken out of service: for a restart, an upgrade, a defragmentation or a
-- replacement. Pure.
--
-- A healthy follower has just read through the leader, so those two are connected. The cluster therefore keeps quorum
-- without any one follower if all are healthy. To do without its leader, the followers must be connected.
-- SPDX-License-Identifier: MIT
local clusters = require "facts.clusters"
local etcd = require "core.etcd"
local tables = require "util.tables"

local precondition = {}

local function who(member)
	return ("%s (%s)"):format(member.name ~= "" and member.name or "without a name", etcd.hex(member.id))
end

---Returns the probe of a member if that is a healthy voter.
---@param f Facts
---@param id Id?
---@return Probe?
function precondition.healthy_probe(f, id)
	for _, probe in pairs(f.probes) do
		if probe.member_id == id and probe.verdict == "quorum" and not probe.outvoted and not probe.disputed then
			return probe
		end
	end
end

---Returns whether any voter with quorum takes this member for the leader.
---@param f Facts
---@param id Id?
---@return boolean
function precondition.leads(f, id)
	return tables.any(id and f.probes or {}, function(probe) return probe.verdict == "quorum" and probe.leader == id end)
end

-- Both must report it: after a partition, one side can go on reporting a working connection as down.
local function disconnected(one, other)
	return one.peers and other.peers and not one.peers[other.member_id] and not other.peers[one.member_id]
end

local function unreachable_from(f, probe, except)
	for _, member in ipairs(clusters.voters(f.cluster)) do
		local other = member.id ~= except and precondition.healthy_probe(f, member.id)
		if other and other ~= probe and disconnected(probe, other) then return member end
	end
end

---Returns the best voter to lead instead of this member: one that reaches all other healthy voters, preferably on a
---live instance. If there is none, the second result says why.
---@param f Facts  with a cluster
---@param id Id?
---@return Member?, string?
function precondition.next_leader(f, id)
	local best, best_rank, missing = nil, -1, nil
	for _, member in ipairs(clusters.voters(f.cluster)) do
		local probe = member.id ~= id and not clusters.has_alarm(f.cluster, "CORRUPT", member.id)
			and precondition.healthy_probe(f, member.id)
		local cut, instance = probe and unreachable_from(f, probe, id), clusters.instance(f.inventory, member.instance)
		local rank = probe and (cut and 0 or 2) + (instance and instance.state == "live" and 1 or 0)
		if rank and rank >= best_rank then best, best_rank, missing = member, rank, cut end
	end
	return best, best and missing and ("%s and %s cannot reach each other, so the cluster depends on its current leader; "
		.. "check the network between their peer ports"):format(who(best), who(missing)) or nil
end

---Returns why a member must stay in service, or nil. The second result is true if waiting does not help.
---@param f Facts  with a cluster
---@param what string  the operation, as a noun
---@param id Id?  without it, only the voters' health is checked
---@return string?, boolean?
function precondition.obstacle(f, what, id)
	for _, member in ipairs(clusters.voters(f.cluster)) do
		if not precondition.healthy_probe(f, member.id) then
			return ("member %s is unhealthy or unreachable, and %s needs every voter healthy; run etcd-bootstrap diagnose on "
				.. "that node"):format(who(member), what), clusters.divergence(member, f.probes) ~= nil
		end
	end
	if precondition.leads(f, id) then return (select(2, precondition.next_leader(f, id))) end
end

-- A member that rejects our certificate, or has no gateway, may have quorum although no probe shows it.
local function may_hide_quorum(f)
	return tables.any(f.probes, function(probe) return probe.healthy or clusters.is_rejected(probe) end)
end

local function all_disconnected(f, id)
	for _, probe in pairs(f.probes) do
		local witness = probe.verdict == "quorum" and probe.cluster_id == f.cluster.id
		if witness and (not probe.peers or probe.peers[id]) then return false end
	end
	return true
end

---Returns what a restart of the local member, which is not healthy, would cost the cluster:
---"nothing" if the member takes no part in a quorum, "a vote" if it may but the others have quorum without it, and nil
---if they may need it.
---@param f Facts
---@param id Id?
---@return "nothing"|"a vote"|nil
function precondition.cost_of_remedy(f, id)
	local own = clusters.probe_at(f, f.me.peer_urls[1])
	if not id or not own or own.verdict == "quorum" or own.healthy or clusters.two_with_quorum(f) then return nil end
	if not f.cluster then
		return (own.verdict == "no-quorum" or not may_hide_quorum(f)) and "nothing" or nil
	end
	if not clusters.find(f.cluster.members, id) then return nil end
	if all_disconnected(f, id) then return "nothing" end
	local needed = precondition.leads(f, id) and select(2, precondition.next_leader(f, id))
	return f.cluster.strong and not needed and "a vote" or nil
end

return precondition
