-- The cluster's health as a whole, and its problems.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local clusters = require "facts.clusters"
local health = require "report.health"
local problems = require "report.problems"
local tables = require "util.tables"

-- verdicts: by node; alarms: those that a reports.
local function facts(verdicts, alarms)
	local f, members = build.facts("a", "abc"), build.members "abc"
	for name in ("abc"):gmatch "." do
		local verdict = verdicts[name] or "quorum"
		f.probes["i-" .. name] = verdict == "refused" and build.probe(name, verdict) or build.etcd(name, verdict, members)
	end
	f.probes["i-a"].alarms = alarms
	f.clusters, f.desired = clusters.clusters(f.probes, f.me), 3
	return f
end

local function summary(f)
	local state, problem = health.of(f), problems.of { facts = f }[1] or {}
	return { state.quorum, state.healthy, problem.detail, problem.severity == "critical" or nil }
end

describe("the cluster's health", function()
	it("has no problem while all desired voters are healthy", function()
		assert.same({ true, 3 }, summary(facts {}))
	end)

	it("names a member that is down, and the lost margin", function()
		assert.same({ true, 2, "only 2 of 3 voters are healthy: c is unreachable. One more failure loses quorum" },
			summary(facts { c = "refused" }))
	end)

	it("does not name a disputed member among those that are down", function()
		local f = facts { c = "refused" }
		f.probes["i-a"].disputed, f.probes["i-b"].disputed = true, true
		assert.equal("only 0 of 3 voters are healthy: c is unreachable, and the data of 2 is disputed",
			tables.find(problems.of { facts = f }, "cause", "member-down").detail)
	end)

	it("counts missing voters", function()
		assert.same({ true, 3, "the cluster has only 3 of 5 desired voters" }, summary(build.with(facts {}, { desired = 5 })))
	end)

	it("is critical without quorum", function()
		assert.same({ false, 0, "no quorum: this node reaches 1 of 3 voters, and cluster 7ce66c50e2840001 needs 2 of its 3 voters "
			.. "for quorum; unreachable: b (66), c (67)", true }, summary(facts { a = "no-quorum", b = "refused", c = "refused" }))
	end)

	it("counts a member with CORRUPT as down, but not one with NOSPACE", function()
		for alarm, healthy in pairs { NOSPACE = 3, CORRUPT = 2 } do
			local f = facts({}, { { alarm = alarm, member_id = build.id "b" } })
			assert.equal(healthy, health.of(f).healthy)
			assert.matches("^alarm " .. alarm .. " on b", problems.of { facts = f }[1].detail)
		end
	end)

	it("does not mistake a failed login for a lost quorum", function()
		local f = facts { a = "unknown", b = "unknown", c = "unknown" }
		for _, probe in pairs(f.probes) do probe.healthy = true end
		assert.same({ true, 3 }, { table.unpack(summary(f), 1, 2) })
		assert.equal("probe-failed", problems.of { facts = f }[1].cause)
	end)

	it("expects no cluster on an empty node that knows of none", function()
		local f = build.facts("a", "abc")
		assert.is_false(health.expected(f))
		f.data_dir.state = "member"
		assert.is_true(health.expected(f))
	end)
end)
