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

	it("begins anew where the time kept lies ahead: a clock was set back", function()
		local kept, told = build.journal(), list("abc", { c = "dead" })
		kept.dead_since[build.id "c"] = { at = NOW + 1, word = true }
		journal.note_dead(kept, cluster "abc", told, NOW)
		assert.equal(NOW, kept.dead_since[build.id "c"].at)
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
