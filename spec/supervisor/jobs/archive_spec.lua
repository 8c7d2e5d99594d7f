-- SPDX-License-Identifier: MIT
local as_standing = require "spec.support.as_standing"
local fragmented = require "spec.support.fragmented"
local fresh = require "spec.support.fresh"
local scratch = require "spec.support.scratch"
local stored = require "spec.support.stored"
local supervisor = require "spec.support.supervisor"
local task = require "util.task"

describe("the job that archives the WAL", function()
	after_each(function() as_standing() end)
	it("reports a lag while an upload hangs, exactly none when it is idle, and nothing if the member is cut off", function()
		local now = 100
		local job = fresh("supervisor.jobs.archive", {
			["util.task"] = setmetatable({ now = function()
				now = now + 1
				return now
			end }, { __index = task }),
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
		as_standing { moved = true }
		assert.is_false(job:coordinates())
	end)

	it("retries a chunk that a full store has refused, and once more when it stops archiving", function()
		local services, polls, writes = supervisor.services { backup = { to = {} } }, 0, 0
		local job = require "supervisor.jobs.archive".new(services, { backup = { running = function() end } })
		local active = { uploads = 0, settings = { continuous = 0 }, flush = function() writes = writes + 1 end }
		function active.poll(_, _, options)
			polls, writes = polls + 1, writes + (options.hold and 0 or 1)
			return nil, nil, "full"
		end
		function job.continues() return polls < 2 end
		function job.keep_reserve() end
		job.facts = fragmented "b"
		job:follow(active)
		assert.equal(3, writes)
	end)

	for continuous, expected in pairs { [1] = 100, [10] = 10, [300] = 10 } do
		it(("lists the store %d times in ten minutes if backup.continuous is %d s"):format(expected, continuous), function()
			local now, store, f = 0, stored.place {}, fragmented "b"
			local services = supervisor.services { backup = { to = store, continuous = continuous } }
			local clock = setmetatable({ now = function() return now end }, { __index = task })
			local job = fresh("supervisor.jobs.archive", { ["util.task"] = clock })
				.new(services, { backup = { replace_series = function() end } })
			function services.coordinator.held() return true end
			function job.archiving.start() end
			job.active = { settings = services.policy.backup }
			local list = spy.on(store, "list")
			for second = 1, 600 do
				now = second
				job:step(f)
				if job.tidying.task then job.tidying.task:join() end
			end
			assert.is_nil(job.tidying.error)
			assert.equal(expected, #list.calls)
		end)
	end

	it("gives up draining into a store that hangs, and does not try on a copy", function()
		local store = { what = "/backups", list = function() task.event():wait() end }
		local services, f = supervisor.services { backup = { to = store } }, fragmented "b"
		local hurried = setmetatable({ within = function(_, ...) return task.within(0.001, ...) end }, { __index = task })
		local job = fresh("supervisor.jobs.archive", { ["util.task"] = hurried }).new(services, {})
		services.run.place.database, f.data_dir.cluster_id = "/nonexistent", "255"
		job:step(f)
		services.policy.backup.continuous, services.etcd.child = 1, nil
		assert.matches("cannot complete the WAL archive.*timed out", scratch.logged(job.drain, job)[1])
		as_standing { cluster_id = "255", original = "http://10.0.0.1:2380" }
		assert.same({}, (scratch.logged(job.drain, job)))
	end)

	it("logs a lasting failure once, even if its message has a random part", function()
		local job = fresh("supervisor.jobs.archive", {}).new({}, {})
		assert.equal(1, #scratch.logged(function()
			for i = 1, 3 do job:note("archiving", ("cannot write %d.part"):format(i)) end
		end))
	end)
end)
