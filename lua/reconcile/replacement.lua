-- replacement.lua - whether the next machine may be replaced, which whoever replaces them one after the other has to
-- ask: every member that is wanted is a healthy voter, nobody is on the way in or out, and a majority remains when one
-- goes. Pure: facts -> plan.
-- SPDX-License-Identifier: MIT
local divergence = require "report.divergence"
local facts = require "facts.clusters"
local finish = require "reconcile.finish"
local health = require "report.health"
local members = require "report.members"
local minor = require "etcd.version".minor
local plan = require "sdk.plan"
local precondition = require "facts.precondition"
local step_list = require "util.step_list"

local replacing = {}

-- What is wrong with a member.  Its machine may be held back in its launch until the answer
-- to this question is yes, so one that is booting is fine.
local function of_member(f, member)
	local who = plan.who(member)
	if member.learner then return ("member %s is still a learner and must be promoted to a voter first"):format(who) end
	local machine = facts.instance(f.inventory, member.instance)
	if not machine then
		return ("member %s matches no instance listed by the provider; run etcd-bootstrap status to compare the members with "
			.. "the instances"):format(who)
	end
	if not facts.counts_in(machine) then
		return ("member %s runs on an instance that the provider reports as %s; wait until the member has been replaced or "
			.. "its instance runs again")
			:format(who, ({ leaving = "terminating", dead = "terminated" })[machine.state] or machine.state)
	end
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
	if cluster.alarms[1] then
		return ("etcd alarm %s is active; run etcd-bootstrap diagnose to see how to clear it"):format(
			cluster.alarms[1].alarm)
	end
	local diverged = divergence.lines(f)[1]
	if diverged then return diverged end
	if not f.inventory then return "discovery failed: " .. (f.inventory_why or "the provider gave no instance list") end
	for _, member in ipairs(cluster.members) do
		if members.is_gone(f, member) then
			return ("member %s is unhealthy: %s"):format(plan.who(member),
				step_list.text(members.advise_eviction(f, { member })))
		end
	end
	local obstacle = precondition.obstacle(f, "a replacement", cluster.leader) -- the next node may be the leader's
	if obstacle then return obstacle end
	for _, member in ipairs(cluster.members) do
		local wrong = of_member(f, member)
		if wrong then return wrong end
	end
	for _, probe in pairs(f.probes) do
		if probe.cluster_id == cluster.id and probe.downgrading then
			return "a cluster downgrade is in progress, and no member can join until it completes"
		end
	end
	if trails(f, cluster) then
		return ("the cluster version is still %s, although all members run a newer one; etcd normally raises it "
			.. "within seconds"):format(cluster.version)
	end
end

-- Why the next machine must not be replaced -> message, whether waiting changes nothing; nil: it may be.
local function refusal(f, resize)
	local cluster = f.cluster
	if not cluster then return plan.no_cluster(f) end
	local why, count = unrest(f, cluster), #cluster.members
	if why then return why end
	if not f.desired then
		return "the provider reports no desired cluster size; set the policy key `size`", true
	end
	if resize and (count == f.desired or count == f.desired + 1) then return nil end
	if f.resize and count == f.desired + 1 then
		return ("the cluster has %s, but the desired size is %d; wait for `etcd-bootstrap supervise` to remove the extra "
			.. "member"):format(plan.count(count, "member"), f.desired)
	end
	if count ~= f.desired then
		return ("the cluster has %s, but the desired size is %d%s"):format(plan.count(count, "member"), f.desired,
			count > f.desired and "; run etcd-bootstrap leave on the extra nodes"
				or "; the missing nodes must join first")
	end
	if count - 1 < facts.majority(count) then
		return ("a %d-member cluster loses quorum when one member stops; grow it to three members first"):format(count), true
	end
end

-- Returns why a launch hook must still hold new instances, or nil.  With keep.resize one extra voter is expected: the
-- provider terminates the old instance only after its successor is released.
---@param f Facts
---@return string?, boolean?
function replacing.refusal(f)
	return refusal(f, f.resize)
end

---@param f Facts
---@return Plan  `start` says that this machine's etcd is a healthy voter, and that the next machine may be replaced
function replacing.decide(f)
	local own = plan.split_brain(f) or health.blocked_clients(f) or finish.decide(f, { established = f.data_dir.used })
	if own.action ~= "start" then return own end
	local why, lasting = refusal(f)
	if why then return plan.of(lasting and "fail" or "wait", "not safe to replace the next node: " .. why) end
	return plan.of("start", ("ready to replace the next node: all %d voters are healthy")
		:format(f.desired))
end

return replacing
