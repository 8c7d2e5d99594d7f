-- SPDX-License-Identifier: MIT
local clock = require "history.points.clock"

describe("the times of the archive, after 100 and at 1000,", function()
	for name, case in pairs {
		["are accepted if they rise"] = { { 110, 110, 1300 }, { 110, 110, 1300 } },
		["may be slightly out of order"] = { { 98, 120, 118 }, { 100, 120, 120 } },
		["are not accepted from the future"] = { { 110, 1301, 120 }, { 110, false, 120 } },
		["are not accepted from before the floor"] = { { 97, 110, 50 }, { false, 110, false }, 50 },
		["are ignored while a clock is behind"] = { { 110, 120, 130, 117, 127, 137 }, { 110, 120, 130, false, false, 137 }, 117 },
		["are dropped if a clock returns from a leap"] = { { 110, 510, 520, 210 }, { 110, false, false, 210 }, 210 },
		["are dropped if the leap comes first"] = { { 510, 520, 108 }, { false, false, 108 }, 108 },
		["are dropped if the clock returns to just before the leap"] = { { 110, 510, 108 }, { 110, false, 110 }, 108 },
		["stay if they would not fit into the leap's place"] = { { 510, 520, 107 }, { 510, 520, false }, 107 },
		["stay if it returns only part of the way"] = { { 110, 510, 520, 211 }, { 110, 510, 520, false }, 211 },
	} do
		it(name, function() assert.same({ case[2], case[3] }, { clock.fit(case[1], 100, 1000) }) end)
	end
end)
