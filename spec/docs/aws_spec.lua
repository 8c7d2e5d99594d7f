-- The AWS and migration pages, and the index of examples.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local policies = require "config.load"
local proc = require "core.proc"
local scratch = require "spec.support.scratch"

local BINARY = os.getenv "ETCD_BOOTSTRAP" or "build/etcd-bootstrap"

describe("the documentation", function()
	local dir
	before_each(function() dir = scratch.new() end)
	after_each(function() dir:remove() end)

	-- Loads each whole policy of a page, and each line of its other Lua blocks.
	local function load_examples(page)
		local loaded = {}
		local function add(source)
			table.insert(loaded, (assert(policies.load(dir:write("policy.lua", source)))))
		end
		for block in assert(fs.read("docs/" .. page .. ".md")):gmatch "```lua\n(.-)```" do
			if block:find "return {" then
				add(block)
			else
				for line in block:gmatch "[^\n]+" do
					add(("return { %s %s\n}"):format(line:find "^discover" and "" or "discover = aws.asg(),", line))
				end
			end
		end
		return loaded
	end

	for page, count in pairs { ["guides/aws"] = 6, ["guides/adoption"] = 1 } do
		it("has policies that load: " .. page, function() assert.equal(count, #load_examples(page)) end)
	end

	it("shows migration commands that their policies accept", function()
		local count = 0
		for variables, arguments in assert(fs.read "docs/guides/migration.md"):gmatch "\n([^\n]*)etcd%-bootstrap %l+ (%S+%.lua[^\n]*)" do
			local line = ('%s "$0" check examples/%s'):format(variables, arguments)
			local result = assert(proc.run { "sh", "-c", line, BINARY, timeout = 60 })
			assert.equal(0, result.status, line .. "\n" .. result.stderr)
			count = count + 1
		end
		assert.equal(6, count)
	end)

	it("lists every example", function()
		local index = assert(fs.read "examples/README.md")
		for _, name in ipairs(assert(fs.list "examples")) do
			local example = name ~= "README.md" and not name:find "_spec%.lua$" and not name:find "^%."
			if example then assert.matches("(" .. name .. ")", index, 1, true) end
		end
	end)
end)
