-- No policy starts a member without its last WAL segment. The chaos scenario partial_loss covers larger clusters.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local damage = require "spec.integration.damage"
local datadir = require "etcd.storage.datadir"
local kept = require "spec.integration.kept"
local world = require "spec.integration.world"

local REFUSAL = "the data is incomplete: the WAL segment after"

describe("a member without its last WAL segment", function()
	world.it("starts under no policy, and is recovered with every write #invariant", function(w)
		kept.founded(w, "a")
		local place = datadir.at(w:machine "a".data)
		while not damage.files(place.wal, "wal")[2] do assert(damage.pad_wal(w:client "a")) end
		w:must_put("a", "key", "value")
		w:stop "a"
		assert(os.remove(damage.files(place.wal, "wal")[2]))

		local fallback = kept.keep(w, "a", { inteval = "2" })
		fallback:says(REFUSAL)
		w:stop "a"
		assert.not_matches("starting an etcd server", fallback:log())
		for _, options in ipairs { {}, { "--no-exec" }, { policy = { decide = "function() error 'broken' end" } },
			{ policy = { decide = "function() return { action = 'start', reason = 'always' } end" } } } do
			local status, run = w:ends("a", options)
			assert.equal(4, status, run:log())
			assert.matches(REFUSAL, run:log())
		end

		local _, diagnose = w:ends("a", { verb = "diagnose" })
		assert.not_matches("[Ss]tart the service on", diagnose:stdout())
		assert.matches("\n    etcd%-bootstrap recover", diagnose:stdout())
		assert.equal(0, (w:ends("a", { "--yes", verb = "recover" })))
		w:boot "a"
		w:must_get("a", "key", "value")
	end)
end)
