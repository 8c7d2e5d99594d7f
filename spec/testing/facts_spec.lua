-- The worlds that testing.facts makes of a few words: who answers what, and what follows where a test does not say.
-- SPDX-License-Identifier: MIT
local build = require "testing.facts"
local conclude = require "facts.conclude"
local etcd = require "core.etcd"

local function url(n) return "http://10.0.0.1" .. n .. ":2380" end
local function client(n) return "http://10.0.0.1" .. n .. ":2379" end

local LIVE <const> = { a = "live", b = "live", c = "live" }
local ABC <const> = { "a", "b", "c" }

describe("a world of a few words", function()
	local worlds = {
		{ "who waits where no cluster is", { me = "a", machines = LIVE }, { a = "refused", b = "waiting", c = "waiting" } },
		{ "a working cluster", { me = "a", machines = LIVE, members = ABC }, { a = "refused", b = "quorum", c = "quorum" }, true },
		{ "a cluster of which one is left", { me = "a", machines = { a = "live", b = "live", c = "booting" }, members = ABC },
			{ a = "refused", b = "no-quorum", c = "unknown" } },
		{ "a cluster of which one is said to answer", { me = "a", machines = LIVE, members = ABC, answers = { c = "refused" } },
			{ a = "refused", b = "no-quorum", c = "refused" } },
		{ "one who leaves, and works still", { me = "a", machines = { a = "live", b = "leaving", c = "live" }, members = ABC },
			{ a = "refused", b = "quorum", c = "quorum" }, true },
		{ "a learner, and a member that has not started", { me = "a", machines = { a = "live", b = "live", c = "live", d = "live" },
			members = { "b", { name = "c", learner = true }, { name = "d", learner = true, started = false } } },
			{ a = "refused", b = "quorum", c = "learner", d = "waiting" }, true },
		{ "a dead machine, of which the members tell", { me = "a", machines = { a = "live", b = "live", c = "live", d = "dead" },
			members = { "b", "c", "d" } }, { a = "refused", b = "quorum", c = "quorum", d = "unknown" }, true },
		{ "a dead machine, of which nobody tells", { me = "a", machines = { a = "live", b = "dead" } }, { a = "refused" } },
	}
	for _, case in ipairs(worlds) do
		it("has " .. case[1], function()
			local f, verdicts = build.facts(case[2]), {}
			for _, probe in pairs(f.probes) do verdicts[probe.name] = probe.verdict end
			assert.same(case[3], verdicts)
			assert.equal(case[4] or false, f.cluster ~= nil and f.cluster.quorum)
			assert.equal(verdicts.b == "no-quorum", f.electing)
		end)
	end

	it("has etcds that tell all that real ones tell", function()
		local f = build.facts { me = "a", machines = { a = "live", b = "live", c = "live" }, members = { "b", { name = "c", learner = true, started = false } } }
		local founding = conclude.founding({ complete = true, instances = {
			{ state = "live", etcd_name = "b", peer_url = url(2) }, { state = "live", etcd_name = "c", peer_url = url(3) },
		} }, { name = "b", token = "etcd-cluster" })
		local id, ids = etcd.identify(founding.list, founding.token)
		local members = {
			{ id = ids[1], name = "b", peer_urls = { url(2) }, client_urls = { client(2) }, learner = false, started = true, instance = "b" },
			{ id = ids[2], name = "", peer_urls = { url(3) }, client_urls = {}, learner = true, started = false, instance = "c" },
		}
		if #ids[1] > #ids[2] or #ids[1] == #ids[2] and ids[1] > ids[2] then members[1], members[2] = members[2], members[1] end
		assert.same({ key = "b", name = "b", peer_url = url(2), client_url = client(2), verdict = "quorum", why = "", sent = f.now, at = f.now, api = "/v3",
			applied = 10, version = "3.4.23", cluster_version = "3.4.0", cluster_id = id, member_id = ids[1], leader = ids[1], members = members }, f.probes.b)
		assert.same({ name = "c", data = "empty", ready = false, counts = {} }, f.probes.c.answer)
		assert.equal(f.now - 3600, f.journal.pending_since[ids[2]])
		local order = ""
		for _, member in ipairs(build.facts { me = "a", machines = LIVE, members = ABC }.cluster.members) do order = order .. member.name end
		assert.equal("bac", order, "by their ids")
		f = build.facts { me = "a", machines = LIVE, members = ABC, answers = { b = "founding", c = "no-quorum" } }
		assert.same({ nil, 3 }, { f.probes.b.cluster_version, #f.probes.b.members })
		assert.matches("client port http://10.0.0.13:2379: etcd is not healthy", f.probes.c.why, 1, true)
	end)

	it("has a machine whose disk and whose memory fit to the cluster", function()
		local f = build.facts { me = "a", machines = { a = "live", b = "live", c = "dead" }, members = ABC, disk = "member", finish = true }
		local data = f.data_dir
		assert.same({ "member", false, "/var/lib/etcd", 10, 3 }, { data.state, data.unused, data.path, data.applied, #data.founders })
		assert.equal(f.clusters[1].id, data.cluster_id)
		assert.same({ data.cluster_id }, f.journal.clusters)
		assert.is_true(f.promoter)
		f = build.facts { me = "a", machines = { a = "live", b = "live", c = "live", d = "dead" }, members = { "b", "c", "d" }, disk = "hidden" }
		assert.same({ "hidden", nil }, { f.data_dir.state, f.data_dir.path })
		assert.equal(f.now - 3600, select(2, next(f.journal.dead_since)).at)
		assert.is_false(f.promoter)
	end)

	it("accepts every field of the facts", function()
		local file <close> = assert(io.open "lua/types.lua")
		local fields = file:read "a":match "\n%-%-%-@class Facts\n(.-)@class"
		for name in fields:gmatch "@field ([%w_]+)" do
			local _, message = pcall(build.facts, { me = "a", machines = LIVE, [name] = print })
			assert.not_matches("unknown option", message, "add the field to lua/testing/facts.lua")
		end
	end)

	it("rebuilds facts from all of their own fields", function()
		local machines = { a = "live", b = "live", c = "dead" }
		local f = build.facts { me = "a", machines = machines, members = ABC, keeps = true, clock = 5, quick = true }
		local words = { machines = machines }
		for key, value in pairs(f) do words[key] = value end
		assert.same(f, build.facts(words))
	end)

	it("describes a coordinator, which may evict", function()
		local f = build.facts { me = "a", machines = { a = "live", b = "live", c = "dead" }, members = ABC, keeps = true }
		local plan = require "policies.steady".decide(f)
		assert.same({ "remove", true, "member" }, { plan.action, f.supervised, f.data_dir.state })
		assert(require "testing.kit".judge(f, plan))
	end)

	it("has no inventory if discovery failed", function()
		local f = build.facts { me = "a", machines = LIVE, inventory_why = "throttled" }
		assert.same({ nil, nil, "throttled" }, { f.inventory, f.desired, f.inventory_why })
	end)

	it("has a list that is settled and complete unless the test says otherwise", function()
		local f = build.facts { me = "a", machines = LIVE, list = { lag = 15 } }
		assert.same({ true, "dead", 3, f.now, f.now - 15 }, { f.inventory.complete, f.inventory.gone, f.desired, f.inventory.read, f.inventory.same_since })
	end)
end)
