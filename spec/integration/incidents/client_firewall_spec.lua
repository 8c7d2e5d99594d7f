-- `status` on a client's host, whose firewall closes the peer port.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local json = require "core.json"
local private_network = require "spec.integration.private_network"
local world = require "spec.integration.world"

-- Returns the exit status, each instance's verdict, and the problems without their advice.
local function status(w)
	local discover = ("static { { name = 'a', address = %q } }"):format(w:address "a")
	local run = w:beside("client", "status", { "--json", policy = { discover = discover } })
	local code, object = run:exit(), json.decode(run:stdout())
	local problems = {}
	for i, problem in ipairs(object.problems) do
		assert.matches("this host may connect to their TCP port 2379$", problem.advice)
		problems[i] = problem.cause .. ": " .. problem.detail
	end
	return { code, object.instances[1].probe, problems }
end

describe("a host that is not listed", function()
	world.it("reports the same, whether its firewall allows, drops or rejects the peer port", function(w)
		local _ <close> = private_network.attach(w)
		local function cut(port, reject)
			return w.network:cut { w:address "client", ports = { port }, reject = reject }
		end
		local function assert_status(expected)
			assert.same(expected, status(w))
			for _, reject in ipairs { false, true } do
				local rule = cut(2380, reject)
				assert.same(expected, status(w))
				w.network:mend(rule)
			end
		end
		w:founded "a"
		assert_status { 0, "quorum", {} }
		w:kill "a"
		assert_status { 3, "refused", { "port-closed: connections to port 2379 of a are refused" } }
		cut(2379, false)
		assert_status { 3, "unknown", { "port-filtered: connections to port 2379 of a do not get through" } }
	end)
end)
