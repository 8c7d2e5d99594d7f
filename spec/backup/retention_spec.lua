-- Which backups `backup.keep` retains.
-- SPDX-License-Identifier: MIT
local check = require "util.check"
local date = require "util.date"
local retention = require "backup.retention"
local schema = require "config.backup"

describe("tiered retention", function()
	-- Takes a backup every 30 minutes and prunes after each. Returns the set of those left.
	local function simulate(set, from, to, keep)
		for at = date.parse(from), date.parse(to), 1800 do
			local name, list = os.date("!%Y-%m-%d %H:%M", at), {}
			set[name] = { name = name, at = at, whole = true }
			for i, key in ipairs(check.sorted(set)) do list[i] = set[key] end
			for _, backup in ipairs(retention.expired(list, keep, {})) do set[backup.name] = nil end
		end
		return set
	end

	it("keeps the newest of each hour, day and ISO week, across a year's end", function()
		assert.same({ "2025-12-28 23:30", "2026-01-04 23:30", "2026-01-06 23:30", "2026-01-07 10:30", "2026-01-07 11:30", "2026-01-07 12:00" },
			check.sorted(simulate({}, "2025-12-01T00:00:00Z", "2026-01-07T12:00:00Z", { hourly = 3, daily = 2, weekly = 3 })))
	end)

	it("does not count the days of an outage", function()
		local set = simulate({}, "2026-01-01T00:00:00Z", "2026-01-05T12:00:00Z", { daily = 3 })
		assert.same({ "2026-01-04 23:30", "2026-01-05 12:00", "2026-06-01 00:00" },
			check.sorted(simulate(set, "2026-06-01T00:00:00Z", "2026-06-01T00:00:00Z", { daily = 3 })))
	end)

	it("spares an incomplete backup that another node may still be writing", function()
		local list = { { name = "abandoned", at = 0 }, { name = "running", at = 9990 }, { name = "new", at = 10000, whole = true } }
		assert.same({ list[1] }, retention.expired(list, 1, {}))
	end)

	it("rejects a setting that is misspelt or keeps nothing", function()
		local validate = schema.keep[1]
		for _, keep in ipairs { 0, {}, { daily = 0 }, { daily = -1 }, { daily = 1.5 }, { 3 }, "3" } do assert.truthy((validate(keep))) end
		assert.matches("dayly.*daily", (select(3, validate { hourly = 1, dayly = 7 })))
		assert.same({ nil, { hourly = 0, weekly = 4 } }, { validate { hourly = 0, weekly = 4 } })
	end)
end)
