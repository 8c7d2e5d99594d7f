-- Searching and filtering tables.
-- SPDX-License-Identifier: MIT
local tables = require "util.tables"

local function is_even(number) return number % 2 == 0 end

describe("tables.any", function()
	it("returns true if a value of a list or a map passes the test", function()
		assert.is_true(tables.any({ 1, 2 }, is_even))
		assert.is_true(tables.any({ a = 1, b = 2 }, is_even))
	end)

	it("returns false if no value passes the test, or the table is empty", function()
		assert.is_false(tables.any({ 1, 3 }, is_even))
		assert.is_false(tables.any({}, is_even))
	end)
end)

describe("tables.filter", function()
	it("returns the entries that pass the test in their order, and leaves the list unchanged", function()
		local list = { 4, 1, 2 }
		assert.same({ 4, 2 }, tables.filter(list, is_even))
		assert.same({ 4, 1, 2 }, list)
	end)
end)

describe("tables.sorted", function()
	it("returns keys of any type in one order", function()
		assert.same({ true, 1, 2, "a", "b" }, tables.sorted { b = 1, a = 1, 7, 7, [true] = 1 })
	end)
end)
