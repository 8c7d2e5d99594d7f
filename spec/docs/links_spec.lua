-- Every relative link in a Markdown file, and every page of the manual that the sources name, exists with its anchor.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local proc = require "core.proc"

local function output_lines(command)
	local result = assert(proc.run { "sh", "-c", command .. " | LC_ALL=C sort", timeout = 120 })
	local lines = {}
	for line in result.stdout:gmatch "[^\n]+" do table.insert(lines, line) end
	assert(lines[1], command .. ": " .. result.stderr)
	return lines
end

-- A Markdown text without its fenced blocks, in which "#" starts no heading and "](" no link.
local function prose(text)
	return (("\n" .. text):gsub("\n%s*```.-\n%s*```", "\n"))
end

-- The set of anchors that GitHub gives to the headings of a Markdown text.
local function anchors(text)
	local set, repeats = {}, {}
	for heading in prose(text):gmatch "\n#+ ([^\n]+)" do
		local slug = heading:gsub("%[(.-)%]%(.-%)", "%1"):lower():gsub("[^%w _-]", ""):gsub(" ", "-")
		set[repeats[slug] and slug .. "-" .. repeats[slug] or slug] = true
		repeats[slug] = (repeats[slug] or 0) + 1
	end
	return set
end

-- The targets of a Markdown file's relative links, as paths from the repository's root.
local function links(path, text)
	local targets = {}
	local function add(target)
		if target:find "^%a+:" then return end
		table.insert(targets, (target:find "^#" and path or path:match "^(.*/)" or "") .. target)
	end
	text = prose(text):gsub("`[^`\n]*`", "code")
	for target in text:gmatch "%]%(([^)%s]*)" do add(target) end
	for target in text:gmatch "\n%[[^%]\n]+%]: +(%S+)" do add(target) end
	return targets
end

-- The pages of the manual that a text names, also as the end of a URL.
local function mentions(text)
	local targets = {}
	for page, anchor in text:gsub("\\%-", "-"):gmatch "%f[%w](docs/[%w/_-]+%.md)(#?[%w_-]*)" do
		table.insert(targets, page .. anchor)
	end
	return targets
end

local function broken(targets)
	local list = {}
	for _, target in ipairs(targets) do
		local path, anchor = target:match "^([^#]*)#?(.*)$"
		if not fs.stat(path) or anchor ~= "" and not anchors(fs.read(path) or "")[anchor] then table.insert(list, target) end
	end
	return table.concat(list, " ")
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
