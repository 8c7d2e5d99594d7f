-- SPDX-License-Identifier: MIT
local fresh = require "spec.support.fresh"
local fs = require "core.fs"
local scratch = require "spec.support.scratch"

describe("an export", function()
	it("works in a visible directory, and does not replace a file that appears meanwhile", function()
		local dir = scratch.new()
		finally(function() dir:remove() end)
		local function stage(_, _, options)
			assert.equal(dir:path "out.db.tmp", options.dir:match "^(.*)%-%x+$")
			assert(fs.mkdir(options.dir) and fs.write(options.dir .. "/db", ("x"):rep(512)))
			dir:write("out.db", "another export")
			return { file = options.dir .. "/db", point = { revision = 7 } }
		end
		local export = fresh("restore.export", { ["restore.replay"] = { stage = stage } })
		assert.matches("already exists", (select(2, export.write({}, {}, {}, { path = dir:path "out.db" }))))
		assert.same({ { "out.db" }, "another export" }, { fs.list(dir:path "."), (fs.read(dir:path "out.db")) })
	end)
end)
