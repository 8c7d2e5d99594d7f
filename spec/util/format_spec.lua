-- The compatibility rule for stored documents.
-- SPDX-License-Identifier: MIT
local format = require "util.format"

describe("util.format", function()
	it("accepts a missing or supported format", function()
		assert.is_true(format.check({ other = 1 }, "f"))
		assert.is_true(format.check({ format = 1 }, "f"))
	end)

	it("refuses a newer format, naming the file and both formats", function()
		local ok, message, code = format.check({ format = 7 }, "/state/journal.json")
		assert.same({ nil, "parse" }, { ok, code })
		assert.matches("^/state/journal.json has format 7, .* format 1", message)
	end)

	it("refuses a format that is not a positive integer", function()
		for _, value in ipairs { "1", 0, 1.5, {}, false } do assert.is_nil((format.check({ format = value }, "f"))) end
	end)
end)
