-- The messages that the manual's troubleshooting tables tell operators to look for exist in the source.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local proc = require "core.proc"

local PAGES = {
	{ path = "docs/runbooks/node-will-not-join.md", messages = 16 },
	{ path = "docs/runbooks/recover-refused.md", messages = 39 },
	{ path = "docs/reference/backup-and-restore.md", messages = 8 },
}

describe("the troubleshooting tables", function()
	it("quote current messages", function()
		local lines = assert(proc.run { "grep", "-rh", '"', "lua", "src/gate", timeout = 60, limit = 16 << 20 }).stdout
		local source = lines:gsub('"\n[%s.]*"', "") -- joins literals that span lines
		for _, page in ipairs(PAGES) do
			local count = 0
			for cell in assert(fs.read(page.path)):gmatch "\n| (`[^|]+)" do
				for message in cell:gmatch "`(.-)`" do
					assert.truthy(source:find(message, 1, true), page.path .. ": " .. message)
					count = count + 1
				end
			end
			assert.equal(page.messages, count, page.path)
		end
	end)
end)

describe("the index of runbooks", function()
	it("names every alert, and no other", function()
		local shipped, named = {}, {}
		for name in assert(fs.read "examples/alerts.yaml"):gmatch "alert: (%a+)" do shipped[name] = true end
		for name in assert(fs.read "docs/runbooks/README.md"):gmatch "`(Etcd%a+)`" do named[name] = true end
		assert.same(shipped, named)
	end)
end)
