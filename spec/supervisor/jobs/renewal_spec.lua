-- When the renewal job runs, and what it reports.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local renewal = require "supervisor.jobs.renewal"
local scratch = require "spec.support.scratch"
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

	it("drops an earlier failure when the renewal only waits for the members", function()
		local job, f = renewal.new((supervisor.services())), build.facts("a", "abc")
		local function after(result)
			scratch.logged(job.renewed, job, result)
			local report = job:report(f)
			return { report.condition, error = report.error, detail = report.detail }, report.advice
		end
		assert.same({ "failed", error = "sealed", detail = "sealed" }, (after { state = {}, failed = "sealed" }))
		assert.same({ { "waiting", detail = "restart b" } }, { after { state = {}, waiting = "restart b", untrusted = true } })
		local _, advice = after { state = { problem = "expired" }, waiting = "restart b", untrusted = true }
		assert.equal("restart b", advice)
	end)
end)
