-- docs/providers.md: every policy in it loads, and it has a section for every provider over a cloud's API.
-- SPDX-License-Identifier: MIT
local clouds = require "spec.providers.clouds"
local fs = require "core.fs"
local policies = require "config.load"
local scratch = require "spec.support.scratch"

describe("docs/providers.md", function()
	local text = assert(fs.read "docs/providers.md")
	local here
	before_each(function() here = scratch.new() end)
	after_each(function() here:remove() end)

	local function loads(source)
		local policy, why = policies.load(here:write("policy.lua", source))
		assert(policy, source .. "\n" .. tostring(why))
	end

	it("has policies that load", function()
		local count = 0
		local function try(source)
			loads(source)
			count = count + 1
		end
		for block in text:gmatch "```lua\n(.-)```" do
			if block:find "^return" then
				try(block)
			else -- a key of a policy in each line
				for line in block:gmatch "[^\n]+" do
					try(("return { %s %s\n}"):format(line:find "^register" and "discover = static { '10.0.0.1' }," or "", line))
				end
			end
		end
		assert.truthy(count > 10, count)
	end)

	for name in pairs(clouds) do
		it("tells of " .. name, function()
			assert.truthy(text:find(name, 1, true) or name == "vsphere") -- which has a page of its own
		end)
	end

	it("has makers in its text that are right", function()
		local count = 0
		for code in text:gmatch "`(%l+%.%l+ [{\"][^`]*)`" do
			if not code:find "provider%.json" then
				loads("return { discover = " .. code .. " }")
				count = count + 1
			end
		end
		assert.truthy(count >= 4, count)
	end)
end)
