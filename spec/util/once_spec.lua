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
