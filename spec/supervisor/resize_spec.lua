-- supervisor.resize: the lock around a resize, and how long a termination notice waits for one.
-- SPDX-License-Identifier: MIT
local fresh = require "spec.support.fresh"
local task = require "core.task"
local testing = require "testing"

local function facts_of(state, desired)
	return testing.facts { me = "a", machines = { a = state, b = "live", c = "live" }, members = { "a", "b", "c" },
		desired = desired, resize = true }
end

describe("a resize step", function()
	local function calls(action, desired, given)
		local log = {}
		local function note(text, result)
			table.insert(log, text)
			return result
		end
		local function turn(name) return { facts = facts_of("live", desired), action = name, plan = {}, permit = {} } end
		local operation = setmetatable({
			held = function() return not given.expired end, finish = function(_, ok) note(ok and "done" or "failed") end,
		}, { __close = function() note "unlock" end })
		local again = turn(given.again or action)
		if given.refused then again.permit = nil end
		fresh("supervisor.resize", {
			["supervisor.operations"] = { waiting = function() end, begin = function() return note("lock", not given.locked and operation) end },
			["supervisor.coordinator"] = { resign = function() note "resign" end },
			["cluster.reconcile"] = {
				take = function() return note("probe", again) end,
				step = function(_, used) return note(used == again and "change" or "plain step", not given.fails) end,
			},
		}).step({ run = { memory = {} } }, turn(action))
		return table.concat(log, ", ")
	end

	for _, case in ipairs {
		{ "retires on facts read under the lock", "retire", 2, {}, "lock, resign, probe, change, done, unlock" },
		{ "adds an extra member under the lock", "add", 3, {}, "lock, probe, change, done, unlock" },
		{ "fills a vacancy without the lock", "add", 4, { locked = true }, "plain step" },
		{ "waits for another operation", "retire", 2, { locked = true }, "lock" },
		{ "stops if the plan has changed", "retire", 2, { again = "wait" }, "lock, resign, probe, unlock" },
		{ "stops if the gate now refuses", "add", 3, { refused = true }, "lock, probe, unlock" },
		{ "stops if the lock has expired", "add", 3, { expired = true }, "lock, probe, unlock" },
		{ "reports a failure", "add", 3, { fails = true }, "lock, probe, change, failed, unlock" },
	} do
		it(case[1], function() assert.equal(case[5], calls(table.unpack(case, 2, 4))) end)
	end
end)

describe("a termination notice", function()
	local resize = require "supervisor.resize"

	for _, case in ipairs {
		{ "waits while a lifecycle hook can be held", true, "live", hook = true },
		{ "waits for at most five minutes", false, "leaving", hook = true, age = 301 },
		{ "does not wait without keep.resize", false, "leaving", hook = true, off = true },
		{ "waits while its deadline is far", true, "leaving", left = 120 },
		{ "does not wait shortly before its deadline", false, "leaving", left = 35 },
		{ "does not wait if no successor could join", false, "live", left = 120 },
	} do
		it(case[1], function()
			local f = facts_of(case[3], 3)
			f.resize = not case.off
			local notice = { since = task.now() - (case.age or 0), at = task.time() + (case.left or 0), busy = case.hook }
			assert.equal(case[2], resize.defers_notice({ notice = notice, policy = { keep = { interval = 10 } } }, f))
		end)
	end
end)
