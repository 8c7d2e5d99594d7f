-- The AWS, registration and migration pages, and the index of examples.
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
			source = source:gsub("/etc/etcd%-members", dir:path "members")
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

	for page, count in pairs { ["guides/aws"] = 2, ["reference/aws"] = 5, ["reference/registration"] = 4, ["guides/migration"] = 1 } do
		it("has policies that load: " .. page, function() assert.equal(count, #load_examples(page)) end)
	end

	it("shows a registrar that writes only differences", function()
		local register = table.remove(load_examples "reference/registration").register[1]
		local want = { members = { { address = "127.0.0.2" } } }
		assert.is_true(register(want).changed)
		assert.is_false(register(want).changed)
		assert.equal("127.0.0.2\n", fs.read(dir:path "members"))
	end)

	it("shows migration commands that their policies accept", function()
		local count = 0
		for variables, arguments in assert(fs.read "docs/guides/migration.md"):gmatch "\n([^\n]*)etcd%-bootstrap %l+ (%S+%.lua[^\n]*)" do
			local line = ('VSPHERE_PASSWORD=example %s "$0" check examples/%s'):format(variables, arguments)
			local result = assert(proc.run { "sh", "-c", line, BINARY, timeout = 60 })
			assert.equal(0, result.status, line .. "\n" .. result.stderr)
			count = count + 1
		end
		assert.equal(8, count)
	end)

	it("lists every example", function()
		local index = assert(fs.read "examples/README.md")
		for _, name in ipairs(assert(fs.list "examples")) do
			if name ~= "README.md" and not name:find "_spec%.lua$" then assert.matches("(" .. name .. ")", index, 1, true) end
		end
	end)
end)
