-- The passes beside a running etcd.
-- SPDX-License-Identifier: MIT
local fresh = require "spec.support.fresh"

describe("the supervisor's passes", function()
	it("publish no facts from before a change that they have made", function()
		local passes, published = 0, {}
		local running = fresh("supervisor.states.running", {
			["supervisor.maintenance"] = { begin = function() return {} end, pass = function()
				passes = passes + 1
				return { plan = {}, facts = { healthy = passes == 3 } }, passes < 3
			end },
			["reconcile.supervised"] = { healthy = function(f) return f.healthy end },
		})
		local node = { state = "start", once = function() end, services = { state_dir = { check = function() end } },
			endpoints = { publish = function() table.insert(published, passes) end } }
		assert.same({ "healthy", { 3 } }, { (running.until_healthy(node)), published })
	end)
end)
