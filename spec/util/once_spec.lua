-- What is said once.
-- SPDX-License-Identifier: MIT
local once = require "util.once"

describe("once", function()
	it("is for a text that differs from the last one under its key", function()
		local news = once.new()
		local heard = {}
		for _, said in ipairs { { "a", "x" }, { "a", "x" }, { "b", "x" }, { "a", "y" }, { "a", "x" }, { "a" }, { "a", "x" } } do
			table.insert(heard, news(said[1], said[2]))
		end
		assert.same({ true, false, true, true, true, false, true }, heard)
		assert.is_true(once.new()("a", "x"))
	end)
end)

describe("once.levels", function()
	it("warns of a fault again only after ten minutes without it", function()
		local level = once.levels()
		assert.same({ "warn", "info", "info", "warn", "warn" },
			{ level("a", 0), level("a", 500), level("a", 1000), level("a", 1601), level("b", 1602) })
	end)

	it("warns once of each of two faults that alternate", function()
		local level = once.levels()
		assert.same({ "warn", "warn", "info", "info" }, { level("a", 0), level("b", 1), level("a", 2), level("b", 3) })
	end)
end)
