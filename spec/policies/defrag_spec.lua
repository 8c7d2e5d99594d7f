-- The decisions of policies/rules/defrag.lua.
-- SPDX-License-Identifier: MIT
local fragmented = require "spec.support.fragmented"
local rule = require "policies.rules.defrag"

local SETTINGS = { min_free = 0.5, min_size = 100e6 }
local NOW = fragmented("a").now
local COMPACT = { db_size = 1e6, db_size_in_use = 1e6 }
local FULL = { alarms = { { alarm = "NOSPACE" } }, quota = 50e6, db_size = 50e6, db_size_in_use = 50e6, compactions = 1 }

local function outcome(f, state, settings)
	local plan = rule.decide(f, settings or SETTINGS, state or {})
	return plan and plan.action .. ": " .. plan.reason or "nothing"
end

local function tried(size, compactions)
	return { last = { at = NOW - 86400, db_size = size, db_size_in_use = size, compactions = compactions } }
end

describe("the defrag rule", function()
	for _, case in ipairs {
		{ "takes a follower at the threshold", "b", {}, "defrag: b " },
		{ "skips a file with too little unused", "b", { b = { db_size_in_use = 101e6 } }, "nothing" },
		{ "skips a small file", "b", { b = { db_size = 99e6, db_size_in_use = 1 } }, "nothing" },
		{ "lets the leader wait for followers", "a", { b = COMPACT }, "wait: member c .* first" },
		{ "takes the leader last", "a", { b = COMPACT, c = COMPACT }, "defrag: a " },
		{ "waits for an unreachable voter", "b", { c = { verdict = "unknown" } }, "wait: member c .* unreachable" },
		{ "waits for a lagging voter", "b", { all = { applied = 2000 }, c = { applied = 999 } }, "wait: member c .* caught up.* 1000 Raft entries" },
		{ "needs disk space", "b", {}, "refuse: not enough free disk.* 174 MB", { disk_free = 173e6 } },
		{ "backs off after a failure", "b", {}, "wait: .* 300 s .*EIO", { last = { at = NOW - 299, error = "EIO" } } },
		{ "retries a failure", "b", {}, "defrag", { last = { at = NOW - 300, error = "EIO" } } },
		{ "retries after the clock was set back", "b", {}, "defrag", { last = { at = NOW + 18000, error = "EIO" } } },
		{ "backs off if it gained nothing", "b", {}, "wait: .* of b .*too little.* 3600 s", { last = { at = NOW, db_size = 2e8, db_size_in_use = 1 } } },
		{ "ignores the thresholds under NOSPACE", "b", { all = FULL }, "defrag: b " },
		{ "keeps the leader last under NOSPACE", "a", { all = FULL }, "wait: .* first" },
		{ "does not repeat what did not help", "b", { all = FULL }, "refuse: .*etcdctl compact", tried(50e6, 1) },
		{ "tries again after a compaction", "b", { all = FULL }, "defrag", tried(50e6, 0) },
		{ "tries again after the file has grown", "b", { all = FULL }, "defrag", tried(44e6, 1) },
		{ "keeps the alarm near the quota", "b", { all = FULL, a = COMPACT, b = COMPACT, c = { db_size = 46e6 } }, "wait: member c " },
		{ "clears it safely under quota", "b", { all = FULL, a = COMPACT, b = COMPACT, c = { db_size = 45e6 } }, "disarm" },
		{ "clears it if the quota was disabled", "b", { all = { alarms = FULL.alarms, quota = -1 } }, "disarm" },
		{ "keeps it if a quota is unknown", "b", { all = { alarms = FULL.alarms } }, "wait: .*quota" },
		{ "refuses under CORRUPT", "b", { all = FULL, c = { alarms = { { alarm = "CORRUPT" } } } }, "refuse: alarm CORRUPT" },
	} do
		it(case[1], function()
			assert.matches("^" .. case[4], outcome(fragmented(case[2], case[3]), case[5]))
		end)
	end

	it("refuses or warns on versions with known corruption", function()
		for expected, versions in pairs {
			refuse = "3.2.32 3.3.18 3.4.0 3.4.3 3.5.0-rc.1 3.5.5 unknown",
			warning = "3.3.19 3.4.4 3.4.37 3.5.6 3.5.22 3.6.4", defrag = "3.4.38 3.5.23 3.6.5 3.7.0 3.10.0",
		} do
			for version in versions:gmatch "%S+" do
				local plan = assert(rule.decide(fragmented("b", { b = { version = version } }), SETTINGS, {}))
				assert.equal(expected, plan.warning and "warning" or plan.action, version)
			end
		end
	end)

	it("leaves a nearly empty file alone whatever the thresholds", function()
		local f = fragmented("b", { b = { db_size = 40960, db_size_in_use = 16384 } })
		assert.equal("nothing", outcome(f, {}, { min_free = 0.01, min_size = 0 }))
	end)

	it("waits for a learner and refuses while paused", function()
		local f = fragmented "b"
		f.cluster.members[1].learner = true
		assert.matches("^wait: .*learner", outcome(f))
		f.paused = true
		assert.matches("^refuse: .*paused", outcome(f))
	end)

	it("takes every member once for the command, the leader last", function()
		local f, ids = fragmented("a", { all = COMPACT })
		local state, last = { done = {} }, nil
		for _ = 1, 3 do
			last = assert(rule.decide(f, SETTINGS, state).member)
			state.done[last] = true
		end
		assert.same({ ids.a, "nothing" }, { last, outcome(f, state) })
	end)
end)
