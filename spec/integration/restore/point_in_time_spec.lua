-- One short seed of `make chaos SCENARIO=point_in_time` on each version of etcd.
-- SPDX-License-Identifier: MIT
local base64 = require "core.crypto".base64
local cluster = require "spec.integration.cluster"
local database = require "etcd.storage.database"
local history = require "spec.integration.history"
local proc = require "core.proc"
local world = require "spec.integration.world"

describe("a random workload with faults", function()
	for _, case in ipairs {
		{ "3.4", 1, "with authentication and encryption, every restore equals the source" },
		{ "3.4", 2, "with authentication alone, nothing is archived" },
		{ "3.5", 2, "with authentication, every restore equals the source" },
		{ "3.6", 3, "every restore equals the source" },
		{ "3.6", 4, "with wrong clocks and a store outage, every time is true" },
		{ "3.7", 1, "with authentication and encryption, every restore equals the source" },
	} do
		it(("on etcd %s %s"):format(case[1], case[3]), function()
			local result = assert(proc.run { "tools/chaos/run", timeout = 900, env = { SCENARIO = "point_in_time",
				ETCD = assert(cluster.binary(case[1])), SEED = tostring(case[2]), RUNS = "1", STEPS = "3" } })
			assert(result.status == 0, result.stdout .. result.stderr)
		end)
	end
end)

describe("a snapshot whose last two rows a compaction has removed", function()
	world.it("is restored one step above its last row, as by earlier releases", function(w)
		history.configure(w, "continuous = true")
		w.policy.exec = ("{ %q }"):format(assert(cluster.binary "3.4")) -- later versions keep the deletion's row
		w:list { "a" }
		history.start(w, "a")
		history.back_up(w, "a", "kept")
		local last_row = history.revision(w, "a")
		w:must_put("a", "gone", "v")
		local revision = assert(cluster.change(w:client "a", "/v3/kv/deleterange", { key = base64 "gone" })).header.revision
		assert(cluster.change(w:client "a", "/v3/kv/compaction", { revision = revision, physical = true }))
		history.back_up(w, "a")
		w:kill "a"
		history.restore(w, "a", "latest", "--aside")
		assert.equal(last_row + 1000000000, (database.revision(w:machine "a".data .. "/member/snap/db")))
		history.start(w, "a")
		w:must_get("a", "k", "kept")
		assert.is_nil((w:get("a", "gone")))
	end)
end)
