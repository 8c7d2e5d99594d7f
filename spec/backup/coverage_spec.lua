-- SPDX-License-Identifier: MIT
local coverage = require "backup.coverage"

local HOUR = 3600

describe("the predicted coverage of the WAL archive", function()
	for name, settings in pairs {
		["the defaults"] = { every = HOUR, window = 24 * HOUR, keep = 48 },
		["frequent snapshots"] = { every = 600, window = 24 * HOUR, keep = 48 },
		["a long window"] = { every = 60, window = 365 * 24 * HOUR, keep = 1 },
		["tiers"] = { every = HOUR, window = 7 * 24 * HOUR, keep = { hourly = 24, daily = 7 } },
		["a window below the interval"] = { every = 24 * HOUR, window = HOUR, keep = 2 },
		["fractions of a second"] = { every = 0.5, window = 0.5, keep = 2 },
	} do
		it("is the window and a bounded excess with " .. name, function()
			settings.continuous = 10
			local least, most = coverage.predict(settings)
			assert(settings.window <= least and least < most, least)
			assert(most <= 1.4 * settings.window + 3 * math.max(2, settings.every), most)
		end)
	end
end)
