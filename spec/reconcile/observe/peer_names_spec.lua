-- The names that instances give themselves in the roll call.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local ports = require "report.detectors.ports"
local peer_names = require "reconcile.observe.peer_names"

describe("an instance that responds with its own name", function()
	local run

	-- Node b is listed by address, and c by name. Returns the names of both after a pass.
	local function pass(responders, claim)
		local f = build.facts("a", "abc")
		local b, c = table.unpack(f.inventory.instances, 2)
		b.name, b.etcd_name, f.data_dir.claim = build.address "b", build.address "b", claim
		for name, responder in pairs(responders) do f.probes["i-" .. name] = build.probe(name, "unknown", { responder = responder }) end
		peer_names.apply(run, f)
		assert.is_false(peer_names.apply(run, f))
		return b.etcd_name .. " " .. c.etcd_name
	end

	before_each(function() run = { policy = { etcd = {} } } end)

	it("has it for the rest of the run, unless the list names it", function()
		assert.equal("infra2 c", pass { b = "infra2", c = "infra3" })
		assert.equal("infra2 c", pass {})
	end)

	it("has the name in this node's claim until it responds with another", function()
		local claim = { list = build.founders "abc" }
		assert.equal("b c", pass({}, claim))
		assert.equal("infra2 c", pass({ b = "infra2" }, claim))
	end)

	it("does not get a name that is taken or invalid", function()
		for _, name in ipairs { "a", "c", "x=y", "" } do assert.equal(build.address "b" .. " c", pass { b = name }) end
	end)

	it("has its member's name once it is listed as dead, unless another instance may have its address", function()
		for _, case in ipairs { { "c", 0 }, { build.address "c", 15 }, { build.address "c", 0, build.url "c" } } do
			local f = build.seen(build.voters "ab", "abcd", { c = "dead" }, { lag = case[2] })
			local c, d = table.unpack(f.inventory.instances, 3)
			c.name, c.etcd_name, d.peer_url = build.address "c", build.address "c", case[3] or d.peer_url
			peer_names.apply(run, f)
			assert.equal(case[1], c.etcd_name)
		end
	end)

	it("is not taken for a node behind a firewall", function()
		local f = build.facts("a", "abc")
		f.probes["i-c"] = build.probe("c", "unknown", { responder = "infra3", client_connect_error = "refused" })
		assert.has_no_error(function() ports.detect({ probed = f, host = {} }, error) end)
	end)
end)
