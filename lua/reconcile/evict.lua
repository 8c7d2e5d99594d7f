-- What the `evict` command proposes. Pure: facts -> plan.
--
-- Invariant: the only change that it proposes is the removal of another node's member, and only while the local etcd is
-- a voter of the one cluster with quorum. Unless an operator names the member, a coordinator would propose the same.
-- SPDX-License-Identifier: MIT
local clusters = require "facts.clusters"
local conclude = require "facts.conclude"
local etcd = require "core.etcd"
local exit = require "reconcile.exit"
local finish = require "reconcile.finish"
local gate = require "core.gate"
local liveness = require "facts.liveness"
local plan = require "sdk.plan"
local policies = require "config.load"
local tables = require "util.tables"

local evict = {}

local MIN_ID_DIGITS = 12 -- etcd prints an ID without leading zeros

local function done(format, ...)
	return plan.of("standby", "nothing is left to evict: " .. format:format(...))
end

local function usage(format, ...)
	return plan.of("fail", format:format(...), { exit = exit.USAGE })
end

local function names(members)
	local list = {}
	for i, member in ipairs(members) do list[i] = plan.who(member) end
	return table.concat(list, ", ")
end

local function is_local(f, id)
	return id == f.data_dir.member_id or id == f.me.running.member_id
end

-- Returns a plan unless this node could be the coordinator.
local function unfit(f)
	if f.inventory_why and not f.me.peer_urls[1] then return plan.wait("discovery failed: " .. f.inventory_why) end
	local own = plan.split_brain(f) or finish.decide(f, { established = f.data_dir.used })
	if own.action == "fail" then return own end
	conclude.own_cluster(f)
	if own.action == "start" and f.cluster then return nil end
	local why = own.action == "promote" and "local etcd is a learner" or own.action == "wait" and own.reason
	return plan.wait("evictions need a healthy voter on this node: " .. (why or plan.no_cluster(f)))
end

-- A policy promotes learners before it evicts, so it is asked as if etcd had just rejected every promotion.
local function ask_policy(policy, f)
	local view = tables.copy(f)
	view.supervised, view.keeps, view.history = true, true, tables.copy(f.history)
	for _, member in ipairs(f.cluster.members) do
		view.history[#view.history + 1] = member.learner and { action = "promote", member = member.id, ok = false,
			message = "`evict` promotes no learner", turn = f.turn - 1, clock = f.clock } or nil
	end
	return policies.decide(policy, view)
end

-- Returns why the instance list cannot show yet whether these unreachable members are dead.
local function undecided(f, members)
	local inventory = f.inventory
	if not inventory then return "discovery failed: " .. (f.inventory_why or "the provider gave no reason") end
	if not tables.any(members, function(member) return not liveness.instances_of(member, inventory)[1] end) then return end
	if not inventory.complete then return "the provider's instance list is incomplete" end
	return not clusters.settled(inventory) and ("the instance list must stay unchanged for %g s"):format(inventory.lag)
end

-- A policy does not wait for the timeout of a learner that has not started, so it is asked as if that had passed.
local function await_learner(policy, f)
	if not next(f.journal.pending_since) then return nil end
	local later = tables.copy(f)
	later.journal = tables.copy(f.journal)
	later.journal.pending_since = {}
	for id in pairs(f.journal.pending_since) do later.journal.pending_since[id] = 0 end
	local wanted = ask_policy(policy, later)
	if not wanted or wanted.action ~= "remove" or not f.journal.pending_since[wanted.member] then return nil end
	return plan.wait(("%s; it has %d s to start. If its instance is gone, pass --member %s"):format(wanted.reason,
		gate.seconds().unstarted, plan.hex(wanted.member)))
end

local function by_policy(policy, f)
	local wanted, message = ask_policy(policy, f)
	if not wanted then return usage("%s", message) end
	if wanted.action == "remove" and not wanted.own and not is_local(f, wanted.member) then
		return policy.keep.house and wanted or plan.of("fail", wanted.reason .. ", but this node evicts no member, because "
			.. "its policy sets keep.house = false; run `etcd-bootstrap evict` on another node, or pass --member")
	end
	local down = tables.filter(f.cluster.members, function(member) return clusters.silent(member, f.probes) end)
	if not down[1] then return done("every member of cluster %s responds", plan.hex(f.cluster.id)) end
	if wanted.action == "wait" or wanted.action == "fail" then return wanted end
	local why = undecided(f, down)
	if why then return plan.wait(("cannot tell yet whether to evict %s: %s"):format(names(down), why)) end
	return await_learner(policy, f) or done("the policy keeps these unreachable members: %s. To remove one whose "
		.. "instance is gone, pass --member with its name or ID", names(down))
end

-- Returns whether a name or ID that the cluster does not list is unlikely to be a typing error.
local function is_former(f, text)
	return #text >= MIN_ID_DIGITS and text:find "^%x+$" or tables.find(f.journal.asked_remove, "name", text)
		or tables.find(f.inventory and f.inventory.instances, "etcd_name", text)
end

local function by_operator(f, target)
	local cluster, text = f.cluster, target.text
	local found = tables.filter(cluster.members, function(member)
		if target.id then return member.id == target.id end
		return member.name == text or member.id == text or member.id == etcd.decimal(text)
	end)
	if found[2] then return usage("--member %s is ambiguous; pass the ID of one of these: %s", text, names(found)) end
	local member = found[1]
	if not member and (target.id or is_former(f, text)) then
		return done("%s is not a member of cluster %s, whose members are %s", target.id and plan.hex(target.id) or text,
			plan.hex(cluster.id), names(cluster.members))
	elseif not member then
		return usage("cluster %s has no member with the name or ID %q; its members are %s", plan.hex(cluster.id), text,
			names(cluster.members))
	elseif is_local(f, member.id) then
		return plan.of("fail", ("%s is this node's own member; to remove it, run `etcd-bootstrap leave`")
			:format(plan.who(member)))
	end
	target.id = member.id -- a successor may take the name
	return plan.of("remove", ("an operator has asked to evict %s"):format(plan.who(member)), { member = member.id })
end

---Returns the decide function of one command. Its plan is `standby` once nothing is left to evict.
---@param policy Policy
---@param member string?  the name or ID of the member to remove, instead of those that the policy chooses
---@return fun(f: Facts): Plan
function evict.decider(policy, member)
	local target = member and { text = member }
	return function(f)
		return unfit(f) or target and by_operator(f, target) or by_policy(policy, f)
	end
end

return evict
