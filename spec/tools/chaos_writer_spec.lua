-- SPDX-License-Identifier: MIT
local cluster = require "spec.integration.cluster"
local crypto = require "core.crypto"
local task = require "core.task"
local writer = require "tools.chaos.writer"

describe("the writes that a restored backup lacks", function()
	-- `acked` has the member and its revision for each key, and `stored` the revision in the backup.
	local function missing(acked, stored, revision)
		stub(task, "spawn")
		local writes, kvs = writer.start(), {}
		task.spawn:revert()
		for key, write in pairs(acked) do writes.acked[key] = { via = write[1], revision = write[2], at = -1 } end
		for key, at in pairs(stored) do table.insert(kvs, { key = crypto.base64(key), mod_revision = tostring(at) }) end
		stub(cluster, "call", { kvs = kvs })
		local lost = writes:missing("restored", revision)
		cluster.call:revert()
		return lost
	end

	local ACKED = { k1 = { "a", 2 }, k2 = { "a", 3 }, k3 = { "a", 4 }, k4 = { "a", 5 } }

	for _, case in ipairs {
		{ "exclude later writes", { k1 = 2, k2 = 3 }, 3, {} },
		{ "include the last ones before its revision", { k1 = 2, k2 = 3 }, 4, { "k3" } },
		{ "include all earlier ones if it is empty", {}, 3, { "k1", "k2" } },
		{ "exclude later writes if its member's revision was ahead", { k1 = 2, k2 = 18 }, 18, {} },
		{ "include the last ones if that revision was ahead", { k1 = 2, k2 = 18 }, 19, { "k3" } },
		{ "include a gap if that revision was ahead", { k1 = 2, k3 = 19 }, 19, { "k2" } },
		{ "include a write that its member dropped", { k1 = 2, k3 = 3 }, 3, { "k2" } },
	} do
		it(case[1], function() assert.same(case[4], missing(ACKED, case[2], case[3])) end)
	end

	it("are dated separately for each member that acknowledged them", function()
		local acked = { k1 = { "a", 2 }, k2 = { "b", 18 }, k3 = { "b", 19 }, k4 = { "a", 5 } }
		assert.same({ "k3" }, missing(acked, { k1 = 17, k2 = 18 }, 19))
	end)
end)
