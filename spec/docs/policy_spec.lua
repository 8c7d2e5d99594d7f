-- policy_spec.lua - docs/reference/policy.md lists exactly the keys that a policy accepts, with their defaults.
-- SPDX-License-Identifier: MIT
local check = require "util.check"
local fs = require "core.fs"
local policies = require "config.load"
local scratch = require "spec.support.scratch"

describe("the policy reference", function()
	local page = assert(fs.read "docs/reference/policy.md")

	for path, fields in pairs(require "config.schema".tables) do
		local heading = path == "" and "Top-level keys" or path
		it("matches the schema: " .. heading, function()
			local documented = {}
			for keys, default in page:match("\n## " .. heading:gsub("%p", "%%%0") .. "\n(.-)\n## "):gmatch "\n|(.-)|(.-)|" do
				local literals = load("return " .. default:gsub("`", ""), "=default", "t", {})
				local position = 0
				for key in keys:gmatch "`(.-)`" do
					local field = fields[key]
					documented[key], position = true, position + 1
					if type(field) == "table" and field.default ~= nil then
						local values = { assert(literals, key)() }
						local parsed = check.fields({ [key] = values[math.min(position, #values)] }, fields)
						assert.same(field.default, parsed[key], key)
					end
				end
			end
			assert.same(check.sorted(fields), check.sorted(documented))
		end)
	end

	it("has an example that loads", function()
		local here = scratch.new()
		finally(function() here:remove() end)
		assert.equal(5400, assert(policies.load(here:write("p.lua", page:match "```lua\n(.-)```"))).backup.every)
	end)
end)
