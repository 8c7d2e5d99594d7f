-- The revision at which a compacted snapshot is restored. ../chaos/point_in_time_spec.lua restores random workloads.
-- SPDX-License-Identifier: MIT
local base64 = require "core.crypto".base64
local cluster = require "spec.integration.cluster"
local database = require "etcd.storage.database"
local history = require "spec.integration.history"
local world = require "spec.integration.world"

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
