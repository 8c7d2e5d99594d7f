-- SPDX-License-Identifier: MIT
local fragmented = require "spec.support.fragmented"
local fresh = require "spec.support.fresh"
local scratch = require "spec.support.scratch"

describe("the job that archives the WAL", function()
	it("reports a lag while an upload hangs, exactly none when it is idle, and nothing if the member is cut off", function()
		local now = 100
		local job = fresh("supervisor.jobs.archive", {
			["util.task"] = { now = function()
				now = now + 1
				return now
			end },
			["history.origin"] = { is_drill = function() return false end },
		}).new({ policy = { backup = { continuous = 1, to = {} } }, state_dir = {}, coordinator = { held = function() return true end } }, {})
		job.facts, job.active = fragmented "b", {}
		assert.equal(0, job:report().metrics[1][4])
		assert.is_nil(job:report((fragmented("b", { b = { verdict = "no-quorum" } }))).metrics[1][4])
		job.active.waiting_since = now - 59
		assert.equal(60, job:report().metrics[1][4])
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
