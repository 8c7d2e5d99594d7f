-- Which known name was meant by one that nobody knows.
-- SPDX-License-Identifier: MIT
local nearest = require "util.nearest"

describe("nearest", function()
	it("finds the name that needs the fewest letters changed, whatever their case", function()
		local known = { "data_dir", "decide", "discover", "exec", "size" }
		for given, meant in pairs { decied = "decide", DISCOVER = "discover", ["data-dir"] = "data_dir", sise = "size", sizes = "size", exe = "exec" } do
			assert.equal(meant, nearest.name(given, known))
		end
		assert.is_nil(nearest.name("register", known))
		assert.is_nil(nearest.name("x", {}))
		assert.equal("ba", nearest.name("ab", { "ba" }), "two letters that are swapped are one change")
		assert.equal("size", nearest.name("sise", { "size", "exec" }))
		for _, two in ipairs { { "hoyt", "host" }, { "host", "hoyt" } } do
			assert.equal("host", nearest.name("hoxt", two), "the first by name of two that are as near")
		end
	end)

	it("takes a name for a mistyped one only where it can hardly be another", function()
		assert.is_true(nearest.mistyped("lerner", { "learner", "name" }))
		assert.is_false(nearest.mistyped("region", { "reason" }))
		assert.is_false(nearest.mistyped("x", {}))
	end)

	it("names all that are known where none is near, and they are few", function()
		assert.equal("; did you mean size?", nearest.hint("sise", { "size" }))
		assert.equal("; known: a b", nearest.hint("register", { "b", "a" }))
		local twelve = {}
		for letter in ("abcdefghijkl"):gmatch "." do twelve[#twelve + 1] = letter end
		assert.equal("; known: a b c d e f g h i j k l", nearest.hint("register", twelve))
		assert.equal("", nearest.hint("register", { "m", table.unpack(twelve) }))
		assert.equal("", nearest.hint("register", {}))
	end)
end)
