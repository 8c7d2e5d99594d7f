-- A node that would join a cluster which it lists only in part.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local conclude = require "facts.conclude"
local fresh = require "spec.support.fresh"
local plan = require "sdk.plan"
local reconcile = require "reconcile.reconcile"
local steady = require "policies.steady"

describe("a node whose list lacks a running voter", function()
	local response
	local token_record = fresh("etcd.token_record",
		{ ["etcd.lease"] = { key = function() end, read = function() return table.unpack(response, 1, 3) end } })
	local partial_list = fresh("reconcile.observe.partial_list",
		{ ["etcd.token_record"] = token_record, ["etcd.gateway"] = { via = function() end } })

	local function record(token, cluster_id)
		return { sha256 = token_record.digest { token = token }, cluster_id = cluster_id or plan.hex(build.CLUSTER) }
	end

	local function judge(listed, desired, change)
		local f = build.facts("d", listed)
		f.probes, f.desired = build.voters("ac", "ac"), desired
		if change then change(f) end
		partial_list.observe({ policy = {}, overrides = {} }, conclude.facts(f))
		return assert(reconcile.judge({ propose = steady.decide }, f))
	end

	for name, case in pairs {
		["the same token"] = { "joins", record "t" },
		["another token"] = { "is refused", record "other" },
		["no record"] = { "warns", false },
		["a record that came with a restore"] = { "warns", record("other", "7") },
		["a damaged record"] = { "warns", { cluster_id = plan.hex(build.CLUSTER), sha256 = 7 } },
		["no access to the record"] = { "warns", nil, "permission denied", "auth" },
		["no response"] = { "is refused", nil, "timed out", "timeout" },
	} do
		it(("%s if it finds %s"):format(case[1], name), function()
			response = { table.unpack(case, 2, 4) }
			local turn = judge "cde"
			assert.equal(case[1], turn.refusal and "is refused" or turn.plan.warn and "warns" or "joins")
			assert.equal("add", turn.action)
		end)
	end

	it("names a full neighbour instead of advising to make room there", function()
		response = { record "other" }
		assert.matches(plan.hex(build.CLUSTER) .. " is a neighbour's.*`discover`: i%-c%. ", judge("cd", 2).plan.reason)
	end)

	it("advises making room only in a cluster that has its token, or that it has been a member of", function()
		local DOUBT, ROOM = "take i%-c out of this node's list", "raise the desired size"
		response = { false }
		assert.matches(DOUBT, judge("cd", 2).plan.advice)
		assert.matches(ROOM, judge("cd", 2, function(f) f.journal.clusters = { build.CLUSTER } end).plan.advice)
		response = { record "etcd-cluster" }
		assert.matches(DOUBT, judge("cd", 2, function(f) f.me.token = "etcd-cluster" end).plan.advice)
		response = { record "t" }
		assert.matches(ROOM, judge("cd", 2).plan.advice)
	end)

	it("warns and joins if it sets no token", function()
		response = { record "other" }
		local turn = judge("cde", 3, function(f) f.me.token = "etcd-cluster" end)
		assert.truthy(turn.permit and turn.plan.warn)
	end)

	it("replaces a stopped member with its name only if that also has its address", function()
		response = { record "other" }
		for node, action in pairs { d = "remove", b = "wait" } do
			assert.equal(action, judge("cde", 3, function(f)
				for _, probe in pairs(f.probes) do table.insert(probe.members, build.member(node, { name = "d" })) end
			end).action)
		end
	end)

	it("reads no record once its list is complete", function()
		response = nil
		assert.truthy(judge("acd").permit)
	end)
end)
