-- How the job starts a restore test, with a model of its key.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local fresh = require "spec.support.fresh"
local supervisor = require "spec.support.supervisor"
local task = require "core.task"

describe("the restore test job", function()
	local f = build.seen(build.voters "abc")

	local function new_job(write)
		local services = supervisor.services { backup = { to = { what = "a store" }, test_restore = 86400 } }
		services.coordinator = { seat = { backup = {} }, held = function() return true end }
		return fresh("supervisor.jobs.restore_test", {
			["etcd.lease"] = { key = tostring, read = function() return false end, write = write },
			["history.catalog"] = { read = function() return nil, "the store was read" end },
			["core.log"] = { warn = function() end },
		}).new(services), services
	end

	it("runs a test that it has recorded, although a reload cancels the step before etcd responds", function()
		local recorded, response = task.event(), task.event()
		local job, services = new_job(function()
			recorded:set()
			response:wait()
			return true
		end)
		local step = task.spawn(job.step, job, f)
		recorded:wait()
		step:cancel()
		job:reload(services.policy)
		response:set()
		assert.equal("running", job:report().condition)
		job.testing.task:join()
		assert.matches("the store was read", job:report().error)
	end)

	it("starts no test that it cannot record, and reports why", function()
		local job = new_job(function() return nil, "no space" end)
		job:step(f)
		assert.same({ "waiting", "no space" }, { job:report().condition, job:report().detail })
	end)
end)
