-- yaml.lua - as much YAML as a file of settings needs: keys with values below keys, in lines of their own.  Lists are
-- passed over, and what else YAML can do is an error with its line.
-- SPDX-License-Identifier: MIT
local yaml = {}

-- The text of a value -> text | nil, what is wrong
local function scalar(text)
	local quoted = text:match "^'(.*)'%s*$" or text:match "^'(.*)'%s+#"
	if quoted then return (quoted:gsub("''", "'")) end
	quoted = text:match '^"([^"\\]*)"%s*$' or text:match '^"([^"\\]*)"%s+#'
	if quoted then return quoted end
	if text:find "^[\"'&*!|>{%%@`%[]" then return nil, "only plain and quoted values of one line are read" end
	return (text:gsub("%s+#.*$", ""):gsub("%s+$", ""))
end

-- The place in which a line that is so far to the right stands.
local function above(stack, indent)
	while #stack > 1 and stack[#stack].indent >= indent do stack[#stack] = nil end
	return stack[#stack].t
end

---@param text string
---@return table|nil, string?, Code?
function yaml.decode(text)
	local top, number, skipped = {}, 0, nil
	local stack = { { indent = -1, t = top } }
	for line in (text .. "\n"):gmatch "(.-)\r?\n" do
		number = number + 1
		local space, rest = line:match "^( *)(.*)$"
		local indent = #space
		if skipped and indent <= skipped and not rest:find "^%-%s" then skipped = nil end
		if rest:find "^%- " or rest == "-" then skipped = skipped or indent end
		if not skipped and rest ~= "" and not rest:find "^#" and not rest:find "^%-%-%-" then
			local key, value = rest:match "^([^:%s\"']+):%s*(.-)%s*$"
			local wrong = not key and "a key and its value expected" or nil
			if key and value ~= "" and not value:find "^#" then value, wrong = scalar(value) end
			if wrong then return nil, ("line %d: %s"):format(number, wrong), "parse" end
			local t = above(stack, indent)
			if value == "" or value:find "^#" then
				t[key] = {}
				stack[#stack + 1] = { indent = indent, t = t[key] }
			else
				t[key] = value
			end
		end
	end
	return top
end

return yaml
