-- Finds the links and anchors of Markdown pages, and the pages that other files name.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"

local markdown = {}

-- A Markdown text without its fenced blocks, in which "#" starts no heading and "](" no link.
local function prose(text)
	return (("\n" .. text):gsub("\n%s*```.-\n%s*```", "\n"))
end

local function slug_of(heading)
	return (heading:gsub("%[(.-)%]%(.-%)", "%1"):lower():gsub("[^%w _-]", ""):gsub(" ", "-"))
end

---Returns the prose between a link's heading and the next heading. Raises an error if there is no such heading.
---@param target string  PATH#ANCHOR, or PATH for the page's title
---@return string
function markdown.section(target)
	local path, anchor = target:match "^([^#]*)#?(.*)$"
	local text = prose(assert(fs.read(path))) .. "\n#"
	for heading, start in text:gmatch "\n#+ ([^\n]+)()" do
		if anchor == "" or slug_of(heading) == anchor then return text:match("^(.-)\n#", start) end
	end
	error("no such heading: " .. target)
end

-- The set of a Markdown text's explicit anchors, and of those that GitHub gives to its headings.
function markdown.anchors(text)
	local set, repeats = {}, {}
	for heading in prose(text):gmatch "\n#+ ([^\n]+)" do
		local slug = slug_of(heading)
		set[repeats[slug] and slug .. "-" .. repeats[slug] or slug] = true
		repeats[slug] = (repeats[slug] or 0) + 1
	end
	for id in prose(text):gmatch '<a id="(.-)">' do set[id] = true end
	return set
end

-- The targets of a Markdown file's relative links, as paths from the repository's root.
function markdown.links(path, text)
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
function markdown.mentions(text)
	local targets = {}
	for page, anchor in text:gsub("\\%-", "-"):gmatch "%f[%w](docs/[%w/_-]+%.md)(#?[%w_-]*)" do
		table.insert(targets, page .. anchor)
	end
	return targets
end

function markdown.broken(targets)
	local list = {}
	for _, target in ipairs(targets) do
		local path, anchor = target:match "^([^#]*)#?(.*)$"
		if not fs.stat(path) or anchor ~= "" and not markdown.anchors(fs.read(path) or "")[anchor] then
			table.insert(list, target)
		end
	end
	return table.concat(list, " ")
end

return markdown
