-- SPDX-License-Identifier: MIT
local fragmented = require "spec.support.fragmented"
local fresh = require "spec.support.fresh"
local scratch = require "spec.support.scratch"
local supervisor = require "spec.support.supervisor"
local task = require "util.task"

describe("the job that archives the WAL", function()
	it("reports a lag while an upload hangs, exactly none when it is idle, and nothing if the member is cut off", function()
		local now = 100
		local job = fresh("supervisor.jobs.archive", {
			["util.task"] = { now = function()
				now = now + 1
				return now
			end },
			["standing.origin"] = { is_drill = function() return false end },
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
		function job.read() return {} end
		function job.choose() error("it has chosen a series", 0) end
		local function resume() job:resume(services.policy.backup, (fragmented "b")) end
		assert.has_error(resume, "it has chosen a series")
		function services.coordinator.recheck_copy() return "this node is a copy" end
		assert.has_no_error(resume)
	end)

	for name, case in pairs {
		["drops it if this node proves to be a copy"] = { polls = 2, copy = "this node is a copy", writes = 1 },
		["does not store it when a copy stops archiving"] = { polls = 1, copy = "this node is a copy", writes = 1 },
		["holds it back while the store refuses the query too"] = { polls = 2, unknown = true, writes = 1 },
		["retries it if this node is no copy"] = { polls = 2, writes = 3 },
	} do
		it("after a full store has refused a chunk, " .. name, function()
			local services, polls, writes = supervisor.services { backup = { to = {} } }, 0, 0
			local job = require "supervisor.jobs.archive".new(services, { backup = { running = function() end } })
			local active = { uploads = 0, settings = { continuous = 0 }, flush = function() writes = writes + 1 end }
			function active.poll(_, _, options)
				polls, writes = polls + 1, writes + (options.hold and 0 or 1)
				return nil, nil, "full"
			end
			function services.coordinator.recheck_copy() return polls > 0 and case.copy or nil, case.unknown end
			function job.continues() return polls < case.polls end
			function job.keep_reserve() end
			job.facts = fragmented "b"
			job:follow(active, job.facts)
			assert.equal(case.writes, writes)
		end)
	end

	it("gives up draining into a store that hangs, and does not try on a possible copy", function()
		local store = { what = "/backups", list = function() task.event():wait() end }
		local services, f = supervisor.services { backup = { to = store } }, fragmented "b"
		local hurried = setmetatable({ within = function(_, ...) return task.within(0.001, ...) end }, { __index = task })
		local job = fresh("supervisor.jobs.archive", { ["util.task"] = hurried }).new(services, {})
		services.run.place.database, f.data_dir.cluster_id = "/nonexistent", "255"
		job:step(f)
		services.policy.backup.continuous, services.etcd.child = 1, nil
		assert.matches("cannot complete the WAL archive.*timed out", scratch.logged(job.drain, job)[1])
		services.coordinator.withheld = true
		assert.same({}, (scratch.logged(job.drain, job)))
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
