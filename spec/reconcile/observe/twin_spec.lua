-- A copy of a member's disk that has seen the original.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local data = require "policies.rules.data"
local probes = require "reconcile.observe.probes"
local states = require "etcd.storage.state"

describe("a stopped node that has seen another etcd as its member", function()
	local run

	-- Returns the action for intact data. `members` is the original's list, if that responds.
	local function pass(members, locked)
		local f = build.facts("d", "d")
		f.data_dir = { state = "member", path = "/d", cluster_id = build.CLUSTER, member_id = build.id "a", locked = locked }
		f.probes.a = members and build.probe("a", "quorum",
			{ cluster_id = build.CLUSTER, member_id = build.id "a", members = build.members(members) })
		probes.recall_twin(run, f)
		return data.intact(f).action
	end

	before_each(function() run = { state = states.open("/nonexistent", { readonly = true }) } end)

	it("does not start when it is cut off, until its etcd has run again", function()
		assert.equal("start", pass())
		pass "abc"
		assert.equal("wait", pass())
		pass(nil, true)
		assert.equal("start", pass())
	end)

	it("starts in a cluster of one, where no other member could ever respond", function()
		pass "a"
		assert.equal("start", pass())
	end)
end)
