-- keep.resize: when a successor joins, when a leaving member retires, and what the safety gate makes of both.
-- SPDX-License-Identifier: MIT
local replacement = require "reconcile.replacement"
local steady = require "policies.steady"
local testing = require "testing"

-- Members are single letters.  Instances are live unless `states` says otherwise.
local function facts_of(me, members, desired, states, more)
	local given = { me = me, members = {}, machines = { [me] = "live" }, answers = {}, desired = desired, resize = true }
	for name in members:gmatch "." do
		table.insert(given.members, { name = name, learner = name == "l" })
		given.machines[name] = "live"
	end
	for name, state in pairs(states) do given.machines[name] = state end
	if members:find(me) then given.disk, given.supervised = "member", true end
	for key, value in pairs(more or {}) do given[key] = value end
	if given.disk then given.answers[me] = "quorum" end
	return testing.facts(given)
end

local function refused_by(f, plan)
	return (select(3, testing.judge(f, plan)))
end

local A, AB = { a = "leaving" }, { a = "leaving", b = "leaving" }

describe("a successor", function()
	for _, case in ipairs {
		{ "joins beside a leaving node", "add", "abc", 3, A },
		{ "joins a single leaving node", "add", "a", 1, A },
		{ "joins while the provider holds its launch", "add", "abc", 3, { x = "booting" } },
		{ "waits while no node is leaving", "wait", "abc", 3, {} },
		{ "waits if the leaving instance is not a member", "wait", "abc", 3, { y = "leaving" } },
		{ "waits while there is an extra voter", "wait", "abcd", 3, AB },
		{ "waits while there is a learner", "wait", "abcl", 3, AB, { answers = { l = "refused" } } },
		{ "waits while a voter is down", "wait", "abc", 3, A, { answers = { b = "refused" } } },
		{ "waits if it is leaving too", "wait", "abc", 3, { a = "leaving", x = "leaving" } },
		{ "waits without keep.resize", "wait", "abc", 3, A, { resize = false } },
	} do
		it(case[1], function()
			local f = facts_of("x", table.unpack(case, 3))
			local plan = steady.decide(f)
			assert.same({ case[2], case[2] == "add" or nil }, { plan.action, plan.learner })
			assert.is_true(testing.judge(f, plan))
		end)
	end

	it("is refused as a voter, as a second extra member, and while paused", function()
		local learner = { action = "add", learner = true }
		assert.equal("resize", refused_by(facts_of("x", "abc", 3, A), { action = "add" }))
		assert.equal("resize", refused_by(facts_of("x", "abcd", 3, AB), learner))
		assert.equal("paused", refused_by(facts_of("x", "abc", 3, A, { paused = true }), learner))
	end)
end)

describe("a member", function()
	local function retire(f) return { action = "retire", member = f.data_dir.member_id } end

	-- Title, the policy's action, the rule that refuses `retire`, and the facts.
	for _, case in ipairs {
		{ "retires once its successor votes", "retire", false, "abcd", 3, A },
		{ "retires when the desired size drops", "retire", false, "abcde", 3, AB },
		{ "retires down to one", "retire", false, "ab", 1, A },
		{ "retires although another surplus voter is down", "retire", false, "abcde", 3, AB, { answers = { b = "refused" } } },
		{ "stays without a successor", "wait", "resize", "abc", 3, A },
		{ "stays while its successor is a learner", "wait", "pending", "abcl", 3, A },
		{ "stays while a needed voter is down", "wait", "resize", "abcd", 3, A, { answers = { b = "refused" } } },
		{ "stays if it is the last", "wait", "data-dir", "a", 0, A },
		{ "stays if only the desired size dropped", "start", "resize", "abcde", 1, {} },
		{ "stays if another node is leaving", "start", "resize", "abcd", 3, { b = "leaving" } },
		{ "stays without keep.resize", "start", "resize", "abcd", 3, A, { resize = false } },
		{ "stays if quorum needs it", "retire", "quorum-after", "abc", 1, AB, { answers = { b = "refused" } } },
		{ "stays while paused", "retire", "paused", "abcd", 3, A, { paused = true } },
		{ "stays on an incomplete list", "retire", "resize", "abcd", 3, A, { list = { complete = false } } },
		{ "is not retired by `run`", "start", false, "abcd", 3, A, { supervised = false } },
	} do
		it(case[1], function()
			local f = facts_of("a", table.unpack(case, 4))
			assert.same({ case[2], case[3] }, { steady.decide(f).action, refused_by(f, retire(f)) or false })
		end)
	end

	it("stays until the list has settled and the desired size is known", function()
		for _, change in ipairs { function(f) f.inventory.lag = 15 end, function(f) f.desired = nil end } do
			local f = facts_of("a", "abcd", 3, A)
			change(f)
			assert.same({ "wait", "resize" }, { steady.decide(f).action, refused_by(f, retire(f)) })
		end
	end)

	it("cannot be removed by another node because it is leaving", function()
		local f = facts_of("a", "abcd", 3, AB)
		assert.equal("data-dir", refused_by(f, { action = "retire", member = f.probes.b.member_id }))
		assert.equal("not-proven-dead", refused_by(f, { action = "remove", member = f.probes.b.member_id }))
	end)
end)

describe("a launch hook", function()
	it("releases one extra voter, while finish --gate still waits", function()
		local f = facts_of("a", "abcd", 3, { a = "booting" })
		assert.is_nil(replacement.refusal(f))
		assert.equal("wait", replacement.decide(f).action)
		assert.is_nil(replacement.refusal(facts_of("a", "ab", 1, { a = "booting" })))
	end)

	it("holds an instance in any other oversized cluster", function()
		assert.matches("learner", replacement.refusal(facts_of("a", "abcl", 3, {})))
		assert.matches("5 members", replacement.refusal(facts_of("a", "abcde", 3, {})))
		assert.matches("4 members", replacement.refusal(facts_of("a", "abcd", 3, {}, { resize = false })))
	end)
end)
