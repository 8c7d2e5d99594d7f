-- keep.resize on real etcd: shrinking, growing, and replacing nodes launch-first.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local kept = require "spec.integration.kept"
local resizing = require "spec.integration.resizing"
local world = require "spec.integration.world"

describe("keep.resize", function()
	world.it("goes from five members to three, to one and to three without losing a write", function(w)
		resizing.bootstrap(w, "a b c d e")
		local record = resizing.observe(w, function() return resizing.shrink_and_grow(w) end)
		assert.same({ 1, 5 }, { record.fewest_voters, record.most_members })
		kept.says(w, { "a", "b", "c", "d", "e" }, "transferred leadership")
	end)

	world.it("replaces all nodes with never fewer than three voters or more than four members", function(w)
		resizing.bootstrap(w, "a b c")
		local record = resizing.observe(w, function() return resizing.replace_all(w) end)
		assert.same({ 3, 4 }, { record.fewest_voters, record.most_members })
	end)
end)
