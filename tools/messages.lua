-- Checks that no code in lua/ reads our own messages, so that rewording one cannot change behaviour. Prints each
-- violation, and exits with status 1 if there is any. Usage: lua5.4 tools/messages.lua
--
-- It reports a search in a value that is named like a message, a search for a phrase, and a comparison with a phrase.
-- If another program wrote the text, say which in a comment: "-- external text: etcd". That covers its own line, or
-- the next one if it stands alone. At the head of a function or above the SPDX line of a file, it covers all of that.
-- SPDX-License-Identifier: MIT
package.path = arg[0]:gsub("[^/]*$", "../lua/?.lua", 1)
local lua_parser = require "script.lua_parser"
local tables = require "util.tables"

local EDGE = "lua/report/attribution.lua"
-- These shorten an error of the SDK by the name of the request, which the SDK has no option to omit. Add no more.
local TRIMS_PREFIX = tables.set [[lua/registrars/cloud_dns.lua lua/registrars/route53.lua lua/stores/s3.lua
	lua/stores/common/objects.lua]]
local MARK = "%-%- external text: %S"
local SEARCHES = tables.set "find match gmatch gsub"
local HELPERS = tables.set "contains ends_with has includes matches mentions starts_with"
local MESSAGES = tables.set "advice detail err error failure message msg problem reason refusal unknown warning why"
local OUTPUTS = tables.set "body output stderr stdout"

-- Returns whether an expression is made from a variable or field whose name ends in one of these words.
local function is_named(node, words)
	if node.tag == "name" then
		local value = node.variable.value
		return words[node.variable.name:match "[^_]*$"] or value and is_named(value, words)
	elseif node.tag == "index" then
		return words[tostring(node[2].value):match "[^_]*$"]
	elseif node.tag == "call" and node[1].method then
		return string[node[1][2].value] and is_named(node[1][1], words)
	elseif node.tag == "call" then
		local callee = (node[1][1] or node[1]).variable or {}
		return (callee.name == "tostring" or callee.name == "string") and node[2] and is_named(node[2], words)
	end
	return node.tag == "operator" and (node.operator ~= "and" and is_named(node[1], words)
		or node[2] and is_named(node[2], words))
end

-- Returns the constant parts of a string expression, or nil if it has none.
local function constant(node)
	if node.tag == "name" then return node.variable.value and constant(node.variable.value) end
	if node.operator == ".." then return (constant(node[1]) or "") .. (constant(node[2]) or "") end
	return node.kind == "string" and node.value or nil
end

-- Returns the verb, subject and pattern if a call searches a string.
local function search_of(call)
	local callee = call[1]
	local verb = callee.tag == "index" and callee[2].value or callee.tag == "name" and callee.variable.name
	if callee.method then return SEARCHES[verb] and verb, callee[1], call[2] end
	local of_string = callee.tag == "name" or callee.tag == "index" and (callee[1].variable or {}).name == "string"
	return (SEARCHES[verb] and of_string or HELPERS[verb] and call[3] and constant(call[3])) and verb, call[2], call[3]
end

-- A value such as `store.what`, a placeholder such as "DATA_DIR", a class such as "%c" and a final full stop do not
-- depend on wording.
local function searches_message(call, path)
	local verb, subject, pattern = search_of(call)
	if not verb or not pattern or is_named(subject, OUTPUTS) then return false end
	local text = constant(pattern)
	if not text then
		local holder = pattern.tag == "index" and pattern[1].variable
		local is_value = holder and (holder.name .. tostring(pattern[2].value)):find "^[%l_]+$" and pattern[2].value
		return not is_value and is_named(subject, MESSAGES)
	end
	local is_neutral = text:find "^[%u_]+$" or text == "%.$" or text:gsub("%%%a[*+]?", "") == ""
	if verb == "gsub" and (is_neutral or TRIMS_PREFIX[path] and text:find "^^") then return false end
	local words = text:gsub("%%s[*+]?", " "):gsub("%%d", "0"):gsub("%%%a", "")
	return words:gsub("%b[]", "."):find "%a%a [%l%d][%l%d]"
		or (words:find "[%w:;,`]" or words:find "%%%p") and is_named(subject, MESSAGES)
end

-- A code is one word, or two in a field that is not named like a message. A constant is a code too, if the file also
-- sets a field to it.
local function compares_message(subject, other, codes)
	local text = not codes[other.variable] and constant(other) or ""
	return text:find "%a %a+ %w" or text:find(subject.tag == "call" and "%a" or "%a:? ") and is_named(subject, MESSAGES)
end

local function readers(path, nodes)
	local codes = {}
	for _, node in ipairs(nodes) do
		if node.tag == "field" and node[1].variable then codes[node[1].variable] = true end
	end
	return tables.filter(nodes, function(node)
		if node.tag == "call" then return searches_message(node, path) end
		return (node.operator == "==" or node.operator == "~=")
			and (compares_message(node[1], node[2], codes) or compares_message(node[2], node[1], codes))
	end)
end

-- Returns the number of the line whose mark covers this node.
local function mark_of(node, lines)
	local at = node.line
	repeat
		if lines[at]:find(MARK) then return at end
		at = at - 1
	until not (lines[at] or ""):find "^%s*%-%-"
	if node.owner then return mark_of(node.owner, lines) end
	for i, line in ipairs(lines) do
		if line:find "^%-%- SPDX" then return (lines[i - 1] or ""):find(MARK) and i - 1 end
	end
end

local function violations(path)
	local lines, used, found = {}, {}, {}
	for line in io.lines(path) do table.insert(lines, line) end
	for _, node in ipairs(readers(path, lua_parser.parse(table.concat(lines, "\n")))) do
		used[mark_of(node, lines) or node.line] = true
	end
	for at, line in ipairs(lines) do
		if used[at] ~= (line:find(MARK) and true) then
			table.insert(found, ("%s:%d: %s\n"):format(path, at, used[at]
				and 'reads a message; use a code or a field, or mark it "-- external text: PROGRAM"'
				or "this mark covers nothing; remove it"))
		end
	end
	return table.concat(found)
end

local report = ""
for path in assert(io.popen "find lua -name '*.lua' | LC_ALL=C sort"):lines() do
	if path ~= EDGE then report = report .. violations(path) end
end
io.write(report)
os.exit(report == "")
