-- What `plan --explain` says of the rows and of the rules that a plan has passed.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local exchanges = require "testing.exchanges"
local explain = require "testing.explain"
local steady = require "policies.steady"
local turns = require "cluster.reconcile"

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
safety rule `paused` allows the action `claim`: no pause file
safety rule `rivals` allows the action `claim`: no cluster found
safety rule `incomplete-list` allows the action `claim`: the provider lists 3 instances, and the list is complete and stable
safety rule `desired-size` allows the action `claim`: the instances are 1 booting, 2 live; desired size 3
safety rule `leaving` allows the action `claim`: the instances are 1 booting, 2 live
safety rule `roll-call` refuses the action `claim`: no other node has reported its data directory yet]], refuses = "roll-call" },
		{ "for a founding", founding { paused = true, marker = CLAIM, data_dir = { state = "empty", claim = CLAIM },
			roll_call = { heard = { c = { last = build.blank "c" }, b = { last = build.answer "b" }, d = {} } } }, { action = "new" }, [[
safety rule `paused` is overridden for the action `new`: the pause file exists
safety rule `rivals` allows the action `new`: no cluster found
safety rule `incomplete-list` allows the action `new`: the provider lists 3 instances, and the list is complete and stable
safety rule `desired-size` allows the action `new`: the instances are 1 booting, 2 live; desired size 3
safety rule `leaving` allows the action `new`: the instances are 1 booting, 2 live
safety rule `roll-call` allows the action `new`: b is ready to bootstrap, c has no data, d responded earlier
safety rule `marker` allows the action `new`: the bootstrap marker names cluster ff
safety rule `data-dir` allows the action `new`: the data directory is empty
safety rule `previous-cluster` allows the action `new`: no evidence of a previous cluster
safety rule `restore` allows the action `new`: no backup to restore]], overrides = { paused = true } },
		{ "where nothing is known", founding { inventory = false, desired = false, marker_unknown = "no route" }, { action = "reserve" }, [[
safety rule `paused` allows the action `reserve`: no pause file
safety rule `rivals` allows the action `reserve`: no cluster found
safety rule `incomplete-list` allows the action `reserve`: the instance list is unknown because discovery failed
safety rule `desired-size` allows the action `reserve`: no instances known; desired size unknown
safety rule `leaving` allows the action `reserve`: no instances known
safety rule `roll-call` allows the action `reserve`: no other node has reported its data directory yet
safety rule `marker` allows the action `reserve`: the bootstrap marker cannot be read
safety rule `data-dir` allows the action `reserve`: the data directory is empty
safety rule `previous-cluster` allows the action `reserve`: no evidence of a previous cluster
safety rule `restore` allows the action `reserve`: no backup to restore]] },
		{ "for a removal", changing(), { action = "remove", member = build.id "c" }, [[
safety rule `paused` allows the action `remove`: no pause file
safety rule `version` allows the action `remove`: local etcd 3.4.23, cluster version 3.4.0
safety rule `one-at-a-time` allows the action `remove`: cluster 7ce66c50e2840001 has quorum
safety rule `rivals` allows the action `remove`: cluster 7ce66c50e2840001 has quorum
safety rule `incomplete-list` allows the action `remove`: the provider lists 3 instances, and the list is complete and stable
safety rule `not-proven-dead` allows the action `remove`: c (67); the provider lists 3 instances, and the list is complete and stable
safety rule `quorum-after` allows the action `remove`: 2 voters, 1 healthy]] },
		{ "for an addition", changing(), { action = "add" }, [[
safety rule `paused` allows the action `add`: no pause file
safety rule `version` allows the action `add`: local etcd 3.4.23, cluster version 3.4.0
safety rule `one-at-a-time` allows the action `add`: cluster 7ce66c50e2840001 has quorum
safety rule `rivals` allows the action `add`: cluster 7ce66c50e2840001 has quorum
safety rule `quorum-after` allows the action `add`: 2 voters, 1 healthy
safety rule `pending` allows the action `add`: the cluster has 1 member waiting to start or to be promoted
safety rule `resize` allows the action `add`: the policy key keep.resize is off]] },
		{ "for a promotion, where no cluster works", changing { cluster = false }, { action = "promote", member = "5" }, [[
safety rule `paused` allows the action `promote`: no pause file
safety rule `version` allows the action `promote`: local etcd 3.4.23, cluster version unknown
safety rule `one-at-a-time` allows the action `promote`: cluster 7ce66c50e2840001 has quorum
safety rule `rivals` allows the action `promote`: cluster 7ce66c50e2840001 has quorum
safety rule `not-proven-dead` allows the action `promote`: the action targets no current member
safety rule `quorum-after` allows the action `promote`: no cluster with quorum]] },
		{ "for a start", changing { data_dir = { state = "member", cluster_id = "255", member_id = "101", claim = CLAIM } }, { action = "start" }, [[
safety rule `version` allows the action `start`: local etcd 3.4.23, cluster version 3.4.0
safety rule `amnesia` allows the action `start`: the data directory belongs to member 65 of cluster ff; this node is prepared to start as a member of cluster ff
safety rule `data-dir` allows the action `start`: the data directory belongs to member 65 of cluster ff
safety rule `restore` allows the action `start`: no backup to restore]] },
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
	local function lines_of(propose)
		local said
		explain.start(function(lines) said = lines end)
		local fine, why = pcall(turns.judge, { propose = propose, overrides = {} }, founding())
		exchanges.restore()
		assert(fine, why)
		return said
	end

	it("by the rows that were asked, up to the one that decides, and then by the rules", function()
		local lines = lines_of(steady.decide)
		assert.equal("no safety rule applies to the action `wait`", table.remove(lines))
		assert.matches("^row %d+: .*: yes: wait$", table.remove(lines))
		for _, line in ipairs(lines) do assert.matches("^row %d+: .*: no$", line) end
	end)

	it("by the policy's own rule where no row has decided so", function()
		assert.same({ "the policy's decide function chose its own action: wait", "no safety rule applies to the action `wait`" },
			lines_of(function() return { action = "wait", reason = "no" } end))
	end)
end)
