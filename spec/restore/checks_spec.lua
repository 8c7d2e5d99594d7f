-- Checks of `restore --cluster` whose conditions are hard to reach on real etcd.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local checks = require "restore.checks"
local scratch = require "spec.support.scratch"

local FULL_DISK, SURPLUS, UNKNOWN = 2, 9, 99 -- as nodes report them

describe("restore --cluster", function()
	local job, b

	before_each(function()
		local probes = {}
		for name in ("abc"):gmatch "." do probes["i-" .. name] = build.etcd(name, "quorum", build.members "abc") end
		b = { name = "b", peer_url = build.url "b", listed = true }
		job = { form = "cluster", facts = build.seen(probes), options = { backup = "x" }, choice = {}, scope = { nodes = { b } },
			run = { policy = { path = "p.lua", state_dir = "/nonexistent", backup = { continuous = 10 } } } }
	end)

	it("is refused for an obstacle that only a newer release knows, but not for one of an unlisted node", function()
		b.obstacle = UNKNOWN
		assert.matches("node b could not join.*%[cannot%-join%]", (checks.refusal(job, "stopped")))
		b.listed = nil
		assert.is_nil(checks.refusal(job, "stopped"))
	end)

	it("only warns of an obstacle if the old cluster has no quorum", function()
		b.obstacle, job.facts.cluster = FULL_DISK, nil
		local logged, refusal = scratch.logged(checks.refusal, job, "stopped")
		assert.is_nil(refusal)
		assert.matches("node b could not join.*free space", logged[1])
	end)

	it("accepts a smaller size on another node only if this node also wants the cluster to shrink", function()
		b.obstacle, job.facts.desired = SURPLUS, 3
		assert.matches("too small a size", (checks.refusal(job, "stopped")))
		job.facts.desired = 2
		assert.is_nil(checks.refusal(job, "stopped"))
	end)

	it("is refused during an upgrade if the new cluster's version would exclude a node", function()
		job.facts.me.etcd_version, job.facts.probes["i-b"].version = "3.6.1", "3.5.9"
		assert.matches("node b could not join.*runs etcd 3.5.9", (checks.refusal(job, "stopped")))
	end)

	it("waits for the coordinator's next upload if the time falls among writes that were just drained", function()
		job.choice.point = { late_until = job.facts.now - 3 }
		assert.matches("again in 12 s", (checks.refusal(job, "chosen")))
		job.choice.point.late_until = job.facts.now - 15
		assert.matches("no supervisor", (checks.refusal(job, "chosen")))
	end)
end)
