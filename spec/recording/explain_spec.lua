-- What `plan --explain` says of the rows and of the rules that a plan has passed.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local explain = require "recording.explain"
local steady = require "policies.steady"
local turns = require "reconcile.reconcile"

-- What was seen when this machine, a, was to found a cluster, or to change one.
local function founding(more)
	local f = build.facts("a", "abc", { c = "booting" })
	f.marker_configured = true
	return build.with(f, more)
end

local function changing(more)
	local f = build.facts("a", "abc")
	local cluster = { id = build.CLUSTER, quorum = true, version = "3.4.0", members = build.members("abc", { c = { learner = true } }) }
	f.cluster, f.clusters, f.probes = cluster, { cluster }, { a = build.etcd("a", "quorum", cluster.members) }
	return build.with(f, more)
end

local CLAIM <const> = { cluster_id = "255", member_id = "101" }

describe("the rules of the gate are explained", function()
	local cases = {
		{ "up to the one that refuses", founding(), { action = "claim" }, [[
rule paused for claim: no pause file: passes
rule rivals for claim: no cluster found: passes
rule incomplete-list for claim: the provider lists 3 instances, and the list is complete and stable: passes
rule desired-size for claim: 1 booting instance, 2 live instances; desired size 3: passes
rule leaving for claim: 1 booting instance, 2 live instances: passes
rule roll-call for claim: no other node has reported its data directory: refuses]], refuses = "roll-call" },
		{ "for a founding", founding { paused = true, marker = CLAIM, data_dir = { state = "empty", claim = CLAIM },
			roll_call = { heard = { c = { last = build.blank "c" }, b = { last = build.answer "b" }, d = {} } } }, { action = "new" }, [[
rule paused for new: the pause file exists: is overridden
rule rivals for new: no cluster found: passes
rule incomplete-list for new: the provider lists 3 instances, and the list is complete and stable: passes
rule desired-size for new: 1 booting instance, 2 live instances; desired size 3: passes
rule leaving for new: 1 booting instance, 2 live instances: passes
rule roll-call for new: b is ready to bootstrap, c has no data, d responded earlier: passes
rule marker for new: the bootstrap marker names cluster ff: passes
rule data-dir for new: the data directory is empty: passes
rule previous-cluster for new: no evidence of a previous cluster: passes
rule restore for new: no backup to restore: passes]], overrides = { paused = true } },
		{ "where nothing is known", founding { inventory = false, desired = false, marker_unknown = "no route" }, { action = "reserve" }, [[
rule paused for reserve: no pause file: passes
rule rivals for reserve: no cluster found: passes
rule incomplete-list for reserve: the instance list is unknown because discovery failed: passes
rule desired-size for reserve: no instances known; desired size unknown: passes
rule leaving for reserve: no instances known: passes
rule roll-call for reserve: no other node has reported its data directory: passes
rule marker for reserve: the bootstrap marker cannot be read: passes
rule data-dir for reserve: the data directory is empty: passes
rule previous-cluster for reserve: no evidence of a previous cluster: passes
rule restore for reserve: no backup to restore: passes]] },
		{ "for a removal", changing(), { action = "remove", member = build.id "c" }, [[
rule paused for remove: no pause file: passes
rule version for remove: local etcd 3.4.23, cluster version 3.4.0: passes
rule one-at-a-time for remove: cluster 7ce66c50e2840001 has quorum: passes
rule rivals for remove: cluster 7ce66c50e2840001 has quorum: passes
rule incomplete-list for remove: the provider lists 3 instances, and the list is complete and stable: passes
rule not-proven-dead for remove: c (67); the provider lists 3 instances, and the list is complete and stable: passes
rule quorum-after for remove: 2 voters, 1 healthy: passes]] },
		{ "for an addition", changing(), { action = "add" }, [[
rule paused for add: no pause file: passes
rule version for add: local etcd 3.4.23, cluster version 3.4.0: passes
rule one-at-a-time for add: cluster 7ce66c50e2840001 has quorum: passes
rule rivals for add: cluster 7ce66c50e2840001 has quorum: passes
rule foreign-cluster for add: every running voter is listed: passes
rule quorum-after for add: 2 voters, 1 healthy: passes
rule pending for add: the cluster has 1 member waiting to start or to be promoted: passes
rule resize for add: the policy key keep.resize is off: passes]] },
		{ "for a promotion, where no cluster works", changing { cluster = false }, { action = "promote", member = "5" }, [[
rule paused for promote: no pause file: passes
rule version for promote: local etcd 3.4.23, cluster version unknown: passes
rule one-at-a-time for promote: cluster 7ce66c50e2840001 has quorum: passes
rule rivals for promote: cluster 7ce66c50e2840001 has quorum: passes
rule not-proven-dead for promote: the member to change is not in the cluster: passes
rule quorum-after for promote: no cluster with quorum: passes]] },
		{ "for a start", changing { data_dir = { state = "member", cluster_id = "255", member_id = "101", claim = CLAIM } }, { action = "start" }, [[
rule version for start: local etcd 3.4.23, cluster version 3.4.0: passes
rule amnesia for start: the data directory belongs to member 65 of cluster ff; this node is prepared to start as a member of cluster ff: passes
rule data-dir for start: the data directory belongs to member 65 of cluster ff: passes
rule superseded for start: no successor of this node's cluster is known: passes
rule restore for start: no backup to restore: passes]] },
		{ "where none is asked", changing(), { action = "wait" }, "no safety rule applies to the action `wait`" },
	}
	for _, case in ipairs(cases) do
		it(case[1], function()
			local turn = { facts = case[2], plan = case[3], action = case[3].action, refusal = case.refuses and { rule = case.refuses } }
			assert.equal(case[4], table.concat(explain.gate(turn, case.overrides or {}), "\n"))
		end)
	end
end)

describe("a plan is explained", function()
	local function lines_of(propose, f, judge)
		local said
		local observer = { decided = function(decision) said = explain.lines(decision) end }
		turns.judge(build.with({ propose = propose, observers = { observer } }, judge), f or founding())
		return said
	end

	it("by the rows that were asked, up to the one that decides, and then by the rules", function()
		local lines = lines_of(steady.decide)
		assert.equal("no safety rule applies to the action `wait`", table.remove(lines))
		assert.matches("^row %d+: %l+%.[%l_]+: .*: yes: wait$", table.remove(lines))
		for _, line in ipairs(lines) do assert.matches("^row %d+: %l+%.[%l_]+: .*: no$", line) end
	end)

	it("by number alone for a row without a name", function()
		local rows = { { 3, function() return { action = "wait", reason = "x" } end, "it is Friday" } }
		assert.equal("row 3: it is Friday: yes: wait", lines_of(function(f) return require "sdk.plan".first(rows, f) end)[1])
	end)

	it("by the policy's own rule where no row has decided so", function()
		assert.same({ "the policy's decide function chose its own action: wait", "no safety rule applies to the action `wait`" },
			lines_of(function() return { action = "wait", reason = "no" } end))
	end)

	local MEMBER = { state = "member", cluster_id = build.CLUSTER, member_id = build.id "a" }
	local function uncertified(f)
		f.me.no_certificate = "the CA is down"
		return f
	end
	local function unlisted() return changing { partial_list = { unlisted = { "c" } } } end
	local function with_dead_member()
		return build.seen({ a = build.etcd("a", "quorum", build.members "abc"), b = build.etcd("b", "quorum", build.members "abc"),
			c = build.probe("c", "refused") }, "abcd", { c = "dead" }, { me = build.facts("d", "abcd").me })
	end
	-- The proposed action, the facts, and the amendments with the action after each.
	for _, case in ipairs {
		{ false, founding { data_dir = MEMBER }, "policy-error start" },
		{ false, founding { data_dir = build.with({ incomplete = "x" }, MEMBER) }, "policy-error start, incomplete-data fail" },
		{ "add", unlisted(), "unlisted-voters add" },
		{ "add", uncertified(unlisted()), "unlisted-voters add, no-certificate wait" },
		{ "claim", founding { unproven = { cluster_id = "77", peer_url = build.url "b" } }, "ambiguous-address wait" },
		{ "claim", founding(), "unwritable-state wait", judge = { unkept = "read-only" } },
		{ "claim", founding { rebootstrap = true, previous_cluster = { evidence = "x" } }, "rebootstrap claim" },
		{ "remove", with_dead_member(), "approval remove", judge = { needs_approval = true } },
		{ "remove", build.with(with_dead_member(), { approvals = {} }), "approval wait", judge = { needs_approval = true } },
		{ "claim", founding { found = "refused" }, "marker-first reserve", judge = { overrides = { ["incomplete-list"] = true } } },
		{ "standby", unlisted(), "" },
	} do
		it(("by the amendments that applied (%s), which are not credited to the policy"):format(case[3]), function()
			local plan = case[1] and { action = case[1], reason = "r", member = build.id "c", members = build.founders "abc" }
			local text, applied = table.concat(lines_of(function() return plan or nil, "boom" end, case[2], case.judge), "\n"), {}
			for name, action in text:gmatch "amendment ([%l-]+): [^\n]+: (%l+)\n" do table.insert(applied, name .. " " .. action) end
			assert.equal(case[3], table.concat(applied, ", "), text)
			assert.equal(case[1], text:match "chose its own action: (%l+)" or false)
		end)
	end

	it("by the amendments that the manual lists, in its order", function()
		local section = assert(require "core.fs".read "docs/reference/decision-rules.md"):match "\n## Amendments(.-)\n## "
		local documented, names = {}, {}
		for name in section:gmatch "\n| `([%l-]+)`" do table.insert(documented, name) end
		for i, amendment in ipairs(require "reconcile.amendments".LIST) do names[i] = amendment.name end
		assert.same(names, documented)
	end)
end)
