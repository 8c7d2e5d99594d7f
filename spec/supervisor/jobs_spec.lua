-- How jobs are run, and what the small ones report.
-- SPDX-License-Identifier: MIT
local fresh = require "spec.support.fresh"
local report = require "supervisor.report"
local scratch = require "spec.support.scratch"
local supervisor = require "spec.support.supervisor"
local task = require "core.task"
local worker = require "supervisor.worker"

describe("a worker", function()
	it("runs one task at a time, and another once that has ended or was cancelled", function()
		local runner, started, gate = worker.new "test", {}, task.event()
		local function work(name)
			started[#started + 1] = name
			gate:wait()
		end
		runner:start(work, "cancelled")
		runner:cancel()
		runner:start(work, "first")
		runner:start(work, "second")
		gate:set()
		runner.task:join()
		runner:start(work, "third")
		runner.task:join()
		assert.same({ "first", "third" }, started)
	end)

	it("logs a repeated error once, and forgets it after a success", function()
		local runner = worker.new "test"
		local function run(f)
			runner:start(f, "broken", 0)
			runner.task:join()
		end
		local lines = scratch.logged(function() for _ = 1, 2 do run(error) end end)
		assert.same({ 1, "broken" }, { #lines, runner.error })
		assert.matches('^error: the background job "test" failed: broken%. etcd keeps running', lines[1])
		run(type)
		assert.is_nil(runner.error)
	end)
end)

describe("the jobs", function()
	it("report the error that a step has raised", function()
		local node = supervisor.node()
		node.jobs.marker.step = function() error("broken", 0) end
		for _, entry in ipairs(node.jobs.list) do
			if entry.name ~= "marker" then entry.job.step = false end
		end
		scratch.logged(function()
			node.jobs:step {}
			for _, entry in ipairs(node.jobs.list) do
				if entry.worker.task then entry.worker.task:join() end
			end
		end)
		for _, job in ipairs(report.of(node).jobs) do
			assert.same(job.name == "marker" and { "failed", "broken" } or { "ok" }, { job.condition, job.error })
		end
	end)
end)

describe("an operation's report", function()
	it("is waiting, running, failed with advice, and ok again after a success", function()
		local services, lock = supervisor.services()
		local tracker = services.operations:track("defrag", "defragment etcd")
		local function state()
			local r = tracker:report "look"
			return { r.condition, r.detail, r.error, r.advice }
		end
		scratch.logged(function()
			lock.busy = "b is upgrading"
			tracker:begin({}, "half is unused")
			assert.same({ "waiting", "b is upgrading" }, state())
			lock.busy = nil
			local operation = tracker:begin({}, "half is unused")
			assert.same({ "running", "half is unused" }, state())
			operation:finish(false, "timed out")
			assert.same({ "failed", nil, "timed out", "look" }, state())
			tracker:record(true, "done")
		end)
		assert.same({ { "ok" }, false, 1, 1 }, { state(), lock.held, tracker.done, tracker.failed })
	end)
end)

describe("the marker job", function()
	it("reports a failure until the marker is confirmed, and confirms it again after a reload", function()
		local writes, allowed = 0, false
		local name_takeover = fresh("standing.name_takeover", { ["standing.marker"] = { confirm = function()
			writes = writes + (allowed and 1 or 0)
			return allowed, not allowed and "access denied" or nil
		end } })
		local services = supervisor.services { marker = {} }
		services.run.once = require "util.once".new()
		local job = fresh("supervisor.jobs.marker", { ["standing.name_takeover"] = name_takeover }).new(services)
		local function step() return scratch.logged(job.step, job, { keeps = true, cluster = { id = "7" } }) end
		assert.matches("^warn: access denied%. .*second bootstrap .* was not updated$", step()[1])
		assert.same({ {}, "access denied" }, { step(), job:report().error })
		allowed = true
		step()
		step()
		assert.same({ 1, "ok" }, { writes, job:report().condition })
		job:reload()
		step()
		assert.equal(2, writes)
	end)
end)

describe("the registration job", function()
	it("keeps the last results, and reports a failure only while it is the coordinator", function()
		local results = { { what = "dns", ok = false, why = "denied" } }
		local job = fresh("supervisor.jobs.registration", { ["reconcile.registration"] = { keep = function()
			return table.remove(results) and { { what = "dns", ok = false, why = "denied" } }
		end } }).new((supervisor.services { register = {} }))
		local f = { keeps = true, cluster = {} }
		job:step(f)
		job:step(f)
		assert.same({ "failed", "dns: denied" }, { job:report(f).condition, job:report(f).error })
		assert.equal("ok", job:report({ cluster = {} }).condition)
	end)
end)
