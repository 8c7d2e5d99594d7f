-- The comparison of two backups of which only the names and dates are known.
-- SPDX-License-Identifier: MIT
local backup_order = require "history.timelines.backup_order"
local backups = require "history.backups"

local NOW = 1000

local function backup(cluster_id, revision, taken)
	return { name = backups.name { cluster_id = cluster_id, revision = revision, taken = taken }, taken = taken }
end

describe("backup_order.is_newer", function()
	for _, case in ipairs {
		{ "prefers the higher revision of one cluster to a later date", newer = backup("a", 9, 10), older = backup("a", 8, NOW + 1) },
		{ "prefers the later date if the revisions are equal", newer = backup("a", 9, 20), older = backup("a", 9, 10) },
		{ "prefers the later date if the clusters differ", newer = backup("a", 1, 20), older = backup("b", 9, 10) },
		{ "prefers the later date if one backup's name is unknown", newer = { taken = 20 }, older = backup("a", 9, 10) },
	} do
		it(case[1], function()
			assert.is_true(backup_order.is_newer(case.newer, case.older, NOW))
			assert.is_false(backup_order.is_newer(case.older, case.newer, NOW))
		end)
	end

	it("returns nil if the revisions are equal and one date is in the future", function()
		local past, future = backup("a", 9, 10), backup("a", 9, NOW + 1)
		assert.is_nil((backup_order.is_newer(past, future, NOW)))
		assert.is_nil((backup_order.is_newer(future, past, NOW)))
	end)
end)
