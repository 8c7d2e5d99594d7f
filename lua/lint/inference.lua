-- Infers the types of the expressions in a user's script, as far as they are certain. A type is written as in
-- lua/types.lua, whose classes are read here; "json" is any decoded value, and "table" one that the script builds.
-- SPDX-License-Identifier: MIT
local embed = require "core.embed"
local modules = require "config.modules"
local sealed = require "script.sealed"

local inference = {}

---@class LuaNode
---@field type string?  the value has this type, or is nil
---@field builtin string?  the name of the global, library or library function that it is, such as "json.decode"
---@field library table?  its value, if that is one of our libraries
---@field failure string?  the error that evaluating it raises

---@class LuaVariable
---@field type string?
---@field first number?  the value at which its numeric loop starts
---@field uses integer?  how often the script names it after its declaration
---@field varies boolean?  the script asks for its type, so it expects several
---@field escapes boolean?  its table may be modified
---@field extended boolean?  its table may get fields whose names are unknown

---The type of each field, by class.
---@type table<string, table<string, string>>
inference.classes = { Response = { status = "integer", headers = "table<string,string>", body = "string" } }
do
	local fields
	for tag, name, rest in assert(embed.source "editor.types"):gmatch "\n%-%-%-@(%l+) ([%w_.]+) ?([^\n]*)" do
		if tag == "class" then
			fields = inference.classes[name] or {}
			inference.classes[name] = fields
		elseif tag == "field" then
			fields[name] = rest:gsub("([,:]) ", "%1"):match "^%S*":gsub("%?$", ""):gsub("|nil$", "")
		end
	end
end

-- The types that functions return. A method of a string counts as a function of `string`.
local RESULTS = {}
for result, names in pairs {
	string = [[tostring type os.date os.getenv fs.read json.encode table.concat string.format string.gsub string.lower
		string.match string.sub string.upper]],
	number = "tonumber os.time", json = "json.decode", Response = "http.request", Inventory = "inventory",
	Decide = "steady cautious standby", Plan = "steady.decide cautious.decide standby.decide plan.of plan.wait",
} do
	for name in names:gmatch "%S+" do RESULTS[name] = result end
end

local OPERATORS = { [".."] = "string" }
for operator in ("# + - * / // % ^"):gmatch "%S+" do OPERATORS[operator] = "number" end
for operator in ("not == ~= < > <= >="):gmatch "%S+" do OPERATORS[operator] = "boolean" end

local LITERALS = { string = "string", number = "number", ["true"] = "boolean", ["false"] = "boolean" }
local BASIC = { string = "string", Id = "string", number = "number", integer = "number", boolean = "boolean",
	table = "table" }

---Returns the types of the keys and of the values of a list or map.
---@param type string?
---@return string?, string?
function inference.entries(type)
	if type == "json" then return nil, "json" end
	local element = type and type:match "^([^|]+)%[%]$"
	if element then return "integer", element end
	if type and type:find "^{%[1%]:string,[^}]*}$" then return "integer", "string" end
	return (type or ""):match "^table<(%w+),(.+)>$"
end

---Returns what Lua's `type` does for a value of this type, or nil if that is unknown.
---@param type string?
---@return string?
function inference.basic(type)
	return BASIC[type] or type and (type:find '^".*"$' and "string"
		or (inference.classes[type] or inference.entries(type)) and "table") or nil
end

---Returns the value of a string literal.
---@param node LuaNode?
---@return string?
function inference.text(node)
	return node and node.kind == "string" and node.value or nil
end

---Returns the expression that a constant stands for, or else the node itself.
---@param node LuaNode
---@return LuaNode
function inference.definition(node)
	return node.tag == "name" and not node.variable.assigned and node.variable.value or node
end

local function evaluate(node, builtin, get)
	local ok, value = pcall(get)
	if ok and sealed.is(value) then node.library = value end
	node.builtin = ok and value ~= nil and builtin or nil
	node.failure = not ok and tostring(value):gsub("^%S+:%d+: ", "") or nil
end

-- A table that never changes is a list or a map.
local function constant_type(constructor)
	local listed = constructor[1] and not constructor[1][2]
	for _, field in ipairs(constructor) do
		if listed and field[2] or not listed and not inference.text(field[2]) then return nil end
	end
	return constructor[1] and (listed and "any[]" or "table<string,any>")
end

local infer = {}

function infer.literal(node) return LITERALS[node.kind] end

function infer.table() return "table" end

function infer.name(node)
	local variable, value = node.variable, inference.definition(node)
	if not variable.line then
		evaluate(node, variable.name, function() return modules.env[variable.name] end)
		return variable.name == "args" and not variable.extended and "table<any,string>" or nil
	end
	if variable.assigned or variable.varies then return nil end
	node.builtin, node.library = value.builtin, value.library
	variable.type = variable.type or value.tag == "table" and not variable.escapes and constant_type(value) or value.type
	return (not variable.extended or variable.type == "table") and variable.type or nil
end

function infer.index(node, assigned)
	local object, key = node[1], inference.text(node[2])
	if node.assigned or assigned[key] then return nil end
	if key and object.library then
		evaluate(node, object.builtin .. "." .. key, function() return object.library[key] end)
	elseif node.method and (object.type == "json" or inference.basic(object.type) == "string") then
		evaluate(node, "string." .. key, function() return (modules.env --[[@as table]]).string[key] end)
	elseif inference.classes[object.type] then
		return inference.classes[object.type][key]
	else
		return (select(2, inference.entries(object.type)))
	end
end

function infer.call(node)
	local callee, first = node[1].builtin, inference.text(node[2])
	if callee == "require" and first then
		local ok, module = pcall(modules.reach, first)
		if ok and sealed.is(module) then node.builtin, node.library = first:match "[^.]*$", module end
	end
	if callee == "os.date" and (first or "*t"):find "%*t" then return nil end
	if callee == "string.match" and (inference.text(node[#node]) or "()"):find "%(%)" then return nil end
	return node[1].type == "Decide" and "Plan" or RESULTS[callee]
end

function infer.operator(node)
	local left, right = node[1], node[2]
	local same = node.operator == "or" and (left.type == right.type or right.tag == "table" and not right[1]
		and inference.basic(left.type) ~= "string")
	return (same or node.operator == "(") and left.type or OPERATORS[node.operator]
end

infer["for"] = function(node)
	local first, second = node.variables[1], node.variables[2] or {}
	local iterator = node[1].tag == "call" and node[1][2] and node[1][1].builtin
	if iterator == "pairs" or iterator == "ipairs" then first.type, second.type = inference.entries(node[1][2].type) end
	if iterator == "ipairs" or node.operator == "=" then first.type, first.first = "integer", node[1].value end
end

local function only_reads(name)
	local use = name.parent or {}
	if use.tag == "index" then return not use.assigned and not use.method end
	return use.operator == "#" or use.tag == "call" and use[1].variable and use[1].variable.name:find "^i?pairs$"
end

local function extends(name)
	local use = name.parent or {}
	if use.tag == "index" then return use.assigned and not inference.text(use[2]) end
	local callee = use.tag == "call" and use[1].variable and use[1].variable.name
	return callee == "setmetatable" or callee == "rawset"
end

---Annotates the nodes of a script. Parameters have only the types that the caller has given them.
---@param nodes LuaNode[]
---@param assigned table<string, true>  the names of the fields that scripts assign, which may hold anything
function inference.annotate(nodes, assigned)
	for _, node in ipairs(nodes) do
		if node.tag == "name" then node.variable.uses = (node.variable.uses or 0) + 1 end
		local examined = node.tag == "call" and (node[1].variable or {}).name == "type" and (node[2] or {}).variable
		if examined then examined.varies = true end
		if node.tag == "name" and not only_reads(node) then node.variable.escapes = true end
		if node.tag == "name" and extends(node) then node.variable.extended = true end
	end
	for _, node in ipairs(nodes) do node.type = infer[node.tag] and infer[node.tag](node, assigned) end
end

return inference
