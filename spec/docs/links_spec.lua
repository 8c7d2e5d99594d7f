-- Every relative link in a Markdown file, and every page of the manual that the sources name, exists with its anchor.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local markdown = require "spec.support.markdown"
local proc = require "core.proc"

local anchors, broken, links, mentions = markdown.anchors, markdown.broken, markdown.links, markdown.mentions

local function output_lines(command)
	local result = assert(proc.run { "sh", "-c", command .. " | LC_ALL=C sort", timeout = 120 })
	local lines = {}
	for line in result.stdout:gmatch "[^\n]+" do table.insert(lines, line) end
	assert(lines[1], command .. ": " .. result.stderr)
	return lines
end

local PAGES = output_lines "find *.md .ci .github docs examples lua spec src tools -name '*.md' ! -path '*/.terraform/*'"

describe("the links", function()
	for _, path in ipairs(PAGES) do
		it("resolve in " .. path, function()
			local text = assert(fs.read(path))
			assert.equal("", broken(links(path, text)))
			assert.equal("", broken(mentions(text)))
		end)
	end

	local sources = "grep -rlI --exclude='*.md' --exclude-dir=.terraform 'docs/.*[.]md' Dockerfile Makefile examples lua src tools"
	for _, path in ipairs(output_lines(sources)) do
		it("resolve in " .. path, function() assert.equal("", broken(mentions(assert(fs.read(path))))) end)
	end

	it("are reported if the file or the heading is missing", function()
		local page = "[a](../README.md#etcd-bootstrap) [b](../README.md#none) ![c](none.png) [d](https://example.com/none)"
		assert.equal("docs/../README.md#none docs/none.png", broken(links("docs/page.md", page)))
		assert.equal("docs/none.md README.md#x", broken { mentions("see docs/none.md.")[1], "README.md#x" })
		assert.same({ sdkaws = true, ["a_b-c"] = true, ["a_b-c-1"] = true },
			anchors "# sdk.aws\n```sh\n# comment\n```\n## `a_b` C\n## a_b c\n")
	end)
end)
