-- What leads a node to a cluster. spec/reconcile/observe/secondary_spec.lua covers the weighing of evidence.
-- SPDX-License-Identifier: MIT
local affiliation = require "facts.affiliation"
local build = require "spec.support.build"
local conclude = require "facts.conclude"
local etcd = require "core.etcd"
local tokens = require "etcd.tokens"

describe("affiliation.founded_with", function()
	for name, case in pairs {
		["recognizes an adopted cluster's literal token"] = { "t", true },
		["recognizes a cluster that has grown"] = { tokens.bootstrap("t", { "a" }), true },
		["finds a removed initial member among the instances"] = { tokens.bootstrap("t", { "a", "b", "d" }), true },
		["rejects another token"] = { tokens.bootstrap("u", { "a", "b", "c" }), false },
	} do
		it(name, function()
			local members = build.members("abc", { c = { name = "", peer_urls = {} } })
			members[1].id = select(2, etcd.identify(build.founders "a", case[1]))[1]
			assert.equal(case[2], affiliation.founded_with("t", members, build.instances "abde"))
		end)
	end
end)

-- The members a and b respond at remembered addresses, and c and d are stopped. This node always has the name c.
describe("affiliation.is_listed", function()
	for name, case in pairs {
		["rejects a copy"] = { at = "z", lists = "xy", is = false },
		["rejects a copy that lists only itself"] = { at = "z", lists = "", is = false },
		["rejects a copy whose discovery fails"] = { at = "z", is = false },
		["rejects a copy whose peer has a stopped member's address"] = { at = "z", lists = "d", renamed = true, is = false },
		["rejects a node that now lists another cluster's instances"] = { at = "c", lists = "xy", is = false },
		["rejects a copy whose peer has started"] = { at = "z", lists = "xy", started = true, is = false },
		["accepts a node that lists only itself"] = { at = "c", lists = "", is = true },
		["accepts that node after the removal of its member"] = { at = "c", lists = "", members = "ab", is = true },
		["accepts an unmoved node whose discovery fails"] = { at = "c", is = true },
		["accepts a node at a new address"] = { at = "z", lists = "a", renamed = true, is = true },
		["accepts a node whose seed is stopped"] = { at = "z", lists = "d", is = true },
	} do
		it(name, function()
			local f = build.facts(case.at, (case.lists or "") .. case.at)
			if case.renamed then f.inventory.instances[1].etcd_name = "other" end
			f.me.name, f.inventory = "c", case.lists and f.inventory
			for _, probe in pairs(build.voters("ab", case.members or "abcd")) do f.probes[probe.peer_url] = probe end
			f.probes["i-x"] = case.started and build.etcd("x", "no-quorum", build.members "abcd")
			assert.equal(case.is, affiliation.is_listed(conclude.facts(f), build.members(case.members or "abcd"), f.me))
		end)
	end
end)
