-- Rewrites Lua source so that every table constructor with list entries reports the table that it built.
--
--	{ A, f() }   becomes   (BUILT(1, { A, LAST(f()) }))
--
-- A table cannot tell that its last entry was nil, or that a key was written twice; only the source can. The rewritten
-- chunk does what the original does, and keeps its line numbers.
-- SPDX-License-Identifier: MIT
local lua_lexer = require "script.lua_lexer"
local tables = require "util.tables"

local constructors = {}

---@class ListEntry
---@field line integer
---@field source string?  the expression, if it is a variable or a call of os.getenv, and so holds no secret
---@field conditional boolean  it is written as a condition, such as `x and y` or `x and y or nil`

---@alias DuplicateKey {key: string|number, line: integer, earlier: integer}

local BUILT, LAST = "etcd_bootstrap_list_", "etcd_bootstrap_last_"
local OPENS, CLOSES = tables.set "{ ( [ function if do repeat", tables.set "} ) ] end until"
local BEFORE_EXPRESSION = tables.set "and elseif if in not or return until while"

local function is_call_argument(previous)
	return previous.kind:find "^[%w_)}%]]" and not BEFORE_EXPRESSION[previous.kind]
end

-- The `and` in `os.getenv(x and "A" or "B")` only chooses an argument, so it counts only if the entry ends in `or nil`.
local function is_conditional(tokens, first, last)
	local depth = 0 -- of brackets, other than parentheses that only group
	for i = first, last do
		local kind = tokens[i].kind
		if kind == "and" and (depth == 0 or tokens[last].kind == "nil") then return true end
		if OPENS[kind] and (depth > 0 or kind ~= "(" or is_call_argument(tokens[i - 1])) then depth = depth + 1 end
		if CLOSES[kind] and depth > 0 then depth = depth - 1 end
	end
	return false
end

---@return ListEntry
local function entry_of(text, tokens, first, last)
	local from, to = tokens[first].from, tokens[last].to
	local source = to - from < 80 and text:sub(from, to) or ""
	local plain = source:find "^[%a_.][%w_.]*$" or source:find "^os%.getenv *%(? *[\"']?[%w_]+[\"']? *%)?$"
	return { line = tokens[first].line, source = plain and source ~= "nil" and source or nil,
		conditional = is_conditional(tokens, first, last) }
end

-- Records a constant key. Repeating an entry exactly loses nothing, so that is no duplicate.
local function note_key(text, tokens, list, first, last)
	local token = tokens[first]
	if token.kind == "[" then
		token = tokens[first + 1]
		if tokens[first + 2].kind ~= "]" or token.kind ~= "string" and token.kind ~= "number" then return end
	end
	local key, field = lua_lexer.value(text, token), { from = tokens[first].from, to = tokens[last].to, line = token.line }
	local earlier = list.keys[key]
	if earlier and text:sub(earlier.from, earlier.to) ~= text:sub(field.from, field.to) then
		table.insert(list.duplicates, { key = key, line = field.line, earlier = earlier.line })
	end
	list.keys[key] = field
end

-- Ends the field of a constructor before the token at `stop`.
local function end_field(text, tokens, list, stop)
	local first = list.field
	list.field = stop + 1
	if first == stop then return end
	local keyed = tokens[first].kind == "[" or tokens[first + 1].kind == "="
	list.tail = not keyed and { tokens[first], tokens[stop - 1] }
	if keyed then return note_key(text, tokens, list, first, stop - 1) end
	table.insert(list.entries, entry_of(text, tokens, first, stop - 1))
end

local function instrument(tokens, list, close, number)
	local opening, closing, following = tokens[list.open], tokens[close], tokens[close + 1]
	-- After a table a parenthesis starts a new statement, but after our parenthesis it would start a call.
	local ambiguous = following and following.kind == "(" and not is_call_argument(tokens[list.open - 1])
	opening.before, closing.after = ("(%s(%d,"):format(BUILT, number), ambiguous and "));" or "))"
	if not list.tail then return end
	local first, last = table.unpack(list.tail)
	first.before, last.after = LAST .. "(" .. (first.before or ""), (last.after or "") .. ")"
	list.entries.expands = true
end

---Returns a chunk that takes two functions and returns the equivalent of the original chunk, and the entries of each
---constructor. `built(number, t)` must return t. `last(...)` must return its arguments; it is called just before
---`built` if the constructor `expands`, that is, if its last field is a list entry.
---@param text string  valid Lua
---@return string chunk
---@return (ListEntry[]|{expands: boolean?})[] lists  by number
---@return DuplicateKey[]
function constructors.rewrite(text)
	local tokens = lua_lexer.tokenize(text) ---@type table[]
	local lists, nesting, duplicates = {}, {}, {}
	for i, token in ipairs(tokens) do
		local kind, list = token.kind, nesting[#nesting]
		if list and (kind == "," or kind == ";" or kind == "}") then end_field(text, tokens, list, i) end
		if OPENS[kind] then
			nesting[#nesting + 1] = kind == "{" and { open = i, field = i + 1, entries = {}, keys = {}, duplicates = duplicates }
		elseif CLOSES[kind] then
			nesting[#nesting] = nil
			if list and list.entries[1] then
				lists[#lists + 1] = list.entries
				instrument(tokens, list, i, #lists)
			end
		end
	end
	local parts, copied = { ("local %s, %s = ... return function(...) "):format(BUILT, LAST) }, 0
	for _, token in ipairs(tokens) do
		if token.before or token.after then
			parts[#parts + 1] = text:sub(copied + 1, token.from - 1) .. (token.before or "")
				.. text:sub(token.from, token.to) .. (token.after or "")
			copied = token.to
		end
	end
	return table.concat(parts) .. text:sub(copied + 1) .. "\nend", lists, duplicates
end

return constructors
