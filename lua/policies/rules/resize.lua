-- The rules of keep.resize: when a successor joins a full cluster, and when a member on a leaving instance retires.
--
-- To change them, run `etcd-bootstrap export policies.rules.resize` beside your policy file.  The safety gate still
-- allows only one extra member, and retires only a leaving instance's member that the desired size does not need.
-- SPDX-License-Identifier: MIT
local facts = require "sdk.facts"
local plan = require "sdk.plan"

local resize = {}

local function state(f, instance_id)
	local instance = facts.instance(f, instance_id)
	return instance and instance.state
end

---Returns why this empty node may join a cluster that already has its desired size, or nil.
---@param f Facts
---@return string?
function resize.successor(f)
	for _, member in ipairs(facts.voters(f.cluster)) do
		if state(f, member.instance) == "leaving" then
			return ("the provider is taking the instance of member %s out of service"):format(plan.who(member))
		end
	end
	-- An AWS instance refresh keeps the old instance in service until the launch hook releases the new one, and that
	-- hook waits for this node to vote.
	if state(f, f.me.id) == "booting" then return "the provider is launching this instance as a replacement" end
end

-- Returns the number of other healthy voters, and the other members that are not.
local function others(f, own)
	local healthy, waiting_for = 0, {}
	for _, member in ipairs(f.cluster.members) do
		if member ~= own and not member.learner and facts.responds(f, member, "quorum") then
			healthy = healthy + 1
		elseif member ~= own then
			local why = plan.describe(facts.probe(f, member))
			table.insert(waiting_for, { instance = member.instance or plan.who(member), why = why })
		end
	end
	return healthy, waiting_for
end

---Removes this node's running member if its instance is leaving and the cluster has its desired size without it.
---@param f Facts
---@return Plan?
function resize.retire(f)
	local own = f.cluster and f.me.running and facts.find(f.cluster.members, f.me.running.member_id)
	if not own or state(f, f.me.id) ~= "leaving" then return nil end
	if not f.desired then
		return plan.wait("the provider is taking this instance out of service, but its member is not removed because the "
			.. "desired cluster size is unknown; set the policy key size")
	end
	local needed = f.desired > 0 and f.desired or 1
	local healthy, waiting_for = others(f, own)
	if healthy < needed then
		return plan.wait(("the provider is taking this instance out of service, but removing its member would leave %s, and "
			.. "the cluster needs %d; waiting for a replacement node%s")
			:format(plan.count(healthy, "healthy voter"), needed, needed > 1 and " or a lower desired size" or ""),
			{ waiting_for = waiting_for })
	elseif not facts.settled(f) then
		return plan.wait(("the provider is taking this instance out of service; its member is removed once the provider's "
			.. "instance list has stayed unchanged for %g s"):format(f.inventory.lag))
	end
	return plan.of("retire", ("the provider is taking this instance out of service; removing local member %s leaves %s, "
		.. "and the desired size is %d"):format(
		plan.who(own), plan.count(healthy, "healthy voter"), f.desired), { member = own.id })
end

return resize
