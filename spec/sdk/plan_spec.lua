-- The texts that a plan's reasons consist of, and what of this run a plan refers to.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local plan = require "sdk.plan"

describe("plan", function()
	it("names a member by its name, else by its address, and counts in words", function()
		assert.equal("c (67)", plan.who(build.member "c"))
		assert.equal("an unnamed member at http://127.0.7.3:2380 (67)", plan.who(build.member("c", { name = "" })))
		assert.equal("an unnamed member (67)", plan.who(build.member("c", { name = "", peer_urls = {} })))
		assert.same({ "0 voters", "1 voter", "2 voters" }, { plan.count(0, "voter"), plan.count(1, "voter"), plan.count(2, "voter") })
		assert.equal("a, b", plan.names { { instance = "a" }, { instance = "b" } })
	end)

	it("is an action, its reason, and what else is given", function()
		assert.same({ action = "add", reason = "r" }, plan.of("add", "r"))
		assert.same({ action = "wait", reason = "r", warn = true }, plan.wait("r", { warn = true }))
	end)

	it("waits for the other machines that may live and show no etcd", function()
		local f = build.facts("a", "abcdef", { d = "dead" })
		for name in ("ade"):gmatch "%l" do f.probes["i-" .. name] = build.probe(name, "unknown", { why = "no route" }) end
		f.probes["i-b"] = build.etcd("b", "founding")
		f.probes["i-c"] = build.probe("c", "waiting")
		assert.same({ { instance = "i-c", why = "etcd-bootstrap is waiting with an empty data directory" }, { instance = "i-e", why = "no route" } }, plan.waiting_for(f))
		f.inventory = nil
		assert.same({}, plan.waiting_for(f))
	end)

	it("advises a node that stopped for an order to rejoin only if a later cluster than its own has quorum", function()
		local f = build.facts("c", "abc")
		f.data_dir, f.successor = { state = "member", cluster_id = "1" }, { id = "2", command = "REJOIN" }
		f.order = { successor = "2", node = "a", command = "restore", cancel = "CANCEL" }
		assert.matches("run that again.*CANCEL", plan.replaced(f).advice)
		f.cluster = { id = "1" }
		assert.matches("run that again.*CANCEL", plan.replaced(f).advice)
		f.cluster, f.ancestry = { id = "3" }, { ["1"] = { "3" } }
		assert.matches("run that again.*CANCEL", plan.replaced(f).advice)
		f.ancestry = { ["3"] = { "1", "2" } }
		assert.matches("^cluster 3 has quorum.*REJOIN", plan.replaced(f).advice)
	end)

	it("advises a stopped node to discard its order only if an alarm may hide a cancellation", function()
		local f = build.facts("c", "abc")
		f.data_dir, f.cluster = { state = "member", cluster_id = "1" }, { id = "1", alarms = {} }
		f.order = { successor = "2", node = "a", command = "restore", cancel = "CANCEL" }
		assert.not_matches("override", plan.replaced(f).advice)
		f.cluster.alarms[1] = { alarm = "NOSPACE" }
		assert.matches("CANCEL.*nothing to cancel.*%-%-override superseded", plan.replaced(f).advice)
	end)
end)
