-- What the defragmentation job reports.
-- SPDX-License-Identifier: MIT
local defrag = require "supervisor.jobs.defrag"
local scratch = require "spec.support.scratch"
local supervisor = require "spec.support.supervisor"

describe("the defragmentation job", function()
	it("reports a failure to clear an alarm until a cluster with quorum has none", function()
		local job = defrag.new((supervisor.services { keep = {} }))
		local function condition(cluster)
			job:step { cluster = cluster }
			return job:report().condition
		end
		scratch.logged(job.disarm.record, job.disarm, false, "timed out")
		assert.same({ "failed", "failed", "ok" },
			{ condition { alarms = { { alarm = "NOSPACE" } } }, condition(nil), condition { alarms = {} } })
	end)
end)
