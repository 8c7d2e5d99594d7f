-- What the coordinator does when the marker changes after it was confirmed.
-- SPDX-License-Identifier: MIT
local fragmented = require "spec.support.fragmented"
local marker = require "supervisor.jobs.marker"
local once = require "util.once"
local scratch = require "spec.support.scratch"
local supervisor = require "spec.support.supervisor"
local tables = require "util.tables"
local task = require "core.task"

describe("a confirmed marker", function()
	local real_now, elapsed, bucket, job, f = task.now, nil, nil, nil, nil

	local store = {
		read = function()
			bucket.reads = bucket.reads + 1
			if bucket.down then return nil, "connection refused", "refused" end
			return bucket.object or false, bucket.object and "tag"
		end,
		write = function(object, tag)
			bucket.object = bucket.concurrent or bucket.object
			if bucket.denied then return nil, "access denied", "denied" end
			if bucket.object and not tag then return nil, "it exists", "conflict" end
			bucket.object, bucket.writes = object, bucket.writes + 1
			return "tag"
		end,
	}

	local function run_for(seconds)
		for _ = 1, seconds // 10 do
			elapsed = elapsed + 10
			scratch.logged(job.step, job, f)
		end
		return job:report()
	end

	before_each(function()
		elapsed, bucket, f = 0, { reads = 0, writes = 0 }, fragmented "a"
		rawset(task, "now", function() return real_now() + elapsed end)
		local services = supervisor.services { marker = store }
		services.run.once, f.keeps = once.new(), true
		job = marker.new(services)
		assert.same({ condition = "ok" }, run_for(10))
		bucket.reads, bucket.writes = 0, 0
	end)
	after_each(function() task.now = real_now end)

	it("is read once a minute, and not written", function()
		run_for(600)
		assert.same({ 10, 0 }, { bucket.reads, bucket.writes })
	end)

	it("is reported as missing until it can be written again", function()
		bucket.object, bucket.denied = nil, true
		assert.equal("the bootstrap marker is missing: access denied", run_for(60).error)
		bucket.denied = false
		assert.same({ condition = "ok" }, run_for(10))
		assert.same({ f.cluster.id, true }, { bucket.object.cluster_id, bucket.object.confirmed })
	end)

	it("is reported as missing while a member has never started", function()
		bucket.object, f.cluster.members[3].name = nil, ""
		assert.matches("never started", run_for(60).advice)
	end)

	it("is confirmed again if the bucket falls back to the reservation", function()
		bucket.object.confirmed = false
		run_for(60)
		assert.is_true(bucket.object.confirmed)
	end)

	it("is not written while it cannot be read", function()
		bucket.down = true
		assert.same({ "connection refused", 0 }, { run_for(60).error, bucket.writes })
	end)

	for field, when in pairs { object = "before the read", concurrent = "between the read and the write" } do
		it("is left to another cluster that has written it " .. when, function()
			local other = tables.copy(bucket.object)
			other.cluster_id, bucket.object = "4660", nil
			bucket[field] = other
			assert.matches("names cluster 1234", run_for(120).error)
			assert.equal(0, bucket.writes)
		end)
	end
end)
