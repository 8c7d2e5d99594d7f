-- Parses valid Lua source into nodes, and resolves each name to its variable. Compile the source first.
--
--	tag        children                  other fields
--	name                                 variable
--	literal                              kind (string, number, true, false, nil or ...), value
--	index      object, key               method, for object:key
--	call       function, arguments
--	table      fields
--	field      value, key if it has one
--	function                             variables, its parameters
--	operator   one or two operands       operator, which is "(" for parentheses
--	assign     target, value if it has one
--	condition  expression
--	return     expressions
--	for        expressions               variables, operator ("=" or "in")
-- SPDX-License-Identifier: MIT
local lua_lexer = require "script.lua_lexer"
local tables = require "util.tables"

local lua_parser = {}

---@class LuaNode
---@field [integer] LuaNode
---@field tag string
---@field line integer
---@field scope table  identifies the innermost block
---@field owner LuaNode?  the innermost function
---@field parent LuaNode?
---@field assigned boolean?  it is the target of an assignment
---@field variable LuaVariable
---@field variables LuaVariable[]
---@field kind string?
---@field value any
---@field operator string?
---@field method boolean?
---@field statement boolean?  it is a call whose results are discarded
---@field repeated boolean?  it is in a loop, or after a label

---@class LuaVariable
---@field name string
---@field line integer?  of its declaration; nil for a global
---@field value LuaNode?  its initial value
---@field shadows LuaVariable?
---@field read boolean?
---@field assigned boolean?  after its declaration

local PRECEDENCE, UNARY_PRECEDENCE = { ["^"] = 12 }, 11
for i, operators in ipairs { "or", "and", "< > <= >= ~= ==", "|", "~", "&", "<< >>", "..", "+ -", "* / // %" } do
	for operator in operators:gmatch "%S+" do PRECEDENCE[operator] = i end
end
local UNARY, RIGHT_ASSOCIATIVE = tables.set "not - # ~", tables.set ".. ^"
local LOOPS = tables.set "for while repeat ::"
local LITERALS, BLOCK_ENDS = tables.set "string number true false nil ...", tables.set "end else elseif until eof"

local expression, statements

local function peek(p, ahead)
	local token = p.tokens[p.at + (ahead or 0)]
	return token and token.kind or "eof"
end

local function take(p)
	p.line, p.at = p.tokens[p.at].line, p.at + 1
	return lua_lexer.value(p.text, p.tokens[p.at - 1])
end

local function accept(p, kind)
	return peek(p) == kind and take(p)
end

local function add(p, tag, node)
	node.tag, node.line, node.scope, node.owner = tag, node.line or (node[1] or p).line, p.scope, p.owner
	node.repeated = p.loops > 0
	for _, child in ipairs(node) do child.parent = node end
	table.insert(p.nodes, node)
	return node
end

local function separated(p, item)
	local list = {}
	repeat list[#list + 1] = item(p) until not accept(p, ",")
	return list
end

local function new_variable(p)
	local variable = { name = take(p), line = p.line }
	if accept(p, "<") then variable.read, p.at = take(p) == "close" or nil, p.at + 1 end
	return variable
end

local function declare(p, variable)
	variable.shadows, p.scope[variable.name] = p.scope[variable.name], variable
	table.insert(p.locals, variable)
end

local function name(p)
	local text = take(p)
	if not p.scope[text] then p.globals[text] = p.globals[text] or { name = text } end
	return add(p, "name", { variable = p.scope[text] or p.globals[text] })
end

local function literal(p, kind)
	return add(p, "literal", { kind = kind, value = take(p) })
end

local function condition(p)
	add(p, "condition", { expression(p) })
end

-- Returns the keyword that ends the block.
local function block(p, variables)
	local outer = p.scope
	p.scope = setmetatable({}, { __index = outer })
	for _, variable in ipairs(variables or {}) do declare(p, variable) end
	statements(p)
	local keyword = take(p)
	if keyword == "until" then condition(p) end
	p.scope = outer
	return keyword
end

local function function_body(p, method)
	take(p)
	local node, outer = { line = p.line, variables = peek(p) == ")" and {} or separated(p, new_variable) }, p.owner
	take(p)
	if method then table.insert(node.variables, 1, { name = "self", line = node.line }) end
	p.owner = node
	block(p, node.variables)
	p.owner = outer
	return add(p, "function", node)
end

local function bracketed(p)
	take(p)
	local node = expression(p)
	take(p)
	return node
end

local function constructor(p)
	take(p)
	local node = { line = p.line }
	while not accept(p, "}") do
		local key = peek(p) == "[" and bracketed(p) or peek(p, 1) == "=" and literal(p, "string") or nil
		accept(p, "=")
		node[#node + 1] = add(p, "field", { expression(p), key })
		if peek(p) ~= "}" then take(p) end
	end
	return add(p, "table", node)
end

local function arguments(p)
	if not accept(p, "(") then return { peek(p) == "{" and constructor(p) or literal(p, "string") } end
	local list = peek(p) == ")" and {} or separated(p, expression)
	take(p)
	return list
end

local function dotted(p, node)
	while peek(p) == "." or peek(p) == ":" do
		local method = take(p) == ":"
		node = add(p, "index", { node, literal(p, "string"), method = method })
	end
	return node
end

local function suffixed(p)
	local node = peek(p) == "(" and add(p, "operator", { bracketed(p), operator = "(" }) or name(p)
	while true do
		node = dotted(p, node)
		if peek(p) == "[" then
			node = add(p, "index", { node, bracketed(p) })
		elseif peek(p) == "(" or peek(p) == "{" or peek(p) == "string" then
			node = add(p, "call", { node, table.unpack(arguments(p)) })
		else
			return node
		end
	end
end

local function operand(p)
	if LITERALS[peek(p)] then return literal(p, peek(p)) end
	if accept(p, "function") then return function_body(p) end
	if not UNARY[peek(p)] then return peek(p) == "{" and constructor(p) or suffixed(p) end
	local operator = take(p)
	return add(p, "operator", { expression(p, UNARY_PRECEDENCE), operator = operator })
end

function expression(p, above)
	local node = operand(p)
	while (PRECEDENCE[peek(p)] or 0) > (above or 0) do
		local operator = take(p)
		local right = expression(p, PRECEDENCE[operator] - (RIGHT_ASSOCIATIVE[operator] and 1 or 0))
		node = add(p, "operator", { node, right, operator = operator })
	end
	return node
end

local function assign(p, target, value)
	target.assigned = true
	add(p, "assign", { target, value })
end

local function conditional_block(p)
	condition(p)
	take(p)
	local keyword = block(p)
	if keyword == "elseif" then return conditional_block(p) end
	if keyword == "else" then block(p) end
end

-- Each parses what follows its keyword.
local STATEMENTS = {
	[";"] = peek, ["break"] = peek, ["goto"] = take, ["::"] = function(p) p.at = p.at + 2 end,
	["do"] = block, ["repeat"] = block, ["if"] = conditional_block, ["while"] = conditional_block,
}

STATEMENTS["for"] = function(p)
	local variables, operator = separated(p, new_variable), take(p)
	local node = add(p, "for", separated(p, expression))
	node.variables, node.operator = variables, operator
	take(p)
	block(p, variables)
end

STATEMENTS["function"] = function(p)
	local target = dotted(p, name(p))
	assign(p, target, function_body(p, target.method))
end

STATEMENTS["local"] = function(p)
	local is_function, variables = accept(p, "function"), separated(p, new_variable)
	local values = accept(p, "=") and separated(p, expression) or {}
	for i, variable in ipairs(variables) do
		declare(p, variable)
		variable.value = is_function and function_body(p) or values[i]
	end
end

STATEMENTS["return"] = function(p)
	add(p, "return", (BLOCK_ENDS[peek(p)] or peek(p) == ";") and {} or separated(p, expression))
end

function statements(p)
	while not BLOCK_ENDS[peek(p)] do
		if STATEMENTS[peek(p)] then
			local keyword, loops = take(p), p.loops
			p.loops = loops + (LOOPS[keyword] and 1 or 0)
			STATEMENTS[keyword](p)
			if keyword ~= "::" then p.loops = loops end
		else
			local targets = separated(p, suffixed)
			local values = accept(p, "=") and separated(p, expression) or {}
			targets[1].statement = not values[1]
			for i, target in ipairs(values[1] and targets or {}) do assign(p, target, values[i]) end
		end
	end
end

---@param text string
---@return LuaNode[] nodes  each after its children
---@return LuaVariable[] locals
---@return table<string, LuaVariable> globals
function lua_parser.parse(text)
	local p = { text = text, tokens = lua_lexer.tokenize(text), at = 1, loops = 0, scope = {}, nodes = {}, locals = {},
		globals = {} }
	statements(p)
	for _, node in ipairs(p.nodes) do
		if node.tag == "name" then node.variable[node.assigned and "assigned" or "read"] = true end
	end
	return p.nodes, p.locals, p.globals
end

return lua_parser
