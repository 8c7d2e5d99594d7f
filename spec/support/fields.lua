-- The fields of a LuaLS class, and those that a table of the manual documents.
-- SPDX-License-Identifier: MIT
local proc = require "core.proc"

local fields = {}

local annotations = assert(proc.run { "grep", "-rhE", "^---@(class|field) ", "lua", timeout = 60 }).stdout

-- The manual writes an inline table as `table`, and a choice of strings as `string`.
local function simplified(annotation)
	return annotation:gsub("%b{}", "table"):gsub('"[%w-]+"', "string"):gsub("|string", ""):gsub(", ", ",")
		:match "^%S+":gsub(",", ", ")
end

---Returns the type of each field of a class, by name.
function fields.declared(class)
	local types, current = {}, nil
	for kind, name, rest in annotations:gmatch "%-%-%-@(%l+) ([%w_.]+) *([^\n]*)" do
		if kind == "class" then current = name end
		if kind == "field" and current == class then types[name] = simplified(rest) end
	end
	assert(next(types), "no class " .. class)
	return types
end

---Returns the same from the first table after a heading, or the first one whose first column has this title.
---The type is "" if the table has none.
function fields.documented(page, heading, title)
	local _, section = assert(page:find("\n" .. heading .. "\n", 1, true))
	local start = assert(page:find("\n| " .. (title or ""), section, true))
	local types = {}
	for names, cell in (page .. "\n"):match(".-\n\n", start):gmatch "\n| (`[^|]+) | ([^|]+)" do
		for name in names:gmatch "`(.-)`" do types[name] = cell:match "^%[?`(.-)`" or "" end
	end
	return types
end

return fields
