-- From what was seen to whole facts.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local conclude = require "facts.conclude"
local gate = require "core.gate"
local steady = require "policies.steady"

describe("conclude.facts", function()
	it("needs no more than who asks, what the disk holds and when, and makes facts that policy and gate take", function()
		local f = conclude.facts { now = 1000, me = { name = "a", peer_urls = { build.url "a" }, client_urls = {}, token = "t" },
			data_dir = { state = "empty", why = "", unused = false, locked = false } }
		local plan = steady.decide(f)
		assert.equal("wait", plan.action)
		assert.truthy(gate.check(f, plan))
		assert.same({ {}, {}, 1000, 1 }, { f.clusters, f.probes, f.clock, f.turn })
		assert.same({ "rollcall", false, false, false }, { f.found, f.promoter, f.paused, f.marker_configured })
		assert.same(build.journal(), f.journal)
	end)

	it("says which cluster works, who runs where, and how many are wanted", function()
		local f = build.facts("d", "abcd")
		f.desired = nil
		for name in ("ab"):gmatch "%l" do f.probes["i-" .. name] = build.etcd(name, "quorum", build.members "abc") end
		assert.equal(f, conclude.facts(f))
		assert.same({ build.CLUSTER, true, 3 }, { f.cluster.id, f.cluster.strong, f.desired })
		assert.same({ build.id "a", "i-a" }, { f.inventory.instances[1].member, f.cluster.members[1].instance })
		f.desired = 5
		assert.equal(5, conclude.facts(f).desired)
	end)

	it("keeps what is known, a pause before all", function()
		local f = build.with(build.facts("a", "abc"), { paused = true, promoter = true, marker_configured = true, found = "refused", turn = 7 })
		conclude.facts(f)
		assert.same({ true, true, true, "refused", 7, 100 }, { f.paused, f.promoter, f.marker_configured, f.found, f.turn, f.clock })
	end)

	it("finds the etcd on this machine's own ports", function()
		local function running(probe, locked)
			local f = build.facts("a", "abc")
			f.data_dir.locked = locked or false
			f.probes["i-a"] = build.with({ key = "i-a", peer_url = build.url "a" }, probe)
			return conclude.facts(f).me.running
		end
		assert.same({ cluster_id = "1", member_id = "2" }, running { verdict = "quorum", cluster_id = "1", member_id = "2", members = {} })
		assert.same({}, running { verdict = "unknown", healthy = true })
		for _, code in ipairs { "refused", "timeout", "unreachable", "dns", "http", "missing", "parse", "auth", "denied" } do
			assert.is_nil(running({ verdict = "unknown", code = code }, true), code .. " is no word of etcd's")
		end
		assert.same({}, running({ verdict = "unknown", code = "auth", login = true }, true))
		assert.same({}, running({ verdict = "unknown", code = "quorum" }, true))
		assert.same({}, running({ verdict = "unknown", code = "tls" }, true))
		assert.is_nil(running { verdict = "unknown", code = "tls" })
		assert.is_nil(running({ verdict = "refused" }, true))
		local f = build.facts("a", "abc")
		f.probes["i-b"] = build.etcd("b", "quorum", {})
		assert.is_nil(conclude.facts(f).me.running)
	end)
end)

describe("conclude.founding", function()
	local function founding(more, me)
		local list = build.inventory("a", "abc", nil, more)
		return conclude.founding(list, build.with({ name = "a", token = "t" }, me)), list
	end

	it("is another cluster with other machines at the same addresses", function()
		local one, list = founding()
		assert.same({ "a", "b", "c" }, { one.list[1].name, one.list[2].name, one.list[3].name })
		list.instances[3].etcd_name = "x"
		local other = conclude.founding(list, { name = "a", token = "t" })
		assert.are_not.equal(one.token, other.token)
		assert.are_not.equal(one.cluster_id, other.cluster_id)
		assert.truthy(one.token:find "^t%-%x%x%x%x%x%x%x%x$")
	end)

	it("is not known of a list that is not complete, lacks an address or lacks this machine", function()
		assert.is_nil(conclude.founding(nil, {}))
		assert.is_nil(founding { complete = false })
		assert.is_nil((founding(nil, { name = "z" })))
		local _, list = founding()
		list.instances[3].peer_url = nil
		assert.is_nil(conclude.founding(list, { name = "a", token = "t" }))
		list.instances[3].state = "dead"
		assert.equal(2, #conclude.founding(list, { name = "a", token = "t" }).list)
	end)
end)
