-- The names of regions, which become a part of a host's name.
-- SPDX-License-Identifier: MIT
local regions = require "cloud.aws.api.regions"

describe("cloud.aws.api.regions", function()
	it("are a list of names, each once", function()
		assert.is_nil(regions.list { "eu-west-1", "us-east-1" })
		for _, wrong in ipairs { 7, "eu-west-1", {}, { "a.b/" }, { 1 } } do
			assert.matches("^a list of distinct regions", (regions.list(wrong)))
		end
		assert.equal('"a" twice', (select(3, regions.list { "a", "b", "a" })))
	end)

	it("are no host of somebody else's", function()
		for _, name in ipairs { "evil.example/", "a@b", "a b", "-a", "" } do
			assert.is_string(regions.one(name))
			assert.same({ nil, "usage" }, { regions.check(name, "spec"), (select(3, regions.check(name, "spec"))) })
		end
		assert.is_nil(regions.one "eu-west-1")
		assert.equal("eu-west-1", regions.check("eu-west-1", "spec"))
	end)
end)
