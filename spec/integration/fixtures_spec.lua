-- The fixtures that the other integration specs rely on.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local fs = require "core.fs"
local history = require "spec.integration.history"
local kept = require "spec.integration.kept"
local world = require "spec.integration.world"

describe("a cluster from the fixture", function()
	world.it("has the chosen leader as its coordinator and a first backup, and a power cut leaves no etcd", function(w)
		local store, chosen = history.configure(w), os.getenv "LEADER" or "a"
		local id = kept.founded(w, "a b c")
		assert.same({ chosen, { chosen } }, { w:leader "a b c", kept.keepers(w, "a b c") })
		assert.matches("Z%.json", table.concat(fs.list(store), " "))

		w:lead(kept.others("a b c", chosen)[1], "a b c")
		assert.not_equal(chosen, w:leader "a b c")
		assert.same({ id, chosen }, { kept.settle(w, "a b c") })
		assert.same({ chosen, { chosen } }, { w:leader "a b c", kept.keepers(w, "a b c") })

		w:kill(chosen)
		assert.equal(2, kept.running(w))
	end)

	world.it("reports a wrong value as a violated invariant, but not a failed read", function(w)
		w:founded "a"
		w:must_put("a", "k", "old")
		local wait = world.wait
		world.wait = function(holds, _, what) return wait(holds, 0, what) end
		local _, lost = pcall(w.must_get, w, "a", "k", "new")
		local _, unreachable = pcall(w.must_get, w, "b", "k", "old")
		world.wait = wait
		assert.matches("#invariant violated: it is old", lost)
		assert.not_matches("#invariant", unreachable)
	end)
end)
