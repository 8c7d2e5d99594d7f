-- Which members the rule foreign-cluster takes as evidence. spec/oracle/adoption.lua covers tokens and journals.
-- SPDX-License-Identifier: MIT
local affiliation = require "facts.affiliation"
local build = require "spec.support.build"
local conclude = require "facts.conclude"
local gate = require "core.gate"
local situations = require "spec.support.cluster_evidence"

local TOKENS = { another = { own = "1", recorded = "2" }, ["an unreadable"] = { own = "1", unknown = "timed out" } }

-- Returns the rule's refusal for the empty node d, which sees the running members a, b and c and lists some of them.
local function refusal(token, listed, members)
	local f = build.facts("d", listed .. "d")
	for i, name in ipairs { "a", "b", "c" } do
		local probe = build.etcd(name, members[i].learner and "learner" or "quorum", members)
		if not listed:find(name) then probe.key = probe.peer_url end
		f.probes[probe.key] = probe
	end
	f.partial_list = token
	return (gate.foreign_cluster(conclude.facts(f)))
end

for kind, token in pairs(TOKENS) do
	describe(("a cluster with %s token"):format(kind), function()
		it("is refused for an unlisted voter, but not for an unlisted learner", function()
			assert.matches("neighbour's", refusal(token, "ab", build.members "abc"))
			assert.is_nil(refusal(token, "ab", build.members("abc", { c = { learner = true } })))
		end)

		it("is not refused if this node has moved its data aside to join it", function()
			assert.is_nil(refusal(build.with({ successor = true }, token), "ab", build.members "abc"))
		end)

		it("is not refused for an unlisted voter that is down", function()
			assert.is_nil(refusal(token, "abc", build.members "abce"))
		end)

		for role, learner in pairs { voter = false, learner = true } do
			it("is not refused if it has this node's entry as a " .. role, function()
				local function with_entry(name)
					return refusal(token, "ab", build.members("abcd", { d = { learner = learner, name = name } }))
				end
				assert.is_nil(with_entry "d")
				assert.is_nil(with_entry "")
				assert.matches("neighbour's", with_entry "other")
			end)
		end
	end)
end

describe("the gate's own evidence for a cluster with another token", function()
	it("is the Lua evidence `started`, `asked_remove` and `ordered`, or `peer_url` without another name", function()
		for seed = 1, 500 do
			local f, successor = situations.random(seed)
			local e = affiliation.evidence(f, successor)[build.CLUSTER] or {}
			f.partial_list = build.with({ successor = e.ordered }, TOKENS.another)
			local accepted = e.started or e.asked_remove or e.ordered or e.peer_url and f.cluster.members[3].name ~= "other"
			assert.equal(accepted or false, gate.foreign_cluster(f) == nil, "seed " .. seed)
		end
	end)

	it("includes a member whose host name resolves to this node, which is no Lua evidence", function()
		local f = situations.of {}
		f.partial_list = TOKENS.another
		for _, probe in pairs(f.probes) do probe.members[3] = build.member("d", { peer_urls = { "http://d.example:2380" } }) end
		assert.matches("neighbour's", (gate.foreign_cluster(conclude.facts(f))))
		f.inventory.resolved = { ["d.example"] = { build.address "d" } }
		assert.is_nil(gate.foreign_cluster(f))
		assert.is_nil(affiliation.evidence(f)[build.CLUSTER])
	end)
end)

describe("the refusal of a neighbour's cluster", function()
	local members = build.members("abc", { a = { learner = true } })

	it("names the unlisted voter, and not a learner before it", function()
		assert.matches("its running voter c ", refusal(TOKENS.another, "b", members))
	end)

	it("names the listed learners too among the nodes to remove", function()
		assert.matches("`discover`: i-a i-b.", refusal(TOKENS.another, "ab", members), 1, true)
	end)

	it("advises removing no nodes if none is listed", function()
		assert.matches("%. To join it, set", refusal(TOKENS.another, "", members))
	end)
end)
