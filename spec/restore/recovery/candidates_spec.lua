-- Which nodes may have the newest log, with fake member lists.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local fresh = require "spec.support.fresh"

local function undecided(lists)
	local candidates = fresh("restore.recovery.candidates", {
		["etcd.storage.database"] = { members = function() return build.members(lists.stored) end },
		["reconcile.observe.known_members"] = { recall = function() return lists.known and build.members(lists.known) end },
	})
	local f = build.facts("a", "ab")
	f.data_dir, f.recovery = { cluster_id = build.CLUSTER }, { progress = {}, ceiling = 3 }
	f.clusters = { { id = build.CLUSTER, members = build.members(lists.served) } }
	f.probes = { ["i-b"] = { name = "b", peer_url = build.url "b", verdict = "refused" } }
	return candidates.undecided(candidates.find({ place = {} }, f, true))
end

describe("a stopped survivor", function()
	it("is a candidate if two members are no majority", function()
		assert.equal("a, b", undecided { served = "abcd", stored = "abc" })
		assert.equal("a, b", undecided { served = "", stored = "abcd" })
	end)

	it("is a candidate while a restarted etcd replays a shorter member list", function()
		assert.equal("a, b", undecided { served = "abd", stored = "abcd", known = "abcd" })
	end)

	it("is no candidate among three members, even if one stored list is outdated", function()
		assert.is_nil(undecided { served = "abc", stored = "abcdef", known = "abc" })
		assert.is_nil(undecided { served = "abc", stored = "abcdef" })
		assert.is_nil(undecided { served = "abc", stored = "abc", known = "abcde" })
	end)
end)
