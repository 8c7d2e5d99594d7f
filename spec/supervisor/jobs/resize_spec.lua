-- The lock around a resize.
-- SPDX-License-Identifier: MIT
local fresh = require "spec.support.fresh"
local scratch = require "spec.support.scratch"
local supervisor = require "spec.support.supervisor"
local testing = require "testing"

local function pass(action, desired)
	local f = testing.facts { me = "a", machines = { a = "live", b = "live", c = "live" }, members = { "a", "b", "c" },
		desired = desired, resize = true }
	return { facts = f, action = action, plan = { reason = "a reason" }, permit = {} }
end

describe("a resize", function()
	it("is due for a retirement or an extra member, but not to fill a vacancy", function()
		local job = require "supervisor.jobs.resize".new((supervisor.services()))
		assert.same({ true, true, false },
			{ job:intercept(pass("retire", 2)) ~= nil, job:intercept(pass("add", 3)) ~= nil, job:intercept(pass("add", 4)) ~= nil })
	end)

	it("reports a failure until this node is a healthy voter that is to stay", function()
		local job = require "supervisor.jobs.resize".new((supervisor.services()))
		local function condition(state, running)
			local turn = pass("start", 3)
			local f = turn.facts
			f.me.running, f.inventory.instances[1].state = running and { member_id = "1" }, state
			f.probes = { a = { member_id = "1", verdict = "quorum" } }
			job:intercept(turn)
			return job:report().condition
		end
		scratch.logged(job.tracker.record, job.tracker, false, "unhealthy cluster")
		assert.same({ "failed", "failed", "ok" }, { condition "live", condition("leaving", true), condition("live", true) })
	end)

	it("asks to keep a leaving instance running only until its member has been removed", function()
		local job = require "supervisor.jobs.resize".new((supervisor.services()))
		local function condition(removed)
			local f = testing.facts { me = "a", machines = { a = "leaving", b = "live", c = "live" }, members = { "a", "b", "c" },
				disk = "member", resize = true, supervised = true }
			f.data_dir.member_id = removed and "7" or f.data_dir.member_id
			scratch.logged(job.intercept, job, { facts = f, action = removed and "fail" or "wait" })
			return job:report().condition
		end
		assert.same({ "waiting", "ok" }, { condition(false), condition(true) })
	end)

	for _, case in ipairs {
		{ "retires on facts read under the lock", "retire", changed = true, "ok" },
		{ "adds an extra member on facts read under the lock", "add", changed = true, "ok" },
		{ "waits for another operation", "retire", lock = { busy = "b is upgrading" }, "waiting" },
		{ "stops if the plan has changed", "retire", again = "wait", "ok" },
		{ "stops if the gate now refuses", "add", refused = true, "ok" },
		{ "stops if the lock has expired", "add", lock = { expired = true }, "ok" },
		{ "reports a failure", "add", fails = true, "failed" },
	} do
		it(case[1], function()
			local services, lock = supervisor.services()
			local again, changed = pass(case.again or case[2], 3), nil
			if case.refused then again.permit = nil end
			for key, value in pairs(case.lock or {}) do lock[key] = value end
			local job = fresh("supervisor.jobs.resize", { ["reconcile.reconcile"] = {
				take = function() return lock.held and again end,
				step = function(_, turn)
					changed = turn == again and lock.held and not case.fails or nil
					return changed
				end,
			} }).new(services)
			scratch.logged(job.apply, job, pass(case[2], 3))
			assert.same({ case.changed, case[3], false }, { changed, job:report().condition, lock.held })
		end)
	end
end)
