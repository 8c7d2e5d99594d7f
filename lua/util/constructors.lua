-- Rewrites Lua source so that every table constructor with list entries reports the table that it built.
--
--	{ A, f() }   becomes   (BUILT(1, { A, LAST(f()) }))
--
-- A table cannot tell that its last entry was nil; only the source says how many entries were written. The rewritten
-- chunk does what the original does, and keeps its line numbers.
-- SPDX-License-Identifier: MIT
local tables = require "util.tables"

local constructors = {}

---@class ListEntry
---@field line integer
---@field source string?  the expression, if it is a variable or a call of os.getenv, and so holds no secret
---@field conditional boolean  it is written as a condition, such as `x and y` or `x and y or nil`

local BUILT, LAST = "etcd_bootstrap_list_", "etcd_bootstrap_last_"
local OPENS, CLOSES = tables.set "{ ( [ function if do repeat", tables.set "} ) ] end until"
local BEFORE_EXPRESSION = tables.set "and elseif if in not or return until while"

local function end_of_long_bracket(text, at)
	local level = text:match("^%[(=*)%[", at)
	return level and select(2, text:find("]" .. level .. "]", at + #level + 2, true))
end

local function end_of_quoted(text, at)
	local special = "[\\" .. text:sub(at, at) .. "]"
	at = text:find(special, at + 1)
	while text:sub(at, at) == "\\" do at = text:find(special, at + 2) end
	return at
end

-- Returns the last position of the token or comment that starts at `at`, and its kind: "string", "comment" or the text.
local function scan(text, at)
	local word = text:match("^[%w_]+", at) or text:match("^[,{}()]", at)
	if word then return at + #word - 1, (word == "string" or word == "comment") and "name" or word end
	if text:find("^%-%-", at) then
		return end_of_long_bracket(text, at + 2) or text:find("[\r\n]", at) or #text, "comment"
	end
	local last = text:find("^[\"']", at) and end_of_quoted(text, at) or end_of_long_bracket(text, at)
	if last then return last, "string" end
	local symbol = text:match("^==", at) or text:match("^%.+", at) or text:sub(at, at)
	return at + #symbol - 1, symbol
end

local function tokenize(text)
	local tokens, line, newline, at = {}, 1, text:find "\n", text:find "%S"
	while at do
		while newline and newline < at do line, newline = line + 1, text:find("\n", newline + 1) end
		local last, kind = scan(text, at)
		if kind ~= "comment" then tokens[#tokens + 1] = { kind = kind, from = at, to = last, line = line } end
		at = text:find("%S", last + 1)
	end
	return tokens
end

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

-- Ends the field of a constructor before the token at `stop`.
local function end_field(text, tokens, list, stop)
	local first = list.field
	list.field = stop + 1
	if first == stop then return end
	local keyed = tokens[first].kind == "[" or tokens[first + 1].kind == "="
	list.tail = not keyed and { tokens[first], tokens[stop - 1] }
	if not keyed then table.insert(list.entries, entry_of(text, tokens, first, stop - 1)) end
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
function constructors.rewrite(text)
	local tokens, lists, nesting = tokenize(text), {}, {}
	for i, token in ipairs(tokens) do
		local kind, list = token.kind, nesting[#nesting]
		if list and (kind == "," or kind == ";" or kind == "}") then end_field(text, tokens, list, i) end
		if OPENS[kind] then
			nesting[#nesting + 1] = kind == "{" and { open = i, field = i + 1, entries = {} }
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
	return table.concat(parts) .. text:sub(copied + 1) .. "\nend", lists
end

return constructors
