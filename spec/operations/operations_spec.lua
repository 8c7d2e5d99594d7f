-- How a tracker logs an operation that cannot start.
-- SPDX-License-Identifier: MIT
local operations = require "operations.operations"
local scratch = require "spec.support.scratch"

describe("a tracker", function()
	it("warns only once of an obstacle that comes and goes", function()
		local tracker = operations.new {}:track("restart", "restart etcd")
		local lines = scratch.logged(function()
			for _, reason in ipairs { "no quorum", "no quorum", false, "no quorum" } do tracker:wait(reason or nil, "warn") end
		end)
		assert.same({ "warn: waiting to restart etcd: no quorum", "info: waiting to restart etcd: no quorum" }, lines)
	end)
end)
