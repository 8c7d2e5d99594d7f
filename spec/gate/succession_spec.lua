-- Successors and forks: the shortest sequence of events behind each rule, as node a sees its last step.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local gate = require "core.gate"

local SUCCESSOR, ANCESTOR, BEGAN = "700", "699", 1000

-- `peers` gives the verdict of each node that responds. Node s runs the successor, and node p an ancestor.
local function facts(peers, more)
	local f = build.facts("a", "abcps")
	f.data_dir = { state = "member", why = "", cluster_id = build.CLUSTER, member_id = build.id "a" }
	f.recovery = { progress = { committed = 1, revision = 1, last = 1, term = 1 } }
	f.journal.clusters, f.began, f.quorum_at = { build.CLUSTER }, { [SUCCESSOR] = BEGAN }, BEGAN - 5
	f.ancestry = { [SUCCESSOR] = { build.CLUSTER, ANCESTOR }, [build.CLUSTER] = { ANCESTOR } }
	for name, verdict in pairs(peers) do
		local other = ({ s = SUCCESSOR, p = ANCESTOR })[name]
		f.probes["i-" .. name] = build.probe(name, verdict,
			{ cluster_id = other or build.CLUSTER, members = build.members(other and name or "abc") })
	end
	f.me.running = peers.a and { cluster_id = build.CLUSTER, member_id = build.id "a" }
	return build.with(f, more)
end

local function standing(f)
	local successor, _, pending = gate.successor(f)
	return successor and (pending and "waits" or "superseded") or gate.forks(f)[1] and "fork" or "alone"
end

local function outcome(f, plan, overrides)
	local permit, _, rule = gate.check(f, plan, overrides)
	return permit and (permit:take(plan.action).cluster_id or true) or rule
end

describe("after a restore on s,", function()
	for events, case in pairs {
		["an old node that returns stays down"] = { "superseded", { s = "quorum" } },
		["it stays down after a reboot without s"] = { "superseded", {}, { superseded_by = SUCCESSOR } },
		["a cluster with quorum goes on"] = { "fork", { a = "quorum", b = "quorum", s = "quorum" } },
		["a cluster that served on starts again after a power cut"] = { "fork", { s = "quorum" }, { quorum_at = BEGAN + 1 } },
		["a recorded fork outlasts a later election"] =
			{ "fork", { a = "no-quorum", s = "quorum" }, { forks = { SUCCESSOR }, quorum_lost = 60 } },
		["an election that began before the restore gets its time"] =
			{ "waits", { a = "no-quorum", b = "no-quorum", s = "quorum" }, { quorum_lost = 29 } },
		["but no more than 30 s"] = { "superseded", { a = "no-quorum", s = "quorum" }, { quorum_lost = 30 } },
		["a member that was cut off with s returns once it sees its own cluster"] =
			{ "fork", { b = "quorum", c = "quorum" }, { superseded_by = SUCCESSOR } },
		["or a peer's record of the fork"] = { "fork", { b = "no-quorum" }, { superseded_by = SUCCESSOR, forks = { SUCCESSOR } } },
		["a fork with an earlier successor does not excuse this one"] = { "superseded", { s = "quorum" }, { forks = { "5" } } },
	} do
		it(events, function()
			local f = facts(case[2], case[3])
			assert.equal(case[1], standing(f))
			local starts = case[1] ~= "superseded" or f.me.running
			assert.equal(starts and build.CLUSTER or "superseded", outcome(f, { action = "start" }))
		end)
	end
end)

describe("--rejoin", function()
	for what, case in pairs {
		["leaves a cluster with quorum for its successor"] = { SUCCESSOR, { a = "quorum", b = "quorum", s = "quorum" } },
		["leaves a successor for the cluster that served on"] = { ANCESTOR, { a = "quorum", b = "quorum", p = "quorum" } },
		["leaves one of two successors of the same cluster for the other"] = { SUCCESSOR, { a = "quorum", s = "quorum" },
			{ ancestry = { [SUCCESSOR] = { ANCESTOR }, [build.CLUSTER] = { ANCESTOR } } } },
		["is refused beside an unrelated cluster"] =
			{ "recovery", { a = "quorum", s = "quorum" }, { ancestry = { [build.CLUSTER] = { ANCESTOR } } } },
		["is refused if no related cluster has quorum"] = { "recovery", { a = "quorum", p = "no-quorum", s = "no-quorum" } },
	} do
		it(what, function() assert.equal(case[1], outcome(facts(case[2], case[3]), { action = "rejoin" })) end)
	end
end)

describe("a recovery", function()
	it("passes the marker of a successor only if this cluster has had quorum since that began", function()
		local f = facts({}, { marker_configured = true,
			marker = { cluster_id = SUCCESSOR, confirmed = true, token = "t", list = {} } })
		assert.equal("marker", outcome(f, { action = "recover" }))
		f.forks = { SUCCESSOR }
		assert.matches("^%d+$", outcome(f, { action = "recover" }))
	end)

	it("is refused if the cluster answers through the store, unless that is overridden", function()
		local f = facts {}
		f.recovery.alive = true
		assert.equal("survivors", outcome(f, { action = "recover" }))
		assert.matches("^%d+$", outcome(f, { action = "recover" }, { survivors = true }))
	end)
end)
