-- SPDX-License-Identifier: MIT
local fragmented = require "spec.support.fragmented"
local fresh = require "spec.support.fresh"
local scratch = require "spec.support.scratch"
local supervisor = require "spec.support.supervisor"

describe("the job that archives the WAL", function()
	it("reports a lag while an upload hangs, exactly none when it is idle, and nothing if the member is cut off", function()
		local now = 100
		local job = fresh("supervisor.jobs.archive", {
			["util.task"] = { now = function()
				now = now + 1
				return now
			end },
			["history.origin"] = { is_drill = function() return false end },
		}).new({ policy = { backup = { continuous = 1, to = {} } }, state_dir = {}, coordinator = { acts = function() return true end } }, {})
		job.facts, job.active = fragmented "b", {}
		assert.equal(0, job:report().metrics[1][4])
		assert.is_nil(job:report((fragmented("b", { b = { verdict = "no-quorum" } }))).metrics[1][4])
		job.active.waiting_since = now - 59
		assert.equal(60, job:report().metrics[1][4])
	end)

	it("leaves the archive alone on a copy of a member's disk, although that holds the lease", function()
		local services = supervisor.services { backup = { to = {} } }
		local job = require "supervisor.jobs.archive".new(services, {})
		services.policy.backup.continuous, job.facts = 1, fragmented "b"
		function services.coordinator.held() return true end
		assert.is_true(job:coordinates())
		services.coordinator.withheld = true
		assert.is_false(job:coordinates())
	end)

	it("opens no series if the store, once it is back, shows that this node is a copy", function()
		local services = supervisor.services { backup = { to = {} } }
		local job = require "supervisor.jobs.archive".new(services, {})
		function services.coordinator.recheck_copy() return "this node is a copy" end
		function job.read() return {} end
		function job.choose() error "it has chosen a series" end
		job:resume(services.policy.backup, (fragmented "b"))
	end)

	it("logs a lasting failure every five minutes, even if its message has a random part", function()
		local now
		local job = fresh("supervisor.jobs.archive", { ["util.task"] = { now = function() return now end } }).new({}, {})
		assert.equal(2, #scratch.logged(function()
			for second = 0, 599 do
				now = second
				job:note("archiving", ("cannot write %d.part"):format(second))
			end
		end))
	end)
end)
