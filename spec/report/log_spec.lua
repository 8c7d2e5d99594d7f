-- How often a problem is logged.
-- SPDX-License-Identifier: MIT
local fresh = require "spec.support.fresh"
local scratch = require "spec.support.scratch"

local DOWN = { { cause = "member-down", detail = "c is unreachable" } }

describe("the log of problems", function()
	it("warns of a lasting or flapping fault once, and of a later one again", function()
		local now
		local log = fresh("report.log", { ["core.task"] = { now = function() return now end } })
		local function level(time, list)
			now = time
			return (scratch.logged(function() log.problems(list) end)[1] or ""):match "^%l*"
		end
		assert.same({ "warn", "", "", "info", "", "warn" },
			{ level(0, DOWN), level(1000, DOWN), level(1005, {}), level(1010, DOWN), level(1015, {}), level(2000, DOWN) })
	end)

	it("warns of diverged data once, even if a pass could not compare the members", function()
		local log, diverged = fresh("report.log", {}), { { cause = "data-diverged", detail = "c differs" } }
		assert.same({ "warn: c differs", "info: c differs" }, scratch.logged(function()
			for _, list in ipairs { diverged, {}, diverged } do log.problems(list) end
		end))
	end)
end)
