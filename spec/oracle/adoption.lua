-- Enumerates what a node sees among etcds that it did not create: a neighbour's cluster, separate data with one cluster
-- ID, and its own etcd at a stale peer URL.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local conclude = require "facts.conclude"
local gate = require "core.gate"

local adoption = {}

---What `search` finds if a rule is disabled. `rivals` is not among them, because other rules back it up.
adoption.harms = {
	["foreign-cluster"] = "a node joins its neighbour",
	["data-dir"] = "a member gets the wrong URL or data",
}

local ADD = { action = "add", learner = true }
local SUBSETS = { "a", "b", "c", "ab", "ac", "bc", "abc" }
local RECORDS = { same = { recorded = "1" }, other = { recorded = "2" }, missing = {}, unread = { unknown = "timed out" } }
local PASTS = {
	{},
	{ clusters = { "7" }, asked_remove = { { cluster_id = "7", member_id = "8" } } },
	{ clusters = { build.CLUSTER }, was_member = true },
	{ asked_remove = { { cluster_id = build.CLUSTER, member_id = "8" } }, was_member = true },
}

-- The empty node d lists some of the voters a, b and c. Node e has the name of a, as if from the same template.
local function joiner(listed, running, record, past)
	local f, partial = build.facts("d", listed .. "de"), false
	f.inventory.instances[#listed + 2].etcd_name = not listed:find "a" and "a" or "e"
	for name in running:gmatch "." do
		local probe = build.etcd(name, "quorum", build.members "abc")
		if not listed:find(name) then probe.key, partial = probe.peer_url, true end
		f.probes[probe.key] = probe
	end
	f.partial_list, f.journal = build.with({ own = "1" }, record), build.with(f.journal, past)
	return conclude.facts(f), partial
end

local function search_neighbours(expect)
	for _, listed in ipairs(SUBSETS) do
		for _, running in ipairs { "ab", "ac", "bc", "abc" } do
			for kind, record in pairs(RECORDS) do
				for _, past in ipairs(PASTS) do
					local f, partial = joiner(listed, running, record, past)
					local suspect = partial and (kind == "other" or kind == "unread") and not past.was_member
					expect(gate.check(f, ADD), suspect and "foreign-cluster")
					expect(gate.check(f, ADD, { ["foreign-cluster"] = true }), false)
				end
			end
		end
	end
end

-- Each plan would be safe in the empty node's own cluster.
local function search_unproven(expect)
	local function beside(me, members, learner)
		local f = build.facts(me, "abcd", { c = me == "d" and "dead" or nil })
		f.probes = { ["i-c"] = learner and build.etcd("c", "learner", members) or build.probe("c", "refused") }
		for name in ("ab"):gmatch "." do f.probes["i-" .. name] = build.etcd(name, "quorum", members) end
		return f
	end
	local remove = { action = "remove", member = build.id "c" }
	for _, case in ipairs {
		{ beside("c", build.members "ab"), ADD },
		{ beside("c", build.members "abc"), remove },
		{ beside("d", build.members "abc"), remove },
		{ beside("d", build.members("abc", { c = { learner = true } }), true), { action = "promote", member = build.id "c" } },
		{ build.with(build.facts("a", "a"), { desired = 1 }), { action = "claim" } },
	} do
		local f, plan = conclude.facts(case[1]), case[2]
		f.roll_call.cluster_id = f.founding.cluster_id
		expect(gate.check(f, plan), false)
		for _, remembered in ipairs { false, true } do
			f.unproven = { cluster_id = build.CLUSTER, peer_url = build.url "b", remembered = remembered }
			expect(gate.check(f, plan), "foreign-cluster")
			expect(gate.check(f, plan, { ["foreign-cluster"] = true }), false)
		end
	end
	for _, unproven in ipairs { false, true } do -- hidden data starts, but an empty disk must not get the peers
		local f = beside("c", build.members "abc")
		f.data_dir.state, f.unproven = "hidden", unproven and { cluster_id = build.CLUSTER, peer_url = build.url "b" } or nil
		local permit = gate.check(conclude.facts(f), { action = "start" })
		expect(permit, false)
		expect(permit and not permit:take "start".without_peers, unproven and "foreign-cluster")
	end
end

-- Each of these nodes runs its own etcd, which began with the default peer URL.
local function packaged(me, running)
	local f = build.facts(me, "abcd")
	f.inventory.resolved = { localhost = { "127.0.0.1" } }
	for name in running:gmatch "." do
		local member = build.member(name, { id = "5", peer_urls = { "http://localhost:2380" } })
		f.probes["i-" .. name] = build.with(build.etcd(name, "quorum", { member }), { member_id = "5" })
	end
	if running:find(me) then f.data_dir = { state = "member", cluster_id = build.CLUSTER, member_id = "5" } end
	return conclude.facts(f)
end

local function search_packaged(expect)
	for _, running in ipairs(SUBSETS) do
		local me, update = running:sub(1, 1), { action = "update", member = "5" }
		local f = packaged(me, running)
		expect(gate.check(f, update), #running > 1 and "rivals")
		expect(gate.check(packaged("d", running), ADD), #running > 1 and "rivals")
		expect(gate.check(f, { action = "start" }), false)
		f.probes["i-" .. me].cluster_version = nil
		expect(gate.check(f, update), "data-dir")
	end
end

-- The cluster began as the packaged etcd of a, which is down. Node d has either a's disk, or its own package's data.
local function search_replacements(expect)
	for _, verdict in ipairs { "quorum", "no-quorum" } do
		for _, standalone in ipairs { false, "http://localhost:2380", build.url "d" } do
			local f = build.facts("d", "bcd")
			f.probes["i-b"] = build.etcd("b", verdict, build.members "abc")
			f.data_dir = { state = "member", cluster_id = build.CLUSTER, member_id = build.id "a", standalone = standalone or nil }
			local shrunk = standalone == build.url "d" and verdict == "no-quorum" -- b may not know of its removal
			expect(gate.check(f, { action = "start" }), standalone and not shrunk and "data-dir")
			if verdict == "quorum" then
				expect(gate.check(f, { action = "update", member = build.id "a" }), standalone and "data-dir")
			end
		end
	end
end

---Returns the harms that the gate permits, and its needless refusals.
---@return table<string, true>
function adoption.search()
	local found = {}
	local function expect(permit, refusing_rule)
		if permit and refusing_rule then found[adoption.harms[refusing_rule] or "one of two data sets is changed"] = true end
		if not permit and not refusing_rule then found["a safe plan is refused"] = true end
	end
	search_neighbours(expect)
	search_unproven(expect)
	search_packaged(expect)
	search_replacements(expect)
	return found
end

return adoption
