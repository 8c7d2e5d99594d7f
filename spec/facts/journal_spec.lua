-- What is remembered over runs: since when machines are dead and learners pending, and whose removal was asked for.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local journal = require "facts.journal"

local NOW <const> = 1000

local function cluster(names, more)
	return { id = build.CLUSTER, members = build.members(names, more) }
end

-- A list that is settled: nobody in it but these.
local function list(names, states, more)
	return build.inventory("a", names, states, more)
end

describe("the grace period of an absent voter that never started", function()
	local kept
	before_each(function() kept = build.journal() end)

	-- Returns when it began, after a pass that sees these instances, and this probe besides those of a and b.
	local function since(now, listed, probe)
		local f = build.seen(build.voters "ab", listed, nil, { gone = "unknown" })
		build.with(build.with(f.cluster.members[3], build.UNSTARTED), { name = "" })
		if probe then f.probes[probe.key] = probe end
		journal.note_dead(kept, f.cluster, f.inventory, now)
		journal.note_doubts(kept, f)
		return (kept.dead_since[build.id "c"] or {}).at
	end

	for doubt, seen in pairs {
		["an instance has its address"] = { "abc" },
		["an instance is unmatched"] = { "abe" },
		["it responds"] = { "ab", build.etcd("c", "no-quorum", {}) },
	} do
		it("begins again after " .. doubt, function()
			assert.same({ 1, 1 }, { since(1, "ab"), since(2, "ab") })
			assert.is_nil(since(3, table.unpack(seen)))
			assert.equal(4, since(4, "ab"))
		end)
	end

	it("continues while a node that was seen to be empty restarts", function()
		local waiting = build.probe("e", "waiting", { answer = build.blank "e" })
		assert.same({ 1, 1, 1 }, { since(1, "abe", waiting), since(2, "abe"), since(3, "abe", waiting) })
	end)
end)

describe("a grace period", function()
	local C, kept, responded = build.id "c", nil, nil
	before_each(function() kept, responded = build.journal(), {} end)

	local function absent(responding) return build.seen(build.voters(responding), "ab") end

	local function listed(responding, state, since)
		local f = build.seen(build.voters(responding), "abc", { c = state })
		f.inventory.instances[3].since = since
		return f
	end

	-- Returns how long c has been gone after a pass at this monotonic time. The wall clock is wrong by `skew`.
	local function elapsed(clock, f, skew)
		local now = NOW + clock + (skew or 0)
		journal.note_timers(kept, f, { now = now, clock = clock }, responded)
		return kept.dead_since[C] and now - kept.dead_since[C].at
	end

	for sign, observe in pairs {
		["responds"] = function() return absent "abc" end,
		["responds while the provider fails"] = function() return absent "abc", "inventory" end,
		["responds without quorum"] = function() return absent "abc", "cluster" end,
		["responds and is listed as alive"] = function() return listed("abc", "live") end,
		["is listed as alive"] = function() return listed("ab", "live") end,
		["is listed as alive without quorum"] = function() return listed("ab", "live"), "cluster" end,
	} do
		it("begins again after the member " .. sign, function()
			assert.same({ 0, 9 }, { elapsed(1, absent "ab"), elapsed(10, absent "ab") })
			local f, unknown = observe()
			if unknown then f[unknown] = nil end
			assert.is_nil(elapsed(20, f))
			responded = {}
			local dead = listed("ab", "dead", sign:find "^responds" and 1 or 0) -- only a response disproves `since`
			assert.same({ 0, 5 }, { elapsed(90, dead), elapsed(95, dead) })
		end)
	end

	it("is cancelled by the member's own list in a restart, but not by another's", function()
		elapsed(1, absent "ab")
		for _, name in ipairs { "b", "c" } do
			local probe = build.probe(name, "unknown", { members = build.members "abc" })
			journal.note_alive(kept, { quick = true, probes = { probe }, clusters = {} })
			assert.equal(name == "c", kept.dead_since[C] == nil)
		end
	end)

	it("does not begin while the member of a terminated instance responds", function()
		assert.is_nil(elapsed(1, listed("abc", "dead", 1)))
		responded = {}
		assert.equal(0, elapsed(50, listed("ab", "dead", 1)))
	end)

	it("begins at the provider's time, but not before the last response", function()
		elapsed(10, listed("abc", "live"))
		assert.equal(30, elapsed(50, listed("ab", "dead", NOW + 20)))
		kept = build.journal()
		assert.equal(40, elapsed(50, listed("ab", "dead", 1)))
	end)

	it("begins once if the provider's time is in the future", function()
		local f = listed("ab", "dead", NOW + 18000)
		assert.same({ 0, 60 }, { elapsed(1, f), elapsed(61, f) })
	end)

	it("keeps its length when the clock is set", function()
		local f = listed("ab", "dead", NOW)
		assert.same({ 1, 2, 3 }, { elapsed(1, f), elapsed(2, f, 18000), elapsed(3, f, -900) })
	end)

	it("begins again once after a reboot", function()
		local f = absent "ab"
		assert.same({ 0, 0, 7 }, { elapsed(500, f), elapsed(10, f, 520), elapsed(17, f, 520) })
	end)

	it("is not shortened when the disk moves to a host with a longer uptime", function()
		assert.equal(0, elapsed(10, absent "ab"))
		responded = {}
		assert.equal(5, elapsed(90015, absent "ab", -90000))
	end)

	it("continues if 0.6.0 saved it", function()
		kept.dead_since[C] = { at = NOW - 30, word = false }
		assert.same({ 31, 38 }, { elapsed(1, absent "ab"), elapsed(8, absent "ab") })
	end)

	it("leaves the journal of a healthy cluster unchanged", function()
		elapsed(1, listed("abc", "live"))
		assert.same(build.journal(), kept)
	end)
end)

describe("journal.note_dead", function()
	it("begins at the state's own time where the provider knows it, else now", function()
		local kept, told = build.journal(), list("abc", { c = "dead" })
		journal.note_dead(kept, cluster "abc", told, NOW)
		assert.same({ [build.id "c"] = { at = NOW, word = true } }, kept.dead_since)
		told.instances[3].since = 900
		kept = build.journal()
		journal.note_dead(kept, cluster "abc", told, NOW)
		assert.equal(900, kept.dead_since[build.id "c"].at)
	end)

	it("goes on from what is known", function()
		local kept, told = build.journal(), list("abc", { c = "dead" })
		journal.note_dead(kept, cluster "abc", told, NOW)
		journal.note_dead(kept, cluster "abc", told, NOW)
		journal.note_dead(kept, cluster "abc", told, NOW + 50)
		assert.equal(NOW, kept.dead_since[build.id "c"].at)
	end)

	it("begins anew when the absence becomes the provider's word, or the other way round", function()
		local kept = build.journal()
		journal.note_dead(kept, cluster "abc", list "ab", NOW)
		assert.same({ at = NOW, word = false }, kept.dead_since[build.id "c"])
		journal.note_dead(kept, cluster "abc", list("abc", { c = "dead" }), NOW + 50)
		assert.same({ at = NOW + 50, word = true }, kept.dead_since[build.id "c"])
	end)

	it("keeps the time over a list that proves nothing yet, and forgets it when the machine lives", function()
		local kept = build.journal()
		journal.note_dead(kept, cluster "abc", list "ab", NOW)
		journal.note_dead(kept, cluster "abc", list("ab", nil, { same_since = 98 }), NOW + 1)
		assert.equal(NOW, kept.dead_since[build.id "c"].at)
		journal.note_dead(kept, cluster "abc", list "abc", NOW + 2)
		assert.same({}, kept.dead_since)
	end)

	it("forgets who is no member any more", function()
		local kept = build.journal()
		journal.note_dead(kept, cluster "abc", list "ab", NOW)
		journal.note_dead(kept, cluster "ab", list "ab", NOW + 1)
		assert.same({}, kept.dead_since)
	end)

	it("keeps all that it has while no cluster or no list is seen", function()
		local kept = build.journal()
		journal.note_dead(kept, cluster "abc", list "ab", NOW)
		journal.note_dead(kept, nil, list "abc", NOW + 1)
		journal.note_dead(kept, cluster "abc", nil, NOW + 1)
		assert.equal(NOW, kept.dead_since[build.id "c"].at)
	end)
end)

describe("journal.note_pending", function()
	local LEARNER <const> = { learner = true, started = false }

	it("notes learners that never started, and nobody else", function()
		local kept = build.journal()
		journal.note_pending(kept, cluster("abcd", { b = LEARNER, c = { learner = true }, d = { started = false } }), NOW)
		assert.same({ [build.id "b"] = NOW }, kept.pending_since)
		journal.note_pending(kept, cluster("ab", { b = LEARNER }), NOW + 9)
		assert.same({ [build.id "b"] = NOW }, kept.pending_since)
	end)

	it("begins anew where the time kept lies ahead", function()
		local kept = build.journal()
		kept.pending_since[build.id "b"] = NOW + 1
		journal.note_pending(kept, cluster("ab", { b = LEARNER }), NOW)
		assert.equal(NOW, kept.pending_since[build.id "b"])
		journal.note_pending(kept, cluster("ab", { b = LEARNER }), NOW)
	end)

	it("forgets who has started or is gone, and keeps all while no cluster is seen", function()
		local kept = build.journal()
		journal.note_pending(kept, cluster("ab", { b = LEARNER }), NOW)
		journal.note_pending(kept, nil, NOW)
		journal.note_pending(kept, cluster "ab", NOW)
		assert.same({}, kept.pending_since)
	end)
end)

describe("journal.asked_remove", function()
	it("knows a member of that cluster, by both ids", function()
		local kept = build.journal()
		kept.asked_remove = { { cluster_id = "1", member_id = "2" } }
		assert.is_true(journal.asked_remove(kept, "1", "2"))
		assert.is_false(journal.asked_remove(kept, "1", "3"))
		assert.is_false(journal.asked_remove(kept, "2", "2"))
	end)
end)
