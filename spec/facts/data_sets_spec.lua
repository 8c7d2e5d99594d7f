-- Etcds that have one cluster ID but separate data.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local clusters = require "facts.clusters"
local conclude = require "facts.conclude"
local etcd = require "core.etcd"
local gate = require "core.gate"
local steady = require "policies.steady"

local LOCALHOST = "http://localhost:2380"
local ID = etcd.identify({ { name = "default", peer_urls = { LOCALHOST } } }, "etcd-cluster")

local function voter(name, members, verdict)
	return build.etcd(name, verdict or "quorum", build.members(members), ID)
end

-- A single etcd on this node, with the member ID of node a.
local function single(name, peer_url, client_url)
	local member = build.member("a", { peer_urls = { peer_url or LOCALHOST }, client_urls = { client_url or build.client(name) } })
	return build.with(build.etcd(name, "quorum", { member }, ID), { member_id = member.id })
end

local function unlisted(probe, url)
	return build.with(probe, { key = url or probe.peer_url, peer_url = url })
end

local function facts(me, probes, member)
	local f = build.facts(me, "abcd")
	f.data_dir = { state = "member", why = "", cluster_id = ID, member_id = build.id(member or "a") }
	for _, probe in ipairs(probes) do f.probes[probe.key] = probe end
	return conclude.facts(f)
end

describe("etcds with one cluster ID", function()
	local anywhere = "http://0.0.0.0:2379"
	for name, case in pairs {
		["three began with the defaults"] = { 3, single "a", single "b", single "c", unlisted(single "b", LOCALHOST) },
		["two also publish the same client URL"] = { 2, single("a", nil, anywhere), single("b", nil, anywhere) },
		["a copy reaches its unlisted original"] = { 2, single("a", build.url "x"), unlisted(single("x", build.url "x")) },
		["one has grown, and another is new"] = { 2, voter("a", "ab"), voter("b", "ab"), single "c" },
		["the grown one's first member is down"] = { 2, voter("b", "abc"), voter("c", "abc"), single "d" },
		["the grown one's first member is gone"] = { 2, voter("b", "bc"), voter("c", "bc"), single "a" },
		["one node is listed at two addresses"] = { 1, single("a", build.url "a"), single("b", build.url "a", build.client "a") },
		["one etcd responds at two URLs"] = { 1, single "a", unlisted(single "a", LOCALHOST) },
		["a member was removed between two probes"] = { 1, voter("a", "a"), voter("b", "ab") },
	} do
		it(("are %d clusters if %s"):format(case[1], name), function()
			local f = facts("a", { table.unpack(case, 2) })
			assert.equal(case[1], #f.clusters)
			assert.equal(case[1] > 1, clusters.two_with_quorum(f))
			assert.equal(case[1] > 1, select(3, gate.check(f, { action = "add", learner = true })) == "rivals")
		end)
	end

	for name, case in pairs {
		["it alone is registered at its URL"] = { true, single("a", build.url "a"), single "b" },
		["it has peers"] = { true, voter("a", "ac"), single("b", build.url "b") },
		["neither is registered"] = { false, single "a", single "b", unlisted(single "a", LOCALHOST) },
		["both are registered"] = { false, single("a", build.url "a"), single("b", build.url "b") },
		["the other has peers"] = { false, single("a", build.url "a"), voter("b", "bc") },
	} do
		it(("%s the local one to its supervisor if %s"):format(case[1] and "leave" or "do not leave", name), function()
			local f = facts("a", { table.unpack(case, 2) })
			conclude.own_cluster(f)
			assert.same(case[1] and { build.client "a" } or nil, f.cluster and f.cluster.endpoints)
			assert.equal(case[1], f.probes["i-b"].cluster_id == nil)
			assert.equal("rivals", (select(3, gate.check(f, { action = "add", learner = true }))))
		end)
	end

	it("do not lend their quorum to a local etcd that has none", function()
		assert.is_nil(facts("a", { voter("a", "abc", "no-quorum"), single "d" }).cluster)
	end)

	for name, case in pairs {
		["has never had a peer"] = { "start", LOCALHOST },
		["has never known it"] = { "start", build.url "d", true },
		["may have removed it"] = { "aside", build.url "d" },
	} do
		it(("lead to `%s` if a single one lacks this node's member and %s"):format(case[1], name), function()
			local f = facts("b", { build.with(single("d", case[2]), { unrelated = case[3] }) }, "b")
			assert.equal(case[1], steady.decide(f).action)
			for _, action in ipairs { "start", "aside" } do
				assert.equal(action == case[1], gate.check(f, { action = action }) ~= nil, action)
			end
		end)
	end
end)
