-- sdk.facts: queries on the facts that a policy receives.  None of them does I/O or changes its arguments.
-- SPDX-License-Identifier: MIT
local clusters = require "facts.clusters"
local etcd_version = require "etcd.version"
local gate = require "core.gate"
local journal = require "facts.journal"
local lazy = require "util.lazy"
local liveness = require "facts.liveness"
local members = lazy "etcd.members"
local precondition = require "facts.precondition"
local rollcall = require "facts.rollcall"
local stale_urls = require "facts.stale_urls"

---@class sdk.facts
local facts = {}

---The safety gate's fixed time limits, in seconds.
---@type {fresh: integer, refusing: integer, unstarted: integer, promised: integer}
facts.limits = gate.seconds()

---Returns the major, minor and patch numbers of an etcd version; nil for each that is missing.
---@type fun(version: string?): integer?, integer?, integer?
facts.version = etcd_version.parse

---Returns the smallest majority of n voters.
---@type fun(n: integer): integer
facts.majority = clusters.majority

---Returns the members of a cluster that are not learners.
---@type fun(cluster: Cluster): Member[]
facts.voters = clusters.voters

---Returns the member with this ID from a list.
---@type fun(members: Member[], id: Id): Member?
facts.find = clusters.find

---Returns whether any member list that the cluster returned contains this ID.
---@type fun(cluster: Cluster, id: Id): boolean
facts.listed = clusters.listed

---Returns whether two clusters have quorum.
---@type fun(f: Facts): boolean
facts.split_brain = clusters.two_with_quorum

---Returns why a member must stay in service for `what`, such as "a restart", and true if waiting does not help.
---@type fun(f: Facts, what: string, id: Id?): string?, boolean?
facts.disruption_obstacle = precondition.obstacle

---Returns whether an etcd responded to a probe, healthy or not.
---@type fun(probe: Probe): boolean
facts.is_etcd = clusters.is_etcd

---Returns whether a cluster's version supports learners.
---@param cluster Cluster
---@return boolean
function facts.supports_learners(cluster)
	return members.can_learn(cluster)
end

---Returns the instance with this ID, such as `f.me.id` or `member.instance`.
---@param f Facts
---@param id string?
---@return Instance?
function facts.instance(f, id)
	return clusters.instance(f.inventory, id)
end

---Returns whether the inventory is known and has not changed for the provider's `lag`.
---@param f Facts
---@return boolean
function facts.settled(f)
	return f.inventory ~= nil and clusters.settled(f.inventory)
end

---Returns whether an etcd responded as this member, with this verdict if one is given.
---@param f Facts
---@param member Member
---@param verdict string?
---@return boolean
function facts.responds(f, member, verdict)
	if verdict then return clusters.answered(member, f.probes, verdict) ~= nil end
	return not clusters.silent(member, f.probes)
end

---Returns the probe of a member or of its address.
---@param f Facts
---@param member Member
---@return Probe?
function facts.probe(f, member)
	local resolved = f.inventory and f.inventory.resolved
	for _, probe in pairs(f.probes) do
		if probe.member_id == member.id or clusters.at_address(probe, member, resolved) then return probe end
	end
end

---Returns how a member's instance is known to be dead, and the Unix time since when, if the journal has it.
---For a member that still responds, that time is now.
---@param f Facts
---@param member Member
---@return "terminated"|"absent"|nil how  reported by the provider, or missing from an exhaustive inventory
---@return number? since
function facts.dead(f, member)
	local how = liveness.dead(member, f.inventory, f.cluster)
	if not how then return nil end
	local entry = f.journal.dead_since[member.id]
	return how == "word" and "terminated" or "absent", entry and entry.at or facts.responds(f, member) and f.now or nil
end

---Returns whether the inventory would prove an instance of this name gone by not listing it.
---@param f Facts
---@param name string
---@return boolean
function facts.exhaustive(f, name)
	return f.inventory ~= nil and liveness.absence_counts(name, f.inventory, f.cluster) == true
end

---Returns the instances that match no other member, and so could be this member under another name.
---@param f Facts
---@param member Member
---@return Instance[]
function facts.unmatched(f, member)
	return f.inventory and f.cluster and liveness.strangers(f, member) or {}
end

---Returns whether a member has this node's name or one of its peer URLs, and is not its predecessor.
---@param f Facts
---@param member Member|Founder
---@return boolean
function facts.is_own(f, member)
	return clusters.is_mine(member, f.me) and not liveness.other_owner(f, member)
end

---With etcd.data_dir = false, returns a member that has this node's address or name, but that the provider knows as
---another instance's. A member whose data may have moved to this node is none.
---@param f Facts
---@param list Member[]
---@return Member?, string? instance
function facts.predecessor(f, list)
	for _, member in ipairs(list) do
		local owner = liveness.other_owner(f, member)
		if owner and (clusters.is_mine(member, f.me) or clusters.named_here(member, f)) then return member, owner end
	end
end

---Returns whether a member has all of this node's peer URLs.
---@param f Facts
---@param member Member
---@return boolean
function facts.at_own_address(f, member)
	return clusters.at_my_address(member, f.me)
end

---Returns this node's entry in `f.cluster`, matched by name, peer URL, claim or host name.
---@param f Facts
---@return Member?
function facts.own_member(f)
	if not f.cluster or facts.predecessor(f, f.cluster.members) then return nil end
	for _, member in ipairs(f.cluster.members) do
		-- A claim for a member that runs elsewhere was copied here with a disk image.
		local claim = not facts.responds(f, member) and f.data_dir.claim or nil
		if clusters.is_mine(member, f.me, claim) then return member end
	end
	for _, member in ipairs(f.inventory and f.cluster.members or {}) do
		if not facts.responds(f, member) and clusters.named_here(member, f) then return member end
	end
end

---Returns whether none of a member's peer URLs leads to this node.  False while the inventory is unknown.
---@param f Facts
---@param member Member
---@return boolean
function facts.address_changed(f, member)
	return f.inventory ~= nil and clusters.moved(member, f.me, f.inventory.resolved)
end

---Returns the members of the cluster with quorum that respond at another peer URL than their registered one.
---@type fun(f: Facts): StaleUrl[]
facts.stale_urls = stale_urls.of

---Returns this run's last attempt at an action on a member.
---@param f Facts
---@param action string
---@param id Id?
---@return Step?
function facts.last_attempt(f, action, id)
	for i = #f.history, 1, -1 do
		local step = f.history[i]
		if step.action == action and step.member == id then return step end
	end
end

---Returns whether this node ever requested the removal of a member of `f.cluster`.
---@param f Facts
---@param member Member
---@return boolean
function facts.removal_requested(f, member)
	return f.cluster ~= nil and journal.asked_remove(f.journal, f.cluster.id, member.id)
end

local STAGES <const> = { empty = rollcall.all_empty, ready = rollcall.all_ready, released = rollcall.may_change }

---Returns the nodes that have not reached a stage of the roll call.  Needs `f.founding`, and for "released" a claim.
---@param f Facts
---@param stage "empty"|"ready"|"released"  released: the node no longer relies on this node's outdated claim
---@return WaitingFor[]
function facts.roll_call(f, stage)
	local check = STAGES[stage]
		or error(('facts.roll_call: stage: expected "empty", "ready" or "released", got %q'):format(tostring(stage)), 2)
	return (select(2, check(f)))
end

---Returns whether a probed etcd is bootstrapping `f.founding`, and this node has never started in it.
---@type fun(f: Facts, probe: Probe): boolean
facts.same_bootstrap = clusters.has_begun

---Returns how many initial members of the bootstrap in the data directory are dead or empty, if so many that it can
---never reach quorum.
---@param f Facts
---@param options {assume_settled: boolean?}?
---@return integer?
function facts.abandoned(f, options)
	local view = options and options.assume_settled and f.inventory and clusters.once_settled(f) or f
	local lost, hopeless = liveness.lost(view, f.data_dir.founders or {}, f.data_dir.cluster_id)
	return hopeless and lost or nil
end

return facts
