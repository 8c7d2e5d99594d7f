-- A page of the manual keeps its path and anchor once a release has named it in a message, a script, an alert or an
-- example. The binaries and alerts before 0.2.0 name none.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local markdown = require "spec.support.markdown"
local releases = require "spec.compatibility.releases"

releases.describe("the pages named in the sources", releases.FIRST_WITH_EXPORT, function(release)
	it("still exist", function()
		local count = 0
		for _, file in ipairs(release:files("*.*", "lua", "examples")) do
			local pages = file:find "%.md$" and {} or markdown.mentions(assert(fs.read(release.tree:path(file))))
			assert.equal("", markdown.broken(pages), file)
			count = count + #pages
		end
		assert.is_true(count > 10)
	end)
end)
