-- replacement.lua - whether the next machine may be replaced, which whoever replaces them one after the other has to
-- ask: every member that is wanted is a healthy voter, nobody is on the way in or out, and a majority remains when one
-- goes. Pure: facts -> plan.
-- SPDX-License-Identifier: MIT
local empty = require "policies.rules.empty"
local facts = require "sdk.facts.clusters"
local finish = require "cluster.finish"
local minor = require "etcd.version".minor
local plan = require "sdk.plan"

local replacing = {}

-- What is wrong with a member, as the end of a sentence.  Its machine may be held back in its launch until the answer
-- to this question is yes, so one that is booting is fine.
local function of_member(f, member)
	if member.learner then return "is a learner, which has no vote yet" end
	if not facts.answered(member, f.probes, "quorum") then return "does not answer as a healthy voter" end
	local machine = facts.instance(f.inventory, member.instance)
	if not machine then return "runs on no machine that the provider lists" end
	if not facts.counts_in(machine) then return ("runs on a machine that the provider calls %s"):format(machine.state) end
end

-- Whether all members have a newer etcd than the cluster works as.  It follows within seconds, but not while a member
-- is dead, and until then it takes no machine whose etcd is newer still.
local function trails(f, cluster)
	local works, oldest = minor(cluster.version), math.huge
	for _, probe in pairs(f.probes) do
		if probe.cluster_id == cluster.id then oldest = math.min(oldest, minor(probe.version) or 0) end
	end
	return works ~= nil and works < oldest
end

-- What is under way, or not as it should be.
local function unrest(f, cluster)
	if cluster.alarms[1] then return ("etcd has raised the alarm %s"):format(cluster.alarms[1].alarm) end
	if not f.inventory then return "who the machines are is unknown: " .. (f.inventory_why or "nobody was asked") end
	for _, member in ipairs(cluster.members) do
		local wrong = of_member(f, member)
		if wrong then return ("%s %s"):format(plan.who(member), wrong) end
	end
	for _, probe in pairs(f.probes) do
		if probe.cluster_id == cluster.id and probe.downgrading then
			return "the cluster is on its way to an older version of etcd, and takes no new member before all have it"
		end
	end
	if trails(f, cluster) then
		return ("the cluster works as version %s as yet, though all members have a newer one"):format(cluster.version)
	end
end

-- Why the next machine must not be replaced -> message, whether waiting changes nothing; nil: it may be.
---@param f Facts
---@return string?, boolean?
function replacing.refusal(f)
	local cluster = f.cluster
	if not cluster then return "no cluster with quorum answers" end
	local why, count = unrest(f, cluster), #cluster.members
	if why then return why end
	if not f.desired then
		return "how many members are wanted is unknown: the provider does not say, so set size in the policy", true
	end
	if count ~= f.desired then
		return ("the cluster has %s, and %d are wanted%s"):format(plan.count(count, "member"), f.desired,
			count > f.desired and "; etcd-bootstrap leave takes a machine's member out" or "")
	end
	if count - 1 < facts.majority(count) then
		return ("a cluster of %d has no majority without one of them; let it have three members first"):format(count), true
	end
end

---@param f Facts
---@return Plan  `start` says that this machine's etcd is a healthy voter, and that the next machine may be replaced
function replacing.decide(f)
	local own = empty.row_7_rivals(f) or finish.decide(f)
	if own.action ~= "start" then return own end
	local why, lasting = replacing.refusal(f)
	if why then return plan.of(lasting and "fail" or "wait", "the next machine must not be replaced: " .. why) end
	return plan.of("start", ("the next machine may be replaced: the cluster has %d healthy voters, as many as are wanted")
		:format(f.desired))
end

return replacing
