-- The settings keep.defrag and keep.restart_hung, and overrides of their rules.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local fragmented = require "spec.support.fragmented"
local scratch = require "spec.support.scratch"
local testing = require "testing.kit"

describe("maintenance settings", function()
	local here
	before_each(function() here = scratch.new() end)
	after_each(function() here:remove() end)

	local function load(keep)
		return testing.load(here:write("policy.lua", ("return { discover = static { '127.0.0.1' }, keep = { %s } }"):format(keep)))
	end

	it("are off unless set", function()
		for _, keep in ipairs { "", "defrag = false, restart_hung = false" } do
			local policy, f = load(keep), fragmented "b"
			assert.is_nil(policy.defrag(f))
			assert.is_nil(policy.restart_hung(f, { unresponsive_for = 9999 }))
		end
	end)

	it("restart a hung etcd only with quorum, unless the state says whether its member is needed", function()
		local policy = load "restart_hung = 60"
		local function action(others, needed)
			local f = testing.facts { me = "a", machines = { a = "live", b = "live", c = "live" }, disk = "member",
				members = { "a", "b", "c" }, answers = { a = "unknown", b = others, c = others } }
			return policy.restart_hung(f, { unresponsive_for = 60, needed = needed }).action
		end
		assert.same({ "restart", "wait", "wait" }, { action "quorum", action "no-quorum", action "unknown" })
		assert.same({ "wait", "restart" }, { action("quorum", true), action("no-quorum", false) })
	end)

	it("have defaults and accept durations", function()
		assert.same({ min_free = 0.5, min_size = 100000000 }, load("defrag = true").keep.defrag)
		assert.same({ min_free = 0.5, min_size = 1000000 }, load("defrag = { min_size = 1e6 }").keep.defrag)
		assert.equal(120, load("restart_hung = '2m'").keep.restart_hung)
	end)

	it("name what is invalid", function()
		for keep, pattern in pairs {
			["defrag = 'yes'"] = "keep.defrag: expected true, false or", ["defrag = { min_free = 50 }"] = "min_free to be a fraction",
			["defrag = { min_size = -1 }"] = "min_size to be a number of bytes", ["defrag = { minfree = 0.1 }"] = "mean min_free",
			["restart_hung = true"] = "keep.restart_hung: ", ["restart_hung = 0"] = "keep.restart_hung: ",
		} do
			assert.error_matches(function() load(keep) end, pattern)
		end
	end)

	it("use an overridden rule and validate its plan", function()
		local function decide(result)
			assert(fs.mkdir((here:write("policy.lua", ""):gsub("policy%.lua$", "policies/rules"))))
			here:write("policies/rules/defrag.lua", ("return { decide = function() return %s end }"):format(result))
			return load("defrag = true").defrag((fragmented "b"))
		end
		assert.equal("office hours", decide("{ action = 'wait', reason = 'office hours' }").reason)
		assert.error_matches(function() decide "{ action = 'compact', reason = 'x' }" end, "policies.rules.defrag.decide returned an invalid result: action")
		assert.error_matches(function() decide "error 'oops'" end, "oops")
	end)
end)
