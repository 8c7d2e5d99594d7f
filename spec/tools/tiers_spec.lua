-- The table of test tiers.
-- SPDX-License-Identifier: MIT
local tiers = require "tools.testing.tiers"

local ALL = {
	{ name = "quick", specs = { "util/", "integration/cloud/aws" } },
	{ name = "cloud", specs = { "integration/cloud/", "util/slow" }, sources = { "lua/cloud/" } },
}
local FILES = { "spec/util/date_spec.lua", "spec/util/slow_spec.lua", "spec/integration/cloud/aws_spec.lua",
	"spec/integration/cloud/aws_answers_spec.lua", "spec/integration/world.lua", "lua/cloud/rest.lua" }

describe("a spec file", function()
	for path, name in pairs {
		["util/date"] = "quick", ["util/slow"] = "cloud", ["util/slowest"] = "quick", ["util/deep/er"] = "quick",
		["integration/cloud/aws"] = "quick", ["integration/cloud/aws_answers"] = "cloud", ["utilities/date"] = false,
	} do
		it(("%s belongs to %s"):format(path, name or "no tier"), function()
			assert.equal(name, (tiers.of(ALL, "spec/" .. path .. "_spec.lua") or { name = false }).name)
		end)
	end
end)

describe("the check of the tiers", function()
	it("accepts a table that covers every spec", function()
		assert.same({}, tiers.problems(ALL, FILES))
	end)

	it("names a spec that is in no tier", function()
		assert.same({ "spec/new/thing_spec.lua is in no tier; add it to spec/tiers.lua" },
			tiers.problems(ALL, { "spec/new/thing_spec.lua", table.unpack(FILES) }))
	end)

	it("names an entry that is repeated, and a spec or a source that is gone", function()
		local stale = { name = "stale", specs = { "util/", "util/gone" }, sources = { "lua/gone/" } }
		assert.same({ "util/ is listed in both quick and stale", "the tier stale lists util/gone, which matches no spec",
			"the tier stale lists the source lua/gone/, which does not exist" }, tiers.problems({ ALL[1], ALL[2], stale }, FILES))
	end)
end)

describe("GROUP", function()
	it("takes names with commas or spaces, or all", function()
		assert.same({ ALL[2], ALL[1] }, tiers.named(ALL, "cloud, quick"))
		assert.same(ALL, tiers.named(ALL, "all"))
	end)

	it("lists the choices for an unknown name", function()
		assert.same({ nil, "unknown group clod; choose from: quick cloud, or all" }, { tiers.named(ALL, "quick clod") })
	end)
end)

describe("a tier", function()
	it("is touched by a change to its sources or its own specs, and by no other", function()
		assert.is_true(tiers.touched(ALL, ALL[2], { "README.md", "lua/cloud/rest.lua" }))
		assert.is_true(tiers.touched(ALL, ALL[2], { "spec/util/slow_spec.lua" }))
		assert.is_false(tiers.touched(ALL, ALL[2], { "spec/util/date_spec.lua", "lua/cloudy.lua" }))
	end)
end)
