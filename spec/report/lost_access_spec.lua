-- Which denials count as lost since etcd's start.
-- SPDX-License-Identifier: MIT
local fresh = require "spec.support.fresh"
local supervisor = require "spec.support.supervisor"

describe("lost access", function()
	it("is only a denial that etcd has not started in spite of", function()
		local policy, denied = supervisor.services().policy, true
		local lost_access = fresh("report.lost_access",
			{ ["report.permissions"] = { of_directory = function(_, path) return denied and { path = path } end } })
		assert.same({}, lost_access.find(policy))
		lost_access.record(policy)
		assert.same({}, lost_access.find(policy))
		denied = false
		lost_access.record(policy)
		denied = true
		assert.same({ { path = policy.etcd.data_dir, lost = true } }, lost_access.find(policy))
	end)
end)
