-- Rules for a node without data that joins an existing cluster.  Each returns a plan, or nil if it does not apply.
-- A join takes up to three passes: remove this node's old member entry, add a new one, start etcd.
-- SPDX-License-Identifier: MIT
local facts = require "sdk.facts"
local plan = require "sdk.plan"

local join = {}

local START_ORDER_TIMEOUT = 15 -- seconds after this node was added; the other node may never start
local GIVE_UP = "terminate its instance, or mark it as dead in a static list"
local SHOW_DATA = "set the policy key etcd.data_dir to that directory for one start"
local STALE_DATA = "If etcd exits or does not join, its data directory may hold a removed member's data, as after a "
	.. "volume has moved. In that case, stop etcd, and move `member` out of that directory, or " .. SHOW_DATA

local function advise_eviction(member)
	return ("to remove %s, whose instance is gone, run `etcd-bootstrap evict --member %s` on a healthy voter"):format(
		plan.who(member), plan.hex(member.id))
end

local function advise_override(f, member)
	return ("run `etcd-bootstrap evict --member %s --override not-proven-dead%s` on a healthy voter"):format(
		plan.hex(member.id), f.inventory and not f.inventory.complete and " --override incomplete-list" or "")
end

---Keeps an instance that is shutting down out of the cluster.
---@param f Facts
---@return Plan?
function join.leaving(f)
	local instance = f.inventory and facts.instance(f, f.inventory.self)
	if not instance or instance.state ~= "leaving" then return nil end
	local reason = instance.why and ("not joining the cluster: this instance %s"):format(instance.why)
		or "not joining the cluster: the provider is taking this instance out of service"
	return plan.wait(reason, { advice = { "no action needed if this instance is meant to go out of service; otherwise "
		.. "correct its state, group or tags at the provider" } })
end

---Waits if a member that was added at the same time has a lower ID.  A new etcd 3.4 opens its peer port, and serves it
---only after every other member has responded or refused, so two that start together wait for each other forever.
---@param f Facts
---@param members Member[]
---@param own Member
---@return Plan?
local function wait_for_start_order(f, members, own)
	local claimed = f.data_dir.claim.kind == "join" and f.data_dir.claimed
	if not claimed or math.abs(f.now - claimed) >= START_ORDER_TIMEOUT then return nil end
	for _, other in ipairs(members) do
		if other.id < own.id and not other.started and not facts.responds(f, other) then
			return plan.wait(("waiting up to %d s for member %s to start before this node, because both were added at the same "
				.. "time"):format(START_ORDER_TIMEOUT, plan.hex(other.id)))
		end
	end
end

---Starts the member that this node was added as.  The claim proves that it has never run.
---@param f Facts
---@return Plan?
function join.added(f)
	local claim, cluster = f.data_dir.claim, f.cluster
	if not claim or claim.backup or not cluster or cluster.id ~= claim.cluster_id then return nil end
	local member = facts.find(cluster.members, claim.member_id)
	if not member or member.started or not facts.at_own_address(f, member) then return nil end
	-- In both cases a removal may be in flight, so the node is added again instead.
	if facts.removal_requested(f, member) then return nil end
	if member.learner and f.now - (f.data_dir.claimed or f.now) >= facts.limits.promised then return nil end
	return wait_for_start_order(f, cluster.members, member)
		or plan.of("start", ("joining cluster %s as member %s"):format(plan.hex(cluster.id), plan.hex(member.id)))
end

---Starts a newly added voter although its cluster has lost quorum.
---@param f Facts
---@return Plan?
function join.missing_vote(f)
	local claim = f.data_dir.claim
	if not claim or claim.kind ~= "join" or f.cluster then return nil end
	for _, probe in pairs(f.probes) do
		local member = probe.verdict == "no-quorum" and probe.cluster_id == claim.cluster_id
			and facts.find(probe.members or {}, claim.member_id)
		if member and not member.learner and not member.started then
			return wait_for_start_order(f, probe.members, member)
				or plan.of("start", ("cluster %s has no quorum and may need this node, a voter that has not started yet; "
					.. "starting etcd"):format(plan.hex(claim.cluster_id)))
		end
	end
end

-- Returns whether an earlier run configured etcd for this unstarted member. The hidden data may be that member's by
-- now, so it must not be replaced, unless a removal may be in flight.
local function configured_earlier(f, member)
	return f.journal.member == member.id and not facts.removal_requested(f, member)
end

local function start_unverified(f, member, cluster_id)
	-- A peer without quorum may be too far behind to know that the member has started.
	local advice = f.cluster and not member.started and f.journal.member and STALE_DATA or nil
	local lost = plan.hidden_data_advice(f, member)
	if member.started and member.name ~= f.me.name then
		advice = ("That member is named %s, so etcd starts only if it has that member's data. %s"):format(
			member.name, lost or "Without that data, this node can join only once the cluster has quorum")
	end
	local remark = advice or lost
	return plan.of("start", ("this node is member %s of cluster %s; starting etcd although its data cannot be verified, "
		.. "because the policy sets etcd.data_dir = false%s"):format(plan.hex(member.id), plan.hex(cluster_id),
		remark and ". " .. remark or ""), { warn = member.started or advice ~= nil, advice = { advice } })
end

-- Adds to a plan why this node does not start as its predecessor's member.
local function instead_of_start(step, member, instance)
	step.reason = ("not starting as member %s, which belongs to instance %s: %s. If that member's data volume has moved "
		.. "to this node, %s"):format(plan.who(member), instance, step.reason, SHOW_DATA)
	if step.advice then step.reason = ("%s. Otherwise, %s"):format(step.reason, step.advice) end
	step.warn = true
	return step
end

---With etcd.data_dir = false, starts a member of a cluster that has lost quorum.
---@param f Facts
---@return Plan?
function join.hidden_vote(f)
	if f.data_dir.state ~= "hidden" or f.cluster or facts.split_brain(f) then return nil end
	for _, probe in pairs(f.probes) do
		local down = probe.verdict == "no-quorum" or probe.verdict == "founding"
		local members = down and probe.members or {}
		local own, may_bootstrap = nil, f.found == "refused" and not (f.marker and f.marker.confirmed)
		for _, member in ipairs(members) do
			if facts.is_own(f, member) and (member.started or configured_earlier(f, member)) then own = own or member end
			may_bootstrap = may_bootstrap and not member.started
		end
		if own and not may_bootstrap then return start_unverified(f, own, probe.cluster_id) end
	end
end

-- Returns why an entry at this node's address may belong to another live instance, and which instances to wait for.
local function other_owner(f, member)
	if member.name == "" or member.name == f.me.name then return nil end
	if not f.inventory then return "discovery failed" end
	for _, instance in ipairs(f.inventory.instances) do
		if instance.etcd_name == member.name and instance.state ~= "dead" then
			return ("its instance %s still exists"):format(instance.id)
		end
	end
	if facts.dead(f, member) == "terminated" then return nil end
	if not facts.exhaustive(f, member.name) then
		return "its instance is not confirmed as gone"
	end
	local unmatched = facts.unmatched(f, member)
	if not unmatched[1] then return nil end
	local waiting_for = plan.waiting_for(f, unmatched)
	return ("it may be running under another name on %s"):format(plan.names(waiting_for)), waiting_for
end

-- Returns the next step towards the removal of a predecessor's member, which is another node's and so an eviction.
local function evict_predecessor(f, settings, member)
	local why = member.name == f.me.name and "this node has the same name" or other_owner(f, member)
	local dead = facts.dead(f, member)
	if not why and not dead and settings.evict then -- this node's address keeps the member from counting as absent
		return plan.of("remove", "that instance no longer exists, so the member is removed", { member = member.id })
	end
	local step = dead and require "policies.rules.eviction".evict(f, settings)
	if step then return step end
	local remedy = why and member.name ~= f.me.name and GIVE_UP or advise_override(f, member)
	return plan.wait("the member is not removed, because " .. (why or "the policy does not evict it"),
		{ advice = { dead and advise_eviction(member) or "if that member and its data are gone for good, " .. remedy } })
end

---Removes this node's old member entry.  A member that lost its data must not vote under the same ID again.
---@param f Facts
---@param settings table?  the options of steady { ... }
---@return Plan?
function join.replace_self(f, settings)
	local cluster, member = f.cluster, facts.own_member(f)
	local predecessor, instance = facts.predecessor(f, cluster and cluster.members or {})
	if predecessor then
		return instead_of_start(evict_predecessor(f, settings or {}, predecessor), predecessor, instance)
	end
	if not cluster or not member then return nil end
	local who = plan.who(member)
	if member.name == f.me.name and facts.responds(f, member) then
		local advice = "set the policy key etcd.name so that each node has a unique name"
		return plan.wait(("cannot join: member %s is running on another node%s under this node's name; %s"):format(who,
			member.peer_urls[1] and (", at %s,"):format(member.peer_urls[1]) or "", advice), { advice = { advice } })
	end
	if f.data_dir.state == "hidden" then
		local add = facts.last_attempt(f, "add", member.id)
		local just_added = add and add.ok and not facts.removal_requested(f, member)
		if member.started or just_added or configured_earlier(f, member) then
			return start_unverified(f, member, cluster.id)
		end
	end
	if not cluster.strong then
		return plan.wait(("cannot replace this node's old member entry, %s, until a majority of the voters of cluster %s "
			.. "respond; etcd-bootstrap status shows which are unreachable"):format(who, plan.hex(cluster.id)),
			{ advice = { ("bring back the unreachable voters of cluster %s: start etcd on their nodes, or repair the "
				.. "network"):format(plan.hex(cluster.id)) } })
	end
	local why, waiting_for = other_owner(f, member)
	if why then
		local hint = ("%s is gone for good, %s"):format(member.name, GIVE_UP)
		return plan.wait(("cannot join: member %s already has this node's address. That member is not removed because %s. "
			.. "If %s"):format(who, why, hint), { waiting_for = waiting_for, advice = { "if " .. hint } })
	end
	local advice = f.data_dir.state == "hidden" and STALE_DATA or nil
	return plan.of("remove", ("this node has no data for %s; removing that member entry to rejoin%s"):format(who,
		advice and ". " .. advice or ""), { member = member.id, own = true, advice = { advice } })
end

local function is_dead(f, member)
	return not facts.responds(f, member) and facts.dead(f, member) ~= nil
end

-- Returns the voters that did not report quorum, and advice if there are any.
local function unhealthy_voters(f)
	local list, advice = {}, nil
	for _, member in ipairs(facts.voters(f.cluster)) do
		if not facts.responds(f, member, "quorum") then
			local eviction = is_dead(f, member) and advise_eviction(member)
			table.insert(list, { instance = member.instance or plan.who(member),
				why = plan.describe(facts.probe(f, member)) .. (eviction and "; " .. eviction or "") })
			advice = advice or eviction
		end
	end
	return list, list[1] and { advice or ("repair or terminate %s; an unhealthy member is not replaced "
		.. "while its instance exists"):format(plan.names(list)) }
end

-- Returns a member that is still joining, and advice.
local function pending_member(f)
	for _, member in ipairs(f.cluster.members) do
		if (member.learner or not member.started) and is_dead(f, member) then
			return member, { advise_eviction(member) }
		elseif member.learner and member.started then
			return member, { ("run etcd-bootstrap finish on the node of %s to promote that learner"):format(plan.who(member)) }
		elseif not member.started then
			return member, { ("check why %s does not start"):format(plan.who(member)),
				"If its node is lost for good, " .. GIVE_UP }
		end
	end
end

-- With keep.resize, returns why this node may become the one extra member of a full cluster.
local function successor(f, voters)
	if not f.resize or voters ~= f.desired or not facts.supports_learners(f.cluster) then return nil end
	return require "policies.rules.resize".successor(f)
end

-- Returns a `wait` plan unless the cluster can take this node now.
local function wait_to_add(f, id, voters, extra)
	local own = f.inventory and facts.instance(f, f.inventory.self)
	if not f.me.peer_urls[1] and own and own.state == "booting" and f.inventory.why then
		return plan.wait(("cannot join cluster %s: this node's address is unknown: %s"):format(id, f.inventory.why),
			{ advice = { "if this persists, fix what keeps the provider from reporting this instance's address" } })
	elseif not f.me.peer_urls[1] then
		local advice = "set the policy key etcd.address to an address type that the provider reports for this instance"
		local cause = f.inventory and advice or "discovery failed: " .. (f.inventory_why or "the provider gave no reason")
		return plan.wait(("cannot join cluster %s: this node's address is unknown; %s"):format(id, cause),
			{ advice = f.inventory and { advice }, cause = not f.inventory and "discovery-failed" or nil })
	elseif not f.desired and not f.inventory then
		return plan.wait(("the desired cluster size is unknown because discovery failed: %s"):format(
			f.inventory_why or "the provider gave no reason"), { cause = "discovery-failed" })
	elseif not f.desired then
		return plan.wait(("cannot join cluster %s: the desired cluster size is unknown; set the policy key size"):format(id),
			{ advice = { "set the policy key size, or the desired capacity at the provider" } })
	end
	local unhealthy, repair = unhealthy_voters(f)
	local pending, finish = pending_member(f)
	if voters >= f.desired and not extra then
		return plan.wait(("cluster %s already has %s, and the desired size is %d; this node joins once a member is removed "
			.. "or the desired size is raised"):format(id, plan.count(voters, "voter"), f.desired), { waiting_for = unhealthy,
				advice = repair or finish or { "to let this node join, raise the desired size, or run `etcd-bootstrap leave` on "
					.. "another node" } })
	elseif pending then
		local reason = pending.started
			and "%s was added to cluster %s and has not been promoted yet; members join one at a time, so this node waits"
			or "%s was added to cluster %s and has not started yet; members join one at a time, so this node waits"
		return plan.wait(reason:format(plan.who(pending), id), { advice = finish })
	elseif unhealthy[1] then
		return plan.wait(("every voter of cluster %s must be healthy before this node is added"):format(id),
			{ waiting_for = unhealthy, advice = repair })
	end
	local stale = facts.stale_urls(f)
	if stale[voters] then -- a new etcd exits unless it reaches a member at its registered URL
		return plan.wait(("cannot join cluster %s: %s"):format(id, stale[1].detail),
			{ advice = plan.steps(stale[1]), cause = "peer-url-stale" })
	end
end

---Adds this node: as a learner if `finish` or `supervise` will promote it, or if a new voter would break quorum.
---@param f Facts
---@return Plan?
function join.add(f)
	if not f.cluster then return nil end
	local id, voters = plan.hex(f.cluster.id), #facts.voters(f.cluster)
	local extra = successor(f, voters)
	local wait = wait_to_add(f, id, voters, extra)
	if wait then return wait end
	if extra then
		return plan.of("add", ("joining cluster %s as an extra member because %s"):format(id, extra), { learner = true })
	end
	local reason = ("cluster %s has %d of %d voters%s"):format(id, voters, f.desired,
		voters > 1 and ", all healthy" or "")
	local needs_learner, has_learners = voters < facts.majority(voters + 1), facts.supports_learners(f.cluster)
	if needs_learner and not has_learners then
		local advice = "upgrade the cluster to etcd 3.4 or later"
		return plan.wait(("cannot join cluster %s: it does not support learners, and adding a second voter directly would "
			.. "break quorum; %s"):format(id, advice), { advice = { advice } })
	elseif needs_learner and not f.promoter then
		reason = ("%s; joining as a learner to preserve quorum. After etcd starts, run `etcd-bootstrap finish` to promote "
			.. "it"):format(reason)
	else
		reason = reason .. "; adding this node"
	end
	return plan.of("add", reason, { learner = has_learners and (f.promoter or needs_learner) })
end

return join
