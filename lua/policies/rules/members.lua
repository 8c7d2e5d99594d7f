-- members.lua - rows 12 to 15 of the decision table: an empty machine and a cluster that works.  Pure.
-- SPDX-License-Identifier: MIT
local gate = require "core.gate"
local later = require "util.lazy"
local changes = later "etcd.members"
local alive = require "sdk.facts.liveness"
local facts = require "sdk.facts.clusters"
local journal = require "sdk.facts.journal"
local plan = require "sdk.plan"

local rows = {}

local UNSTARTED <const> = gate.seconds().unstarted -- until a learner that has never started may go

-- This machine's own member.  The claim of one that runs elsewhere came with an image of its machine.
local function my_slot(f)
	for _, member in ipairs(f.cluster.members) do
		local claim = facts.silent(member, f.probes) and f.data_dir.claim or nil
		if facts.is_mine(member, f.me, claim) then return member end
	end
	for _, member in ipairs(f.inventory and f.cluster.members or {}) do
		if facts.silent(member, f.probes) and facts.named_here(member, f) then return member end
	end
end

-- The machines that may be a member for which none is known, each with the reason, as something to wait for.
local function may_be(f, strangers)
	local list = {}
	for i, instance in ipairs(strangers) do
		local probe = f.probes[instance.id]
		list[i] = { instance = instance.id, why = ("is no other member's by name or address, and answers neither as "
			.. "another member nor as an empty machine: %s"):format(probe and plan.describe(probe) or "was not asked") }
	end
	return list
end

-- Row 12 leaves a slot alone whose name belongs to a machine that may live -> why, and the machines to wait for
local function name_of_another(f, member)
	if member.name == "" or member.name == f.me.name then return nil end
	local inventory = f.inventory
	if not inventory then return "the list of machines is unknown" end
	for _, instance in ipairs(inventory.instances) do
		if instance.etcd_name == member.name and instance.state ~= "dead" then
			return "machine " .. instance.id .. " has that name and may live"
		end
	end
	if alive.dead(member, inventory, f.cluster) == "word" then return nil end
	if alive.absence_counts(member.name, inventory, f.cluster) then
		local strangers = alive.strangers(f, member)
		if not strangers[1] then return nil end
		return "no listed machine has that name, but these may be that member", may_be(f, strangers)
	end
	return "the list of machines cannot prove that nobody has that name"
end

-- Hidden data: whether the disk was lost cannot be known, so a slot that has started is kept.
local function hidden_start(f, member)
	local added = plan.tried(f, "add", member.id)
	if member.started or (added and added.ok and not journal.asked_remove(f.journal, f.cluster.id, member.id)) then
		return plan.of("start", ("member %s is this machine's slot; with data_dir = false it cannot be known whether "
			.. "its disk was lost"):format(plan.hex(member.id)), { warn = member.started })
	end
end

-- A member that answers is another machine's, since no etcd runs here.
local function wait_for_name(f, member)
	if member.name ~= f.me.name or facts.silent(member, f.probes) then return end
	return plan.wait(("%s runs on another machine, at %s, under this machine's name"):format(plan.who(member),
		member.peer_urls[1] or "no usable URL"),
		{ advice = "set etcd.name in the policy, so that each machine has a name of its own" })
end

function rows.row_12_own_slot(f)
	local cluster = f.cluster
	local member = cluster and my_slot(f)
	if not member then return end
	local shared = wait_for_name(f, member)
	if shared then return shared end
	if f.data_dir.state == "hidden" then
		local start = hidden_start(f, member)
		if start then return start end
	end
	if not cluster.strong then
		return plan.wait(("cluster %s lists %s as this machine's slot; a majority of its voters must say so themselves "
			.. "before the slot is given up"):format(plan.hex(cluster.id), plan.who(member)), { advice =
			"bring back the voters that are silent, so that a majority can say that this machine's slot may be given up" })
	end
	local reason, waiting_for = name_of_another(f, member)
	if reason then
		return plan.wait(("the slot at this machine's address is %s: %s"):format(plan.who(member), reason), {
			waiting_for = waiting_for,
			advice = "find out which machine that member is on; if that machine is gone for good, have the provider say so, or "
				.. "remove the member with etcdctl member remove",
		})
	end
	return plan.of("remove", ("this machine's disk does not hold the data of %s: the slot is given up and added anew")
		:format(plan.who(member)), { member = member.id, own = true })
end

function rows.row_13_promote(f)
	local cluster = f.cluster
	if not cluster then return end
	local last = f.history[#f.history] -- of the turn before, when it was refused then
	if last and last.turn ~= f.turn - 1 then last = nil end
	for _, member in ipairs(cluster.members) do
		local refused = last and last.action == "promote" and last.member == member.id and not last.ok
		if member.learner and not refused and facts.answered(member, f.probes, "learner") then
			return plan.of("promote", ("%s is a learner and answers"):format(plan.who(member)), { member = member.id })
		end
	end
end

local function grace_left(f, options, member)
	local known = f.journal.dead_since[member.id]
	if not known then return math.huge end
	return known.at + (known.word and options.evict_after or options.evict_gone_after) - f.now
end

-- A member that row 14 may remove -> why, how long the grace still lasts, and which machines may be it all
-- the same; nil: it stays
local function removable(f, options, member)
	if not facts.silent(member, f.probes) then return nil end
	local seen = f.journal.pending_since[member.id]
	local how = alive.dead(member, f.inventory, f.cluster)
	local strangers = how == "absence" and alive.strangers(f, member) or {}
	if member.learner and not member.started and seen and f.now - seen >= UNSTARTED and (not how or strangers[1]) then
		return "this learner has never started", 0, {}
	end
	if how then
		local why = how == "word" and "its machine is dead, the provider says" or "its machine is gone from a complete list"
		return why, grace_left(f, options, member), strangers
	end
end

local function nameless_learners_first(members)
	local list = {}
	for _, member in ipairs(members) do table.insert(list, member) end
	table.sort(list, function(a, b)
		local x, y = a.learner and a.name == "", b.learner and b.name == ""
		if x ~= y then return x end
		return a.id < b.id
	end)
	return list
end

function rows.row_14_evict(f, options)
	if not f.cluster or not options.evict then return end
	local grace, blocked
	for _, member in ipairs(nameless_learners_first(f.cluster.members)) do
		local why, left, strangers = removable(f, options, member)
		local what = why and ("%s is silent and %s"):format(plan.who(member), why)
		if why and left <= 0 and not strangers[1] then return plan.of("remove", what, { member = member.id }) end
		if why and left <= 0 then blocked = blocked or { what = what, strangers = strangers } end
		if why and left > 0 and left < math.huge then grace = grace or { what = what, left = left, strangers = strangers } end
	end
	if grace then
		return plan.wait(("%s; it is removed after its grace, at %s UTC"):format(grace.what,
			os.date("!%H:%M:%S", math.ceil(f.now + grace.left))), { waiting_for = may_be(f, grace.strangers),
			advice = "nothing: it is removed when its grace is over" })
	end
	if blocked then
		local waiting_for = may_be(f, blocked.strangers)
		return plan.wait(blocked.what
			.. "; but a listed machine may be this member, which is not removed until that is ruled out",
			{ waiting_for = waiting_for, advice = ("run etcd-bootstrap run on %s, so that it is known who that is, or have the "
				.. "provider say that it is dead"):format(plan.names(waiting_for)) })
	end
end

local function pending(cluster)
	for _, member in ipairs(cluster.members) do
		if not member.started or member.learner then return member end
	end
end

local function quiet_because(f, member)
	for _, probe in pairs(f.probes) do
		local there = probe.member_id == member.id or facts.at_address(probe, member, f.inventory and f.inventory.resolved)
		if there then return plan.describe(probe) end
	end
	return "was not asked"
end

local function quiet_voters(f)
	local quiet = {}
	for _, member in ipairs(facts.voters(f.cluster)) do
		if not facts.answered(member, f.probes, "quorum") then
			table.insert(quiet, { instance = member.instance or plan.who(member), why = quiet_because(f, member) })
		end
	end
	return quiet
end

local function repair(quiet)
	return ("repair %s, or have the provider terminate it: a dead member is replaced, a silent one never"):format(
		plan.names(quiet))
end

local function finish_adding(member)
	if member.learner then return ("run etcd-bootstrap finish on the machine of %s"):format(plan.who(member)) end
	return ("see why %s does not start, or remove it with etcdctl member remove"):format(plan.who(member))
end

function rows.row_15_add(f)
	local cluster = f.cluster
	if not cluster then return end
	if not f.me.peer_urls[1] then
		return plan.wait("this machine's address is not known",
			{ advice = "set etcd.address in the policy to an address that the provider tells of this machine" })
	end
	local count = #facts.voters(cluster)
	if not f.desired then
		if not f.inventory then
			return plan.wait("how many members are wanted is not known: " .. (f.inventory_why or "the provider said nothing"))
		end
		return plan.wait("how many members are wanted is not known: set size in the policy",
			{ advice = "set size in the policy, or the desired number at the provider" })
	end
	local quiet, before_me = quiet_voters(f), pending(cluster)
	if count >= f.desired then
		return plan.wait(("cluster %s has %s of %d wanted already"):format(plan.hex(cluster.id), plan.count(count, "voter"),
			f.desired), { waiting_for = quiet, advice = quiet[1] and repair(quiet) or before_me and finish_adding(before_me)
			or "nothing, unless more members are wanted: raise the desired number, or have one leave" })
	end
	if before_me then
		return plan.wait(("%s was added to cluster %s and has not %s yet: one at a time"):format(
			plan.who(before_me), plan.hex(cluster.id), before_me.learner and "been promoted" or "started"),
			{ advice = finish_adding(before_me) })
	end
	if quiet[1] then
		return plan.wait(("every voter of cluster %s must answer before a machine is added"):format(plan.hex(cluster.id)),
			{ waiting_for = quiet, advice = repair(quiet) })
	end
	local holds = count >= facts.majority(count + 1)
	local text = ("cluster %s has %d of %d voters, and all of them answer"):format(plan.hex(cluster.id), count, f.desired)
	if not holds and not changes.can_learn(cluster) then
		return plan.wait(text .. "; one more voter would leave it without quorum until that one has started, and it cannot "
			.. "have learners",
			{ advice = "upgrade the cluster to etcd 3.4 or later, which has learners" })
	end
	if not holds and not f.promoter then
		text = text .. "; as a learner, since a voter would leave it without quorum: "
			.. "etcd-bootstrap finish must be run after etcd's start"
	end
	return plan.of("add", text, { learner = changes.can_learn(cluster) and (f.promoter or not holds) })
end

return rows
