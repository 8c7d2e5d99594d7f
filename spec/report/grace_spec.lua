-- The grace period for the problems that a bootstrap, a rollout or a replacement passes through.
-- SPDX-License-Identifier: MIT
local grace = require "report.grace"

local DOWN = { subject = "cluster", cause = "member-down", expected = true }
local UNREADY = { subject = "node", cause = "not-ready", expected = true }
local ALARM = { subject = "cluster", cause = "alarm" }

local function during(operation)
	return { cluster = { members = {} }, maintenance = operation }
end

describe("the grace period", function()
	it("delays only an expected problem", function()
		local filter = grace.new()
		assert.same({ ALARM }, filter({ ALARM, DOWN }, nil, 0))
		assert.same({}, filter({ DOWN }, nil, grace.PERIOD - 1))
		assert.same({ DOWN }, filter({ DOWN }, nil, grace.PERIOD))
	end)

	it("holds back a failed voter for the one pass in which quorum appears", function()
		local filter, failed, first = grace.new(), { subject = "cluster", cause = "member-down" }, during()
		filter({}, { probes = {} }, 0)
		for now = 1, 2 do assert.same({ ALARM }, filter({ ALARM, failed }, first, now)) end
		assert.same({ failed }, filter({ failed }, during(), 3))
		assert.same({ failed }, grace.new()({ failed }, first, 0))
	end)

	it("ends for a fault that shows as a different problem in each pass", function()
		local filter = grace.new()
		for now = 0, grace.PERIOD - 1 do assert.same({}, filter({ now % 2 == 0 and DOWN or UNREADY }, nil, now)) end
		assert.same({ UNREADY }, filter({ UNREADY }, nil, grace.PERIOD))
	end)

	it("begins again after a pass without problems, and with each operation", function()
		local filter = grace.new()
		filter({ DOWN }, during "a", 0)
		filter({}, during "a", 1)
		assert.same({}, filter({ DOWN }, during "a", 100))
		assert.same({}, filter({ DOWN }, during "b", 200))
		assert.same({ DOWN }, filter({ DOWN }, during "b", 300))
	end)

	it("begins again when a late node arrives, but not when it comes and goes", function()
		local filter, absent, present = grace.new(), { probes = {} }, { probes = { c = { verdict = "waiting" } } }
		filter({ DOWN }, absent, 0)
		assert.same({}, filter({ UNREADY }, present, 100))
		filter({ UNREADY }, absent, 101)
		assert.same({ UNREADY }, filter({ UNREADY }, present, 200))
	end)

	it("also holds for a problem that appears beside a lasting one", function()
		local filter = grace.new()
		for now = 0, 99 do filter({ DOWN }, nil, now) end
		assert.same({ DOWN }, filter({ DOWN, UNREADY }, nil, 100))
		filter({ DOWN }, nil, 101)
		assert.same({ DOWN }, filter({ DOWN, UNREADY }, nil, 200))
		assert.same({ DOWN, UNREADY }, filter({ DOWN, UNREADY }, nil, 200 + grace.PERIOD))
	end)

	it("does not hold for a problem that takes the place of a lasting one", function()
		local filter = grace.new()
		for now = 0, 99 do filter({ DOWN }, nil, now) end
		assert.same({ UNREADY }, filter({ UNREADY }, nil, 100))
	end)

	it("never hides a problem that has been reported", function()
		local filter = grace.new()
		filter({ { subject = "cluster", cause = "member-down" } }, during(nil), 0)
		assert.same({ DOWN }, filter({ DOWN }, during "a", 1))
	end)
end)
