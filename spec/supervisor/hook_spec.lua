-- The events that the supervisor sends to the policy's `on` hook.
-- SPDX-License-Identifier: MIT
local log = require "core.log"
local scratch = require "spec.support.scratch"
local supervisor = require "spec.support.supervisor"
local task = require "core.task"
local tasks = require "util.task"
local testing = require "testing.kit"

describe("the `on` hook of a supervisor", function()
	local node, trackers, f, events, on

	before_each(function()
		f = testing.facts { me = "a", machines = { a = "live", b = "live", c = "live" }, members = { "a", "b", "c" },
			keeps = true }
		events = {}
		on = function(event) table.insert(events, event) end
		node = supervisor.node(f, { on = function(event) on(event) end, backup = { every = 3600, to = { what = "/b" } } })
		node.services.history.member, trackers = f.me.running.member_id, node.services.operations.trackers
		for _, entry in ipairs(node.jobs.list) do entry.job.step = false end
	end)

	local function passes(count)
		for _ = 1, count do node.jobs:step(f) end
	end

	-- Runs `act`, and returns the new events.
	local function sent(act)
		scratch.logged(function()
			act()
			local delivery = node.jobs.hook.worker.task
			if delivery then delivery:join() end
		end)
		local lines = {}
		for i, event in ipairs(events) do lines[i] = ("%s %s: %s"):format(event.kind, event.action, event.reason) end
		events = {}
		return lines
	end

	it("gets nothing while all is well, or for routine maintenance", function()
		assert.same({}, sent(function()
			trackers.defrag:record(true, "defragmented")
			passes(5)
		end))
	end)

	for _, kind in ipairs { "repair", "rollout", "upgrade" } do
		it(("gets each result of a %s once"):format(kind), function()
			assert.same({ kind .. " failed: one", kind .. " failed: two", kind .. " done: fine", kind .. " failed: one" },
				sent(function()
					for _, result in ipairs { "one", "one", "two", "fine", "one" } do
						trackers[kind]:begin(f, "attempt"):finish(result == "fine", result)
						passes(5)
					end
				end))
		end)
	end

	it("gets no failure from a report that lags behind a success", function()
		assert.same({ "rollout failed: bad flag", "rollout done: fine" }, sent(function()
			node.jobs.rollout.failure = "bad flag"
			passes(1)
			trackers.rollout:record(true, "fine")
			passes(1)
		end))
	end)

	it("gets a repair that is left to an operator, even if etcd is down", function()
		assert.same({ "repair failed: two members differ" }, sent(function()
			node.jobs.repair.refused = true
			trackers.repair:wait "two members differ"
			node.jobs:cancel()
			node.jobs:cancel()
		end))
	end)

	it("gets one event for a series of failed backups, and another for the next series", function()
		assert.same({ "backup failed: attempt 1", "backup failed: later" }, sent(function()
			for attempt = 1, 3 do
				node.jobs.backup:fail("attempt " .. attempt)
				passes(5)
			end
			node.jobs.backup.failures = { total = 3, consecutive = 0 }
			passes(5)
			node.jobs.backup:fail "later"
			passes(5)
		end))
	end)

	it("gets one event if the backups and the WAL archive both fail", function()
		assert.same({ "backup failed: no store" }, sent(function()
			node.jobs.archive.errors.archiving = "no store"
			passes(5)
			node.jobs.backup:fail "no store either"
			passes(5)
			node.jobs.archive.errors.archiving = nil
			passes(5)
		end))
	end)

	it("gets a fork once, although some passes do not see it", function()
		local fork, probes = { text = "there are two", advice = "stop one" }, f.probes
		assert.same({ "fork detected: there are two" }, sent(function()
			for _ = 1, 3 do
				f.fork = fork
				passes(2)
				f.fork, f.probes = nil, {} -- etcd restarts
				passes(5)
				f.probes = probes
				passes(1)
			end
		end))
	end)

	it("gets no fork for a store that cannot be written", function()
		node.jobs.fork.error = "read-only"
		assert.same({}, sent(function() passes(1) end))
	end)

	it("gets the fields of the older events, the node's name and no secret", function()
		local got
		on = function(event) got = event end
		log.secret "hunter2hunter2"
		sent(function() trackers.rollout:record(false, "bad flag hunter2hunter2") end)
		assert.same({ kind = "rollout", action = "failed", reason = "bad flag [secret]", member = f.me.running.member_id,
			node = "a" }, got)
	end)

	it("holds up no job, outlasts a change of state, and may fail", function()
		local record, entered, release = on, task.event(), task.event()
		on = function(event)
			entered:set()
			release:wait()
			record(event)
			error "broken"
		end
		assert.same({ "upgrade done: first", "repair done: second" }, sent(function()
			trackers.upgrade:record(true, "first")
			assert(tasks.within(60, function() return entered:wait() or true end))
			trackers.repair:record(true, "second")
			node.jobs:cancel()
			release:set()
		end))
	end)
end)
