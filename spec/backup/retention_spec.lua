-- Which backups `backup.keep` retains.
-- SPDX-License-Identifier: MIT
local backups = require "history.backups"
local date = require "util.date"
local retention = require "backup.retention"
local schema = require "config.schema"
local tables = require "util.tables"
local timeline_records = require "history.timelines.timeline_records"

describe("tiered retention", function()
	local function backup(at, whole)
		return { name = backups.name { cluster_id = "ff", revision = at, taken = at }, cluster_id = "ff", revision = at, at = at,
			whole = whole, json = whole, meta = whole and {} or nil }
	end

	local function expired(list, keep)
		return retention.plan(timeline_records.build(list, {}, list[#list].at), list[#list], { keep = keep, every = 1800, window = 86400 }).backups
	end

	-- Takes a backup every 30 minutes and prunes after each. Returns the set of those left.
	local function simulate(set, from, to, keep)
		for at = date.parse(from), date.parse(to), 1800 do
			local name, list = os.date("!%Y-%m-%d %H:%M", at), {}
			set[name] = backup(at, true)
			for i, key in ipairs(tables.sorted(set)) do list[i] = set[key] end
			for _, old in ipairs(expired(list, keep)) do set[os.date("!%Y-%m-%d %H:%M", old.at)] = nil end
		end
		return set
	end

	it("keeps the newest of each hour, day and ISO week, across a year's end", function()
		assert.same({ "2025-12-28 23:30", "2026-01-04 23:30", "2026-01-06 23:30", "2026-01-07 10:30", "2026-01-07 11:30", "2026-01-07 12:00" },
			tables.sorted(simulate({}, "2025-12-01T00:00:00Z", "2026-01-07T12:00:00Z", { hourly = 3, daily = 2, weekly = 3 })))
	end)

	it("does not count the days of an outage", function()
		local set = simulate({}, "2026-01-01T00:00:00Z", "2026-01-05T12:00:00Z", { daily = 3 })
		assert.same({ "2026-01-04 23:30", "2026-01-05 12:00", "2026-06-01 00:00" },
			tables.sorted(simulate(set, "2026-06-01T00:00:00Z", "2026-06-01T00:00:00Z", { daily = 3 })))
	end)

	it("spares an incomplete backup that another node may still be writing", function()
		local list = { backup(0), backup(9990), backup(10000, true) }
		assert.same({ list[1] }, expired(list, 1))
	end)

	it("rejects a setting that is misspelt or keeps nothing", function()
		local validate = schema.tables.backup.keep[1]
		for _, keep in ipairs { 0, {}, { daily = 0 }, { daily = -1 }, { daily = 1.5 }, { 3 }, "3" } do assert.truthy((validate(keep))) end
		assert.matches("dayly.*daily", (select(3, validate { hourly = 1, dayly = 7 })))
		assert.same({ nil, { hourly = 0, weekly = 4 } }, { validate { hourly = 0, weekly = 4 } })
	end)
end)
