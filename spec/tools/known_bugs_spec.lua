-- The rows of `make known-bugs`, and what counts as finding a bug.
-- SPDX-License-Identifier: MIT
local bugs = require "tools.chaos.known_bugs.bugs"
local fs = require "core.fs"
local proc = require "core.proc"
local scenarios = require "tools.chaos.scenarios"
local scripts = require "spec.support.scripts"
local verdict = require "tools.chaos.known_bugs.verdict"

local function failure(step, ...)
	return table.concat({ "seed 1: FAILED, 2.5 s; 3 nodes; bootstrap; " .. (step or "heal"), ... }, "\n  ") .. "\n"
end

describe("every known bug", function()
	it("has a faulty build, and a seed or sequence that its scenario takes", function()
		local usage = assert(fs.read "tools/chaos/run")
		for _, bug in ipairs(bugs) do
			local settings, scenario = bug.settings, scenarios.load(bug.settings.SCENARIO)
			assert.is_string(bug.finds)
			assert.truthy(bug.release or settings.BREAK and scenario.losses, bug.finds)
			assert.is_table(settings.SEED and scenario.setup(settings.SEED)
				or scenario.parse((scenarios.split(settings.SEQUENCE))))
			for name in pairs(settings) do assert.matches("\n#   " .. name .. "=", usage) end
		end
	end)

	it("is missed by a run that fails for another reason", function()
		for _, bug in ipairs(bugs) do
			local output = failure(bug.step, "reports: dead advice 0, false causes 0, missed faults 0, noise 0",
				"invariant stuck: timed out", "invariant formation: timed out", "error: the harness crashed")
			assert.matches("no finding matches", verdict.miss(bug, bug.settings.BREAK and 0 or 1, output) or bug.finds)
		end
	end)
end)

describe("the verdict on a run", function()
	local NOTE, VIOLATION = "noise at step 1", "invariant stuck: no cluster\n    m1: see the marker"
	local bug = { settings = {}, step = "heal", patterns = { "noise", "invariant stuck: .*marker" } }
	local found = failure("heal", NOTE, VIOLATION)

	it("accepts a failure in which every pattern matches a finding", function()
		assert.is_nil(verdict.miss(bug, 1, found))
	end)

	for _, case in ipairs {
		{ "a pass", "passed", 0, (found:gsub("FAILED", "passed")) },
		{ "a crash of the runner", "status 1", 1, "" },
		{ "an interrupted run", "status 130", 130, found },
		{ "a killed run", "killed", nil, found },
		{ "a failure after another step", 'step "reboot all"', 1, failure("reboot all", NOTE, VIOLATION) },
		{ "one of two findings", 'matches "noise"', 1, failure("heal", VIOLATION) },
		{ "a match across two findings", "marker", 1, failure("heal", NOTE, "invariant stuck: x", "log: marker") },
		{ "a finding that is only quoted", "marker", 1, failure("heal", NOTE, "error: " .. VIOLATION) },
	} do
		it("rejects " .. case[1], function() assert.matches(case[2], verdict.miss(bug, case[3], case[4])) end)
	end

	it("expects status 0 with BREAK, also after seeds that passed", function()
		local broken = { settings = { BREAK = "amnesia" }, patterns = bug.patterns }
		assert.is_nil(verdict.miss(broken, 0, "seed 0: passed, 1.0 s; 3 nodes\n" .. found))
		assert.matches("status 1", verdict.miss(broken, 1, found))
	end)
end)

describe("make known-bugs", function()
	it("fails if no row is selected", function()
		local result = assert(proc.run { scripts.binary, "lua", "tools/chaos/known_bugs/main.lua",
			env = { SCENARIO = "misspelt" }, timeout = 60 })
		assert.equal(2, result.status)
		assert.matches("no row", result.stderr)
	end)
end)
