-- members.lua - each member's role, health, version, database size, Raft lag and alarms, derived from the probes.
-- SPDX-License-Identifier: MIT
local advice = require "report.advice"
local clusters = require "facts.clusters"
local etcd = require "core.etcd"
local gate = require "core.gate"
local liveness = require "facts.liveness"
local plan = require "sdk.plan"
local step_list = require "util.step_list"
local tables = require "util.tables"

local members = {}

---@class MemberStatus
---@field member Member
---@field probe Probe  empty if the member was not probed
---@field role "leader"|"follower"|"learner"|"unknown"
---@field health "healthy"|"unhealthy"|"unreachable"|"unstarted"|"unknown"
---@field version? string
---@field db_size? integer  bytes
---@field raft_lag? integer  entries behind the leader or, without one, the most advanced member
---@field alarms string[]
---@field divergence? "outvoted"|"disputed"

---The advice for a lost node. Its member is then removed through the safety gate.
members.REPLACE = "If a node is lost for good, replace it: terminate its instance, or mark it as dead in a static "
	.. "list, and start a new node"

---Returns whether a member is unreachable and the provider shows its instance as gone. A report reads the instance list
---only once, so it takes the list as settled.
---@param f Facts
---@param member Member
---@return boolean
function members.is_gone(f, member)
	if not f.cluster or not f.inventory or not clusters.silent(member, f.probes) then return false end
	return gate.liveness(clusters.once_settled(f), member).gone
end

-- Returns the instances on which a member that is merely unlisted may run, as a voter sees them. With hidden data, this
-- node cannot show a voter that it is empty.
local function unmatched_instances(f, member)
	local ids = {}
	if liveness.own_instances(member, f.inventory)[1] then return ids end
	for i, instance in ipairs(liveness.strangers(f, member)) do ids[i] = instance.id end
	local own = clusters.myself(f.inventory)
	if f.data_dir.state == "hidden" and own and not own.member then table.insert(ids, own.id) end
	return ids
end

local function advise_unmatched(f, member, ids)
	local silent = tables.filter(ids, function(id) return not advice.answers_without_etcd(f.probes[id]) end)
	local step = silent[1] and ("start the service on %s if it is stopped"):format(advice.names(silent))
		or "run `etcd-bootstrap diagnose` on " .. ids[1]
	local text = ("the provider no longer lists %s, which is removed only once it is known not to run on %s: %s")
		:format(plan.who(member), advice.names(ids), step)
	if f.data_dir.state ~= "hidden" then return text end
	return { text, ("If etcd-bootstrap is already waiting there, run `etcd-bootstrap evict --member %s --override "
		.. "not-proven-dead` on a healthy voter"):format(plan.hex(member.id)) }
end

---Returns the advice for members that are gone.
---@param f Facts
---@param gone Member[]
---@return Advice
function members.advise_eviction(f, gone)
	local names = {}
	for i, member in ipairs(gone) do
		local ids = unmatched_instances(f, member)
		if ids[1] then return advise_unmatched(f, member, ids) end
		names[i] = plan.who(member)
	end
	return {
		("the provider shows that %s %s gone. Unless a supervisor or a new node evicts %s, run `etcd-bootstrap evict` on a "
			.. "healthy voter"):format(table.concat(names, ", "), gone[2] and "are" or "is", gone[2] and "them" or "it"),
		("To bypass the policy and its grace period, add `--member %s`"):format(gone[2] and "ID" or plan.hex(gone[1].id)),
	}
end

-- Indexes the probes by member ID or, if the response had none, by peer URL. Another etcd at a member's address says
-- nothing about that member.
local function index_probes(f, cluster)
	local index = {}
	local data_set = (f.probes[(cluster.witnesses or {})[1]] or {}).data_set
	for _, probe in pairs(f.probes) do
		local key = probe.member_id or probe.peer_url
		local ours = not probe.cluster_id or probe.cluster_id == cluster.id and probe.data_set == data_set
		if key and ours then index[key] = probe end
	end
	return index
end

local function probe_of(index, member)
	local probe = index[member.id]
	for _, url in ipairs(member.peer_urls) do probe = probe or index[url] end
	return probe or {}
end

local function alarms_of(cluster, member)
	local names = {}
	for _, alarm in ipairs(cluster.alarms) do
		if alarm.member_id == member.id then names[#names + 1] = alarm.alarm end
	end
	return names
end

-- The member list names the learners, and any member with quorum the leader. Only a follower can show that it follows.
local function role_of(cluster, member, probe)
	if member.learner then return "learner" end
	if member.id == cluster.leader then return "leader" end
	return cluster.leader and probe.verdict == "quorum" and "follower" or "unknown"
end

local function health_of(member, probe, alarms)
	local verdict = probe.verdict
	if probe.outvoted or probe.disputed then return probe.outvoted and "unhealthy" or "unknown" end
	if verdict == "quorum" or verdict == "learner" and probe.leader then return alarms[1] and "unhealthy" or "healthy" end
	if not member.started then return "unstarted" end
	if verdict == "no-quorum" or verdict == "founding" or verdict == "learner" then return "unhealthy" end
	if verdict == "refused" or verdict == "waiting" then return "unreachable" end
	return (probe.code == "timeout" or probe.code == "unreachable" or probe.code == "dns") and "unreachable" or "unknown"
end

-- The probe of a member without quorum has only the commit index.
local function raft_position(probe)
	return probe.applied or probe.raft_index
end

---Returns the status of each of the cluster's members, in the cluster's order.
---@param f Facts
---@param cluster Cluster
---@return MemberStatus[]
function members.of(f, cluster)
	local index, newest, list = index_probes(f, cluster), 0, {}
	for _, member in ipairs(cluster.members) do newest = math.max(newest, raft_position(probe_of(index, member)) or 0) end
	newest = raft_position(index[cluster.leader] or {}) or newest -- a follower probed later can appear to be ahead
	for i, member in ipairs(cluster.members) do
		local probe, alarms = probe_of(index, member), alarms_of(cluster, member)
		local position = raft_position(probe)
		list[i] = {
			member = member, role = role_of(cluster, member, probe),
			health = health_of(member, probe, alarms), version = probe.version, db_size = probe.db_size,
			raft_lag = position and math.max(0, newest - position), alarms = alarms, probe = probe,
			divergence = probe.outvoted and "outvoted" or probe.disputed and "disputed" or nil,
		}
	end
	return list
end

local function advise_learner(f, status)
	local name = status.member.instance or plan.who(status.member)
	local step = advice.state_of_probe(status.probe) == "unresolved" and advice.resolve(f, { name })
		or "if that lasts, run `etcd-bootstrap diagnose` on " .. name
	return step_list.of(step, members.REPLACE)
end

---Describes a learner that cannot be promoted because it is not healthy, and what to do about it.
---@param f Facts
---@return string? problem, Advice? advice, Member? learner
function members.stuck_learner(f)
	for i, member in ipairs(f.cluster and f.cluster.members or {}) do
		local status = member.learner and members.of(f, f.cluster)[i]
		if status and status.health ~= "healthy" then
			return ("learner %s at %s is %s, so it cannot be promoted"):format(etcd.hex(member.id),
				table.concat(member.peer_urls, ","), status.health),
				members.is_gone(f, member) and members.advise_eviction(f, { member }) or advise_learner(f, status), member
		end
	end
end

local UNITS = { "B", "kB", "MB", "GB", "TB" }

---Formats a size in decimal units, as etcdctl does: "20 kB", "2.1 GB".
---@param bytes number
---@return string
function members.size(bytes)
	local unit = 1
	while bytes >= 999.5 and unit < #UNITS do bytes, unit = bytes / 1000, unit + 1 end
	return (unit > 1 and bytes < 9.95 and "%.1f %s" or "%.0f %s"):format(bytes, UNITS[unit])
end

return members
