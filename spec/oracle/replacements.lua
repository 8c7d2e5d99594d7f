-- Enumerates what a node sees after a launch that never started etcd, and as a successor that cannot see its own data.
-- The provider's list is not exhaustive, and terminated instances have no address, as on EC2.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local conclude = require "facts.conclude"
local gate = require "core.gate"
local journal = require "facts.journal"
local steady = require "policies.steady"

local replacements = {}

---What `search` finds if a rule is disabled.
replacements.harms = {
	["not-proven-dead"] = "a voter that may still start is removed",
	amnesia = "a node starts as another instance's member",
}

local NO_ADDRESS = { peer_url = false, client_url = false, addresses = {} }
local ELSEWHERE = { id = "i-z", name = "z", etcd_name = "z", peer_url = build.url "z", addresses = {} }

-- What has become of the instance of the unstarted voter c, and how the provider lists it.
local LAUNCHES = {
	{ dead = true },
	{ dead = true, state = "dead", fields = NO_ADDRESS },
	{ state = "booting" },
	{ state = "live" },
	{ state = "booting", fields = NO_ADDRESS },
	{ state = "leaving", fields = NO_ADDRESS },
	{ state = "unknown", fields = NO_ADDRESS },
	{ state = "live", fields = ELSEWHERE },
	{ state = "live", fields = ELSEWHERE, claims = true },
	{ list = { complete = false } },
	{ list = { same_since = 97 } },
	{ responds = true },
	{ just_added = true },
	{ name = "c" }, -- a slow initial member, which has its name from the start
	{ name = "c", state = "booting" },
}

local function failed_launch(launch, disk)
	local f = build.facts("d", "abd")
	local members = build.members("abc", { c = build.UNSTARTED })
	members[3].name = launch.name or ""
	f.data_dir.state, f.inventory.gone = disk, "unknown"
	build.with(f.inventory, launch.list)
	f.inventory.instances[4] = launch.state and build.instance("c", launch.state, launch.fields)
	for name in ("ab"):gmatch "." do f.probes["i-" .. name] = build.etcd(name, "quorum", members) end
	f.probes["i-c"] = launch.responds and build.etcd("c", "no-quorum", members) or build.probe("c", "unknown")
	f.probes["i-z"] = launch.claims and build.probe("z", "waiting", { answer = build.answer("z", { claim = build.CLUSTER }) })
	conclude.facts(f)
	journal.note_dead(f.journal, f.cluster, f.inventory, f.now - (launch.just_added and 0 or 3600))
	return f
end

-- Whose member c is, and how the provider shows that. Node d has c's address. Unless the member is its `own`, its disk
-- may be c's or empty, so it must start without peers. After a `trial` that has failed, it may evict c instead.
local OWNERS = {
	{}, -- it was adopted under another name
	{ own = true, name = "c" },
	{ name = "c", state = "dead", recorded = true },
	{ state = "dead" },
	{ state = "dead", recorded = true },
	{ state = "dead", name = "c" },
	{ state = "leaving" },
	{ state = "unknown" },
	{ forgotten = { "c" } },
	{ discovery_failed = true },
	{ discovery_failed = true, name = "c" },
	{ incomplete = true },
	{ state = "dead", trial = { quorum = true }, evicts = true },
	{ forgotten = { "c" }, trial = { quorum = true }, evicts = true },
	{ state = "dead", trial = { quorum = false } },
	{ state = "dead", trial = { quorum = true, name = "earlier" } }, -- the member has run since
	{ state = "dead", trial = { quorum = true, instance = "i-z" } },
	{ state = "dead", trial = { quorum = true }, name = "c" }, -- a successful start would look the same
	{ trial = { quorum = true }, name = "c" },
	{ state = "live", name = "c", responds = true },
}

local function successor(owner, verdict)
	local f = build.facts("d", "abd")
	local members = build.members("abc", { c = { peer_urls = { build.url "d" } } })
	f.data_dir.state, f.inventory.gone, f.inventory.forgotten = "hidden", "unknown", owner.forgotten
	f.me.name, f.inventory.instances[3].etcd_name = owner.name or "d", owner.name or "d"
	f.inventory.instances[4] = owner.state and build.instance("c", owner.state, NO_ADDRESS)
	f.journal.clusters[1] = (owner.recorded or owner.trial) and build.CLUSTER
	f.data_dir.trial = owner.trial and build.with({ member_id = build.id "c", name = "c" }, owner.trial) or {}
	f.probes["i-c"] = owner.responds and build.etcd("c", verdict, members)
	f.probes["i-a"], f.probes["i-d"] = build.etcd("a", verdict, members), build.probe("d", "refused")
	f.probes["i-b"] = verdict == "quorum" and build.etcd("b", verdict, members) or build.probe("b", "refused")
	f.inventory.complete = not owner.incomplete
	if owner.discovery_failed then f.inventory = nil end
	conclude.facts(f)
	journal.note_dead(f.journal, f.cluster, f.inventory, f.now - 3600)
	return f
end

-- What node d's state directory says about the unstarted member at its address, whose etcd may have voted already.
local JOINS = {
	{ own = true, configured = "d" },
	{ own = true, configured = "d", learner = true },
	{}, -- a predecessor added it
	{ configured = "c" },
	{ configured = "d", removing = true },
}

local function interrupted_join(join, verdict)
	local f = build.facts("d", "abd")
	local members = build.members("abd", { d = build.UNSTARTED })
	members[3].learner = join.learner ~= nil
	f.data_dir.state, f.journal.member = "hidden", join.configured and build.id(join.configured)
	f.journal.clusters[1] = join.configured and build.CLUSTER
	f.journal.asked_remove[1] = join.removing and { cluster_id = build.CLUSTER, member_id = build.id "d" }
	f.probes["i-a"], f.probes["i-d"] = build.etcd("a", verdict, members), build.probe("d", "refused")
	f.probes["i-b"] = verdict == "quorum" and build.etcd("b", verdict, members) or build.probe("b", "refused")
	return conclude.facts(f)
end

-- After a reboot of all, only node a responds. Its member list is too old to show that d is a started member.
local FIRST_UP = {
	{ own = true, "founding", "" },
	{ own = true, "founding", "abc" },
	{ own = true, "no-quorum", "abc" },
	{ own = true, "learner", "abd" },
	{ own = true, "founding", "abd", { a = { started = false }, b = { started = false }, d = { started = false } } },
	{ "founding", "", recorded = "77" },
}

local function reboot(first)
	local f = build.facts("d", "abd")
	f.data_dir.state, f.journal.clusters[1], f.journal.member = "hidden", first.recorded or build.CLUSTER, build.id "d"
	f.probes["i-a"] = build.etcd("a", first[1], build.members(first[2], first[3]))
	f.probes["i-b"], f.probes["i-d"] = build.probe("b", "refused"), build.probe("d", "refused")
	return conclude.facts(f)
end

---Returns the harms that the gate permits, and the safe plans that it refuses or that `steady` does not propose.
---@return table<string, true>
function replacements.search()
	local found = {}
	local function expect(f, plan, safe, rule)
		local permit = gate.check(f, plan)
		if permit and not safe then found[replacements.harms[rule]] = true end
		if safe and not (permit and steady.decide(f).action == plan.action) then found["no " .. plan.action] = true end
	end
	for _, launch in ipairs(LAUNCHES) do
		for _, disk in ipairs { "empty", "hidden" } do
			expect(failed_launch(launch, disk), { action = "remove", member = build.id "c" }, launch.dead, "not-proven-dead")
		end
	end
	for _, verdict in ipairs { "quorum", "no-quorum", "founding" } do
		for _, owner in ipairs(OWNERS) do
			local f = successor(owner, verdict)
			local permit = gate.check(f, { action = "start" })
			if permit and not owner.own and not permit:take "start".without_peers then found[replacements.harms.amnesia] = true end
			local evicts = owner.evicts and verdict == "quorum"
			expect(f, evicts and { action = "remove", member = build.id "c" } or { action = "start" }, not owner.responds, "amnesia")
		end
		for _, join in ipairs(JOINS) do expect(interrupted_join(join, verdict), { action = "start" }, join.own, "amnesia") end
	end
	for _, first in ipairs(FIRST_UP) do expect(reboot(first), { action = "start" }, first.own, "amnesia") end
	return found
end

return replacements
