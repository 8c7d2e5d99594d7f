-- Times as services write them.
-- SPDX-License-Identifier: MIT
local date = require "util.date"

describe("util.date", function()
	local times = {
		{ "1970-01-01T00:00:00Z", 0 }, { "2000-02-29T23:59:59Z", 951868799 }, { "2024-12-31T00:00:00Z", 1735603200 },
		{ "2026-03-01T12:00:00.123Z", 1772366400 }, { "2026-03-01T12:00:00+02:00", 1772359200 },
		{ "2026-03-01T12:00:00-0130", 1772371800 }, { "2100-03-01T00:00:00Z", 4107542400 },
		{ "2026-13-01T12:00:00Z" }, { "2026-03-01" }, { "2026-03-01T12:00:00" }, { "" }, { "tomorrow" },
	}
	for _, case in ipairs(times) do
		it("reads " .. case[1], function() assert.equal(case[2], date.parse(case[1])) end)
	end

	it("reads a Date", function()
		assert.equal(784111777, date.http "Sun, 06 Nov 1994 08:49:37 GMT")
		for _, text in ipairs { "", "Sun, 06 Foo 1994 08:49:37 GMT", "06 Nov 1994", "Sunday, 06-Nov-94 08:49:37 GMT" } do
			assert.is_nil(date.http(text))
		end
	end)
end)
