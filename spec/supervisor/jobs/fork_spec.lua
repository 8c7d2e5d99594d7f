-- SPDX-License-Identifier: MIT
local as_standing = require "spec.support.as_standing"
local fragmented = require "spec.support.fragmented"
local fresh = require "spec.support.fresh"
local supervisor = require "spec.support.supervisor"
local task = require "util.task"

describe("the fork job on the coordinator", function()
	-- Returns the seconds at which the store is listed, within the first 16.
	local function listings(interval, after_each_sleep)
		local clock, times = 0, {}
		local store = { what = "the store", list = function()
			table.insert(times, clock)
			return nil, "connection refused"
		end }
		local services = supervisor.services { backup = { to = store }, keep = { interval = interval } }
		local time = setmetatable({ now = function() return clock end, sleep = function(seconds)
			clock = clock + seconds
			if clock > 16 then error("time is up", 0) end
			if after_each_sleep then after_each_sleep(services) end
		end }, { __index = task })
		local job, f = fresh("supervisor.jobs.fork", { ["util.task"] = time }).new(services), fragmented "b"
		services.history.facts, f.me.running.cluster_id = f, f.cluster.id
		assert.has_error(function() job:watch_store(f) end, "time is up")
		return times
	end

	it("looks for queries every 5 s, whatever keep.interval is", function()
		for _, interval in ipairs { 0.2, 3, 60 } do assert.same({ 0, 5, 10, 15 }, listings(interval)) end
	end)

	it("keeps looking after a pass without quorum, because quorum may return long before the next pass", function()
		assert.same({ 0, 5, 10, 15 }, listings(60, function(services) services.history.facts = { me = {} } end))
	end)

	it("reports a failure, but no fork, while this node cannot ask whether it is a copy", function()
		finally(function() as_standing() end)
		as_standing { moved = true, check = { failure = "No space left on device" } }
		local report = require "supervisor.jobs.fork".new((supervisor.services {})):report((fragmented "b"))
		assert.same({ "failed", false, 0 }, { report.condition, report.critical, report.metrics[1][4] })
		assert.matches("No space left", report.error)
	end)
end)

describe("the fork job on another node than the coordinator", function()
	it("asks whether this node is a copy, so that a moved member can archive its last writes", function()
		finally(function() as_standing() end)
		as_standing { moved = true }
		local services, f, asked = supervisor.services { backup = { to = {} } }, fragmented "b", false
		local job = fresh("supervisor.jobs.fork", { ["standing.name_takeover"] = { settle = function() asked = true end } }).new(services)
		services.history.facts, f.me.running.cluster_id, services.coordinator.seat.holder = f, f.cluster.id, "a"
		job:step(f)
		job:stop()
		assert.is_true(asked)
	end)
end)
