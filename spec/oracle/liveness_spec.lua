-- liveness.c answers policies with fewer conditions than the gate applies. If the two disagree, a policy proposes a
-- removal that is refused forever, or never proposes one that is safe.
-- SPDX-License-Identifier: MIT
local clusters = require "facts.clusters"
local families = require "spec.oracle.worlds"
local gate = require "core.gate"
local liveness = require "facts.liveness"
local oracle = require "spec.oracle.search"
local tables = require "util.tables"
local truth = require "spec.oracle.truth"

local function policy_verdict(f, member)
	local how = liveness.dead(member, f.inventory, f.cluster)
	if how == "absence" and liveness.strangers(f, member)[1] then return "unmatched" end
	-- The one difference: a member without a name is known only by its address, and the gate waits for a settled list.
	if member.name == "" and how and not clusters.settled(f.inventory) then return "alive" end
	return how and "dead" or "alive"
end

-- Returns nil if the rule decides on other grounds: it needs no proof for this node's own member, an idle learner or a
-- member that was scaled away.
local function gate_verdict(f, member)
	if tables.contains(f.inventory and f.inventory.scaled_away, member.id) then return nil end
	local permit, message = gate.check(f, { action = "remove", member = member.id }, {})
	if permit then return not member.learner and not clusters.is_mine(member, f.me, f.data_dir.claim) and "dead" or nil end
	if message:find "under another name" then return "unmatched" end
	return (message:find "discovery cannot confirm" or message:find "permanently lost") and "alive" or nil
end

describe("liveness", function()
	if not gate.off then
		pending "this is not the test build (make testbin)"
		return
	end

	it("is judged alike by a policy and by the gate in every world of the oracle", function()
		local seen, others = { alive = 0, dead = 0, unmatched = 0 }, {}
		for _, rule in ipairs(gate.rules()) do others[#others + 1] = rule.name ~= "not-proven-dead" and rule.name or nil end
		gate.off(table.unpack(others))
		finally(function() gate.off() end)
		local function compare(world)
			local f = truth.see(world)
			f.cluster = clusters.one_quorum(clusters.clusters(f.probes, f.me))
			for _, member in ipairs(f.cluster and f.cluster.members or {}) do
				local policy, verdict = policy_verdict(f, member), gate_verdict(f, member)
				if verdict and policy ~= verdict then
					error(("member %q is %s to a policy and %s to the gate\n%s"):format(member.name, policy, verdict,
						oracle.describe(world)))
				end
				if verdict then seen[verdict] = seen[verdict] + 1 end
			end
		end
		for _, name in ipairs(families.order) do families[name](compare) end
		for verdict, count in pairs(seen) do assert.is_true(count > 10, verdict) end
	end)
end)
