-- Splits Lua source into tokens. The source must be valid, so compile it first.
-- SPDX-License-Identifier: MIT
local tables = require "util.tables"

local lua_lexer = {}

---@class LuaToken
---@field kind string  "name", "number", "string", or the text of a keyword or symbol
---@field from integer
---@field to integer
---@field line integer

local KEYWORDS = tables.set [[and break do else elseif end false for function goto if in local nil not or repeat return
	then true until while]]
local DIGRAPHS = tables.set "== ~= <= >= << >> // ::"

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

local function end_of_number(text, at)
	local exponent = text:find("^0[xX]", at) and "[pP]" or "[eE]"
	return (text:match("^[%w.]+" .. exponent .. "[+-]%d+()", at) or text:match("^[%w.]+()", at)) - 1
end

-- Returns the last position of the token or comment that starts at `at`, and its kind.
local function scan(text, at)
	local word = text:match("^[%a_][%w_]*", at)
	if word then return at + #word - 1, KEYWORDS[word] and word or "name" end
	if text:find("^[,{}()]", at) then return at, text:sub(at, at) end
	if text:find("^%.?%d", at) then return end_of_number(text, at), "number" end
	if text:find("^%-%-", at) then
		return end_of_long_bracket(text, at + 2) or text:find("[\r\n]", at) or #text, "comment"
	end
	local last = text:find("^[\"']", at) and end_of_quoted(text, at) or end_of_long_bracket(text, at)
	if last then return last, "string" end
	local pair = text:sub(at, at + 1)
	local symbol = DIGRAPHS[pair] and pair or text:match("^%.%.?%.?", at) or text:sub(at, at)
	return at + #symbol - 1, symbol
end

---@param text string
---@return LuaToken[]
function lua_lexer.tokenize(text)
	local tokens, line, newline, at = {}, 1, text:find "\n", text:find "%S"
	while at do
		while newline and newline < at do line, newline = line + 1, text:find("\n", newline + 1) end
		local last, kind = scan(text, at)
		if kind ~= "comment" then tokens[#tokens + 1] = { kind = kind, from = at, to = last, line = line } end
		at = text:find("%S", last + 1)
	end
	return tokens
end

---Returns the value of a string or number token, and the text of any other.
---@param text string
---@param token LuaToken
---@return any
function lua_lexer.value(text, token)
	local written = text:sub(token.from, token.to)
	if token.kind == "string" then return assert(load("return " .. written, "=string", "t", {}))() end
	return token.kind == "number" and tonumber(written) or written
end

return lua_lexer
