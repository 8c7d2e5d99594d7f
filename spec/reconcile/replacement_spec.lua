-- Whether the next machine may be replaced: only where every wanted member is a healthy voter and nothing is under way.
-- SPDX-License-Identifier: MIT
local build = require "testing.facts"
local replacing = require "reconcile.replacement"

-- Facts of machine a, on which a voter runs; change: what is otherwise than in a healthy cluster of these machines.
local function seen(names, change)
	local machines, members, answers = {}, {}, {}
	for name in names:gmatch "%l" do
		machines[name], answers[name] = "live", "quorum"
		table.insert(members, name)
	end
	local words = { machines = machines, me = "a", disk = "member", members = members, answers = answers, desired = #members }
	if change.words then change.words(words) end
	local f = build.facts(words)
	if change.facts then change.facts(f) end
	return f
end

local function words(change) return { words = change } end
local function after(change) return { facts = change } end

local cases = {
	{ "three healthy voters, as wanted", "abc", {}, "start", "ready to replace" },
	{ "five of them", "abcde", {}, "start", "ready to replace" },
	{ "a machine that is held back in its launch", "abc", words(function(w) w.machines.c = "booting" end), "start" },
	{ "a voter that is silent", "abc", words(function(w) w.answers.c = "refused" end), "wait", "c %(.+%) is unhealthy" },
	{ "a machine that its group takes away", "abc", words(function(w) w.machines.b = "leaving" end), "wait", "b .+ terminating" },
	{ "a dead machine whose member is still there", "abc",
		words(function(w) w.machines.b, w.answers.b = "dead", nil end), "wait", "b .+ is unhealthy" },
	{ "followers that cannot reach each other", "abc", after(function(f) f.probes.b.peers, f.probes.c.peers = {}, {} end),
		"wait", "cannot reach each other" },
	{ "a learner", "abc", after(function(f) f.cluster.members[3].learner = true end), "wait", "is still a learner" },
	{ "an alarm", "abc", after(function(f) f.cluster.alarms = { { alarm = "NOSPACE" } } end), "wait", "NOSPACE" },
	{ "a downgrade", "abc", after(function(f) f.probes.b.downgrading = true end), "wait", "downgrade is in progress" },
	{ "a cluster that does not yet work as the version that all its members have", "abc", after(function(f)
		f.cluster.version = "3.5.0"
		for _, probe in pairs(f.probes) do probe.version = "3.6.1" end
	end), "wait", "version is still 3%.5%.0" },
	{ "a member that still has the older version", "abc", after(function(f)
		f.cluster.version = "3.5.0"
		for _, probe in pairs(f.probes) do probe.version = "3.6.1" end
		f.probes.c.version = "3.5.9"
	end), "start" },
	{ "a member of no listed machine", "abc", after(function(f) f.cluster.members[2].instance = nil end), "wait", "no instance" },
	{ "a cluster that is to grow", "abc", words(function(w) w.desired = 5 end), "wait", "has 3 members, but the desired size is 5" },
	{ "a cluster that is to shrink", "abcde", words(function(w) w.desired = 3 end), "wait", "has 5 members, but the desired size is 3; run etcd%-bootstrap leave" },
	{ "a list that is unknown", "abc",
		after(function(f) f.inventory, f.inventory_why = nil, "no answer" end), "wait", "discovery failed: no answer" },
	{ "a resize in progress", "abcd", after(function(f) f.desired, f.resize = 3, true end), "wait", "supervise` to remove the extra member" },
	{ "a size that nobody knows", "abc", after(function(f) f.desired = nil end), "fail", "set the policy key `size`" },
	{ "a cluster of one", "a", {}, "fail", "loses quorum when one" },
	{ "a cluster of two", "ab", {}, "fail", "loses quorum when one" },
	{ "an etcd here that does not run", "abc", words(function(w) w.answers.a = "refused" end), "wait", "is not responding yet" },
}

describe("the next machine", function()
	for _, case in ipairs(cases) do
		local what, names, change, action, reason = table.unpack(case)
		it(("%s be replaced with %s"):format(action == "start" and "may" or "must not", what), function()
			local plan = replacing.decide(seen(names, change))
			assert.equal(action, plan.action, plan.reason)
			assert.matches(reason or "", plan.reason)
		end)
	end

	it("must not be replaced where two clusters have quorum, which is told by its own status", function()
		local f = seen("abc", {})
		local other = setmetatable({ id = "7" }, { __index = f.cluster })
		f.clusters, f.cluster = { f.cluster, other }, nil
		assert.equal(5, replacing.decide(f).exit)
	end)
end)
