-- The renewal job while the supervisor waits for an operator.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local renewal = require "supervisor.jobs.renewal"
local supervisor = require "spec.support.supervisor"
local tls_renewal = require "tls.renewal"

describe("the renewal job", function()
	it("renews an issued certificate while the supervisor waits for an operator", function()
		local attempt = stub(tls_renewal, "attempt", function() return { state = {} } end)
		finally(function() attempt:revert() end)
		local services, f = supervisor.services(), build.facts("a", "abc")
		services.history.facts, f.me.address = f, "127.0.7.1"
		local job = renewal.new(services)
		job:idle(f)
		assert.stub(attempt).was.called(0)
		services.policy.etcd.tls.issue = {}
		job:idle(f)
		assert.stub(attempt).was.called(1)
		services.policy.last_good = {}
		job:idle(f)
		assert.stub(attempt).was.called(1)
	end)
end)
