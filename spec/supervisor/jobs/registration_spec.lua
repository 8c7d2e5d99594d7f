-- What the registration job reports about a launch hook.
-- SPDX-License-Identifier: MIT
local registration = require "supervisor.jobs.registration"
local scratch = require "spec.support.scratch"
local supervisor = require "spec.support.supervisor"

describe("the registration job", function()
	local HELD = { what = "aws.in_service", ok = false, code = "quorum", why = "instance b stays in Pending:Wait" }
	local MISNAMED = { what = "aws.in_service", ok = false, code = "missing", why = "no such hook", advice = "rename it" }
	local DENIED = { what = "dns", ok = false, code = "denied", why = "access denied" }

	local function report(results, state, stalled)
		local job = registration.new((supervisor.services { register = { print } }))
		job.results, job.stalled = results, stalled
		return job:report { keeps = true, cluster = {}, inventory = { instances = { { id = "b", state = state or "live" } } } }
	end

	it("waits while a hook holds an instance", function()
		local held = report { HELD }
		assert.same({ "waiting", HELD.why }, { held.condition, held.detail })
	end)

	it("gives the advice for a stalled launch", function()
		local stalled = report({ HELD }, "booting", { detail = "stalled", advice = "terminate a" })
		assert.same({ "waiting", "stalled", "terminate a" }, { stalled.condition, stalled.detail, stalled.advice })
	end)

	it("resolves a stalled launch although another group's hook has a wrong name", function()
		local stalled_launch, registrar = require "supervisor.stalled_launch", function() end
		local resolve = stalled_launch.resolve
		finally(function() stalled_launch.resolve = resolve end)
		function stalled_launch.resolve(_, hooks) return { detail = hooks[1], advice = "terminate a" } end
		require "cloud.aws.launch_hooks".of[registrar] = "voter"
		local job = registration.new((supervisor.services { register = { registrar } }))
		job.results = { MISNAMED }
		scratch.logged(job.resolve_stall, job, { keeps = true, cluster = {}, inventory = {} })
		assert.equal("voter", job.stalled.detail)
	end)

	it("does not let a held hook hide another registrar's failure", function()
		local failed = report { HELD, DENIED }
		assert.same({ "failed", "dns: access denied" }, { failed.condition, failed.error })
	end)

	it("fails for a wrong hook name, critically while an instance is being launched", function()
		for state, critical in pairs { live = false, booting = true } do
			local failed = report({ DENIED, MISNAMED }, state)
			assert.same({ "failed", "rename it", critical }, { failed.condition, failed.advice, failed.critical })
		end
	end)
end)
