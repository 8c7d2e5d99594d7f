-- The messages that the join runbook tells operators to look for exist in the source.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local proc = require "core.proc"

describe("docs/runbooks/node-will-not-join.md", function()
	it("quotes current messages", function()
		local lines = assert(proc.run { "grep", "-rh", '"', "lua", "src/gate", timeout = 60, limit = 16 << 20 }).stdout
		local source, count = lines:gsub('"\n[%s.]*"', ""), 0 -- joins literals that span lines
		for cell in assert(fs.read "docs/runbooks/node-will-not-join.md"):gmatch "\n| (`[^|]+)" do
			for message in cell:gmatch "`(.-)`" do
				assert.truthy(source:find(message, 1, true), message)
				count = count + 1
			end
		end
		assert.equal(16, count)
	end)
end)
