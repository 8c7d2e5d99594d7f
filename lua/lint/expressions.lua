-- The expressions that are wrong whatever a node observes: they raise an error, or always have the same value.
-- Each function takes a node with that tag, and returns a finding or nothing. If a correct script can look the same, a
-- second result says how.
-- SPDX-License-Identifier: MIT
local check = require "script.check"
local inference = require "lint.inference"
local nearest = require "util.nearest"
local tables = require "util.tables"

local basic, text = inference.basic, inference.text

---@type table<string, fun(node: LuaNode, scripts: Scripts): string?, string|false|nil>
local expressions = {}

local COMPARISONS, EQUALITY = tables.set "== ~= < > <= >=", tables.set "== ~="
local FOREIGN_METHODS = tables.set [[append concat contains endsWith endswith includes insert join push replace split
	startsWith startswith strip trim]]
local PATTERN_FUNCTIONS = tables.set("find gmatch gsub match", "string.")

local OWN_FIELD = "a script sets a field of that name"

-- Doubts a test that never succeeds if the script has another beside it, as in x == true or x == "true".
local function has_alternative(node)
	return (node.parent or {}).operator == (node.operator == "~=" and "and" or "or") and "the script has an alternative"
end

-- Never quotes a value, which may be a secret.
local function spelling(node)
	if node.tag == "name" then return node.variable.name end
	local key = node.tag == "index" and text(node[2])
	local object = key and spelling(node[1])
	return object and object .. "." .. key or key
end

local function name_of(node)
	local name = spelling(node)
	return name and "`" .. name .. "`" or "this value"
end

local function names_in(fields)
	return tables.sorted(tables.copy(fields))
end

local function unknown_field(subject, class, key)
	local names = names_in(inference.classes[class])
	local hint = nearest.hint(key, names)
	return ("%s has no field `%s`%s"):format(subject, key, hint ~= "" and hint or "; see docs/reference/lua-api.md")
end

-- Returns a warning if `type` is a choice of strings that lacks this one.
local function impossible(subject, type, value)
	if not value or not (type or ""):find '^"[%w"|-]*"$' or type:find('"' .. value .. '"', 1, true) then return nil end
	return ("%s is never %s; it is one of %s"):format(subject, check.shown(value), (type:gsub("|", ", ")))
end

function expressions.name(node)
	local variable = node.variable
	if node.assigned and not variable.line then
		return ("cannot assign global %q; declare it with `local %s`"):format(variable.name, variable.name)
	end
	local skipped = node.parent and node.parent.operator == "or" and node.parent[1].builtin
	return not variable.assigned and not skipped and node.failure or nil
end

function expressions.index(node, scripts)
	local object, key = node[1], text(node[2])
	local kind, keys, class = basic(object.type), basic(inference.entries(object.type)), inference.classes[object.type]
	if node.failure or node.assigned or scripts.assigned[key] then return node.failure end
	if kind == "number" then
		return ("%s is a number, which has no fields; a loop over a list is written `for _, item in ipairs(list)`")
			:format(name_of(object))
	elseif kind == "string" and not node.method and not string[key] then
		return ("%s is a string, which has no fields"):format(name_of(object))
	elseif class and key and not class[key] then
		local optional = scripts.optional[key] and not nearest.name(key, names_in(class))
		return unknown_field(name_of(object), object.type, key), optional and "the script expects that it may be nil"
			or object.type == "Plan" and scripts.keys[key] and OWN_FIELD or has_alternative(node)
	elseif keys == "number" and basic(node[2].type) == "string" then
		return ('%s is a list, so it has no entry under a name; use #list for its length, and { ["a"] = true } for a set')
			:format(name_of(object)), has_alternative(node)
	elseif (keys == "number" or object.type == "json") and (node[2].value or (node[2].variable or {}).first) == 0 then
		return ("%s has no entry 0, because Lua's lists begin at 1"):format(name_of(object)),
			((node[2].variable or {}).uses or 0) > 1 and "the loop may allow for that" or has_alternative(node)
	end
end

local function undefined_function(callee, scripts)
	local object, key = callee[1], callee.tag == "index" and text(callee[2])
	if not key or callee.failure or scripts.assigned[key] then return nil end
	local may_be_plain = object.type == "table" or callee.method and key ~= "join" -- a task has that method
	if object.library and callee.method and callee.builtin then
		return ("write %s with a dot; a colon passes `%s` itself as the first argument")
			:format(callee.builtin, object.builtin), not callee.parent[2] and "the function may take no argument"
	elseif callee.builtin or scripts.tested[key] then
		return nil
	elseif object.library then
		return ("%s has no function `%s`%s"):format(object.builtin, key, nearest.hint(key, names_in(object.library))),
			scripts.keys[key] and OWN_FIELD
	elseif object.type == "json" or callee.method and basic(object.type) == "string"
		or FOREIGN_METHODS[key] and may_be_plain and not scripts.keys[key] and not scripts.keys.__index then
		return ("%s has no method `%s`; use one of Lua's functions, such as table.insert or string.find")
			:format(name_of(object), key), scripts.keys[key] and OWN_FIELD
	end
end

-- Returns the pattern that a call passes, with _ for each class of characters.
local function pattern_of(call)
	local position = call[1].method and 2 or 3
	local callee = call[1].method and "string." .. text(call[1][2]) or call[1].builtin
	local pattern = PATTERN_FUNCTIONS[callee] and not call[position + 2] and text(call[position])
	return pattern and pattern:gsub("%%.", "_"):gsub("%[.-%]", "_") or ""
end

local function is_table_body(field)
	return field.tag == "field" and text(field[2]) == "body" and basic(field[1].type) == "table"
end

function expressions.call(node, scripts)
	local callee, first = node[1], node[2] or {}
	local has_effects = node.type == "Response" or callee.builtin == "string.gsub" and not text(node[#node])
	if node.statement and node.type and not has_effects then
		return "the result of this call is lost; return it, or assign it to a variable",
			node.type ~= "Plan" and node.type ~= "Inventory" and not (callee.builtin or ""):find "^string%."
				and "the call may only test its argument"
	elseif callee.builtin == "ipairs" and basic(inference.entries(first.type)) == "string" then
		return ("ipairs finds nothing in %s, whose keys are names; use pairs"):format(name_of(first))
	elseif callee.builtin == "json.decode" and first.type == "Response" then
		return "json.decode takes a string; pass the response's `body`"
	elseif callee.builtin == "http.request" and tables.any({ table.unpack(first) }, is_table_body) then
		return "the `body` of a request is a string; encode the table with json.encode"
	elseif pattern_of(node):find "%w%-" then
		return "in a Lua pattern, - repeats the character before it; write %- to match a hyphen",
			callee.method and scripts.keys[text(callee[2])] and OWN_FIELD
				or not pattern_of(node):find "%a%a%-%(?[%w_]" and "the pattern may match what it should"
	end
	return undefined_function(callee, scripts)
end

local function comparison(node)
	local operator, left, right = node.operator, node[1], node[2]
	local doubt = EQUALITY[operator] and has_alternative(node)
	local kind, other = basic(left.type), basic(right.type)
	if left.operator == "not" and other and other ~= "boolean" then
		return ("`not a %s b` negates only a; write `%s`")
			:format(operator, operator == "==" and "a ~= b" or ("not (a %s b)"):format(operator))
	elseif kind and other and kind ~= other then
		return ("this compares a %s with a %s, which %s; convert one of them, for example with tonumber or tostring")
			:format(kind, other, EQUALITY[operator] and "are never equal" or "raises an error"), doubt
	elseif right.tag == "table" then
		return "no value equals a new table; to test for an empty list, write #list == 0"
	end
	return EQUALITY[operator] and impossible(name_of(left), left.type, text(right)) or nil, doubt
end

function expressions.operator(node)
	if COMPARISONS[node.operator] then return comparison(node) end
	for _, operand in ipairs(node) do
		if node.operator == "+" and text(operand) and not tonumber(operand.value) then
			return "+ adds numbers; join strings with .."
		elseif node.operator == ".." and operand.type ~= "table" and basic(operand.type) == "table" then
			return ("%s is a table, which .. cannot join; use table.concat"):format(name_of(operand))
		elseif node.operator == "#" and basic(inference.entries(operand.type)) == "string" then
			return ("the length of %s is always 0, because its keys are names; count them with pairs"):format(name_of(operand))
		end
	end
end

local LOGICAL = tables.set "and or not ("

function expressions.condition(node, scripts)
	for _, operand in ipairs(node) do
		if LOGICAL[operand.operator] then
			local finding, doubt = expressions.condition(operand, scripts)
			if finding then return finding, doubt end
		elseif operand.operator == "#" then
			return "a length is always true in Lua, even 0; compare it, as in #list > 0"
		elseif text(operand) then
			return 'a string is always true; repeat the comparison, as in x == "a" or x == "b"'
		elseif inference.definition(operand).tag == "function" then
			return ("%s is a function, which is always true; call it"):format(name_of(operand)),
				((operand.variable or {}).uses or 0) > 1 and "the script may test whether it is defined"
		end
	end
end

expressions["for"] = function(node)
	local first = node[1]
	if node.operator == "in" and (first.type == "json" or basic(first.type) == "table") then
		return ("a loop over %s needs ipairs or pairs, as in `for _, item in ipairs(list)`"):format(name_of(first))
	end
end

-- Adds the string literals that an expression can yield, also from a lookup table.
local function add_choices(node, choices)
	node = inference.definition(node)
	local lookup = node.tag == "index" and not text(node[2]) and inference.definition(node[1])
	choices[#choices + 1] = text(node)
	if node.operator == "or" then add_choices(node[1], choices) end
	if node.operator == "or" or node.operator == "and" then add_choices(node[2], choices) end
	for _, field in ipairs(lookup and lookup.tag == "table" and lookup or {}) do choices[#choices + 1] = text(field[1]) end
	return choices
end

-- Returns the class of a table that is passed to `inventory`, or that has an instance's state among its choices.
local function class_of(constructor)
	local call = constructor.parent or {}
	if call.tag == "call" and call[1].builtin == "inventory" then return "Inventory" end
	for _, field in ipairs(constructor) do
		local choices = text(field[2]) == "state" and add_choices(field[1], {}) or {}
		if choices[2] and tables.contains(choices, "live") then return "Instance" end
	end
end

function expressions.table(node)
	local class = class_of(node)
	for _, field in ipairs(class and node or {}) do
		local key = text(field[2])
		local wanted = inference.classes[class][key]
		if class == "Inventory" and key and not wanted then return unknown_field("an inventory", class, key) end
		local doubt = class == "Instance" and "the script may change or drop this table before it lists it"
		if wanted == "boolean" and text(field[1]) then
			return ("write true or false for `%s`, without quotes"):format(key), doubt
		end
		for _, choice in ipairs(add_choices(field[1], {})) do
			local warning = impossible(("an %s's `%s`"):format(tostring(class):lower(), key), wanted, choice)
			if warning then return warning, doubt end
		end
	end
end

return expressions
