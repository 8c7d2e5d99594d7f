-- What holds back a repair that the safety gate permits.
-- SPDX-License-Identifier: MIT
local fragmented = require "spec.support.fragmented"
local fresh = require "spec.support.fresh"
local supervisor = require "spec.support.supervisor"

describe("the review of a repair", function()
	local function review(kind, model)
		local repair = fresh("operations.repair", {
			["core.gate"] = { check = function() return {} end },
			["reconcile.observe.comparison"] = { may_be_copied = function() return model.copied end },
			["operations.disruption"] = { obstacle = function() return model.partition end },
			["report.restart_check"] = { obstacle = function() return model.host end },
			["launch.pending"] = { of = function() return model.changes end },
			["etcd.snapshot"] = { open = function() return nil, model.snapshot end },
		})
		local f = fragmented "b"
		for _, probe in pairs(f.probes) do probe.version = "3.6.16" end
		f.me.etcd_version = model.version
		local run = supervisor.services { etcd = { version = model.version } }.run
		return repair.review(run, f, { manual = true, reason = "go ahead", [kind] = true }).reason
	end

	it("keeps an etcd running that could not restart, if no new member could replace it", function()
		assert.equal("go ahead", review("irreversible", {}))
		for _, fault in ipairs { "partition", "host", "snapshot" } do
			assert.equal(fault, review("irreversible", { [fault] = fault }))
			assert.equal("go ahead", review("stopped", { [fault] = fault }))
		end
	end)

	it("applies no change that a rollout would refuse", function()
		assert.equal("go ahead", review("irreversible", { changes = { program = true }, version = "3.6.17" }))
		assert.matches("installed version is 3.7.0", review("irreversible", { changes = { program = true }, version = "3.7.0" }))
		assert.matches("undo that", review("irreversible", { changes = { identity = true } }))
	end)

	it("does not blame a failed corruption check on this member beside copies or another version", function()
		for _, version in ipairs { "3.6", "3.6.16" } do assert.equal("go ahead", review("unanimous", { version = version })) end
		assert.matches("different etcd versions", review("unanimous", { version = "3.6.1" }))
		assert.matches("copied", review("unanimous", { copied = true }))
	end)
end)
