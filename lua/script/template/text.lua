-- Text templates: {{NAME}} inserts a variable, and {{NAME|sh}} inserts it quoted.
-- SPDX-License-Identifier: MIT
local check = require "script.check"
local etcd = require "core.etcd"
local lazy = require "util.lazy"
local tables = require "util.tables"
local nearest = lazy "util.nearest"
local quote = lazy "script.template.quote"

---@class Placeholder
---@field name string
---@field quote Quote?
---@field location string  FILE:LINE

local text_template = {}

local MAX_PLACEHOLDERS = 100000
local MAX_OUTPUT = 16 << 20 -- bytes

---@type table<function, (string|Placeholder)[]>
local parsed = setmetatable({}, { __mode = "k" })

-- The variables that a syntax error lists, since no configuration is known at that point.
local STANDARD = { role = true, state = true, name = true, cluster_id = true, member_id = true, endpoints = true }
for name in pairs(check.ours) do STANDARD[name] = true end

local function syntax_help(values)
	return ("write {{NAME}} or {{NAME|QUOTING}}. QUOTING is one of %s. NAME is a variable from etcd.extra or one of %s")
		:format(table.concat(tables.sorted(quote), ", "), table.concat(tables.sorted(values), ", "))
end

local function unset_message(placeholder, values)
	local names = tables.sorted(values)
	local meant = nearest.name(placeholder.name, names)
	return ("%s: {{%s}} is not set; %s"):format(placeholder.location, placeholder.name,
		meant and ("did you mean %s?"):format(meant) or "the available names are " .. table.concat(names, ", "))
end

---@param body string?  the text between the braces; nil if they are not closed
---@param location string
---@return Placeholder? placeholder, string? message
local function parse_placeholder(body, location)
	if not body then return nil, "{{ is not closed by }} on the same line" end
	local name, bar, quoting = body:match "^%s*([%w_]+)%s*(|?)%s*([%w_]*)%s*$"
	if not name or (bar == "") ~= (quoting == "") then
		return nil, ("{{%s}} is not a valid placeholder"):format(body)
	elseif bar == "|" and not quote[quoting] then
		return nil, ("{{%s}}: unknown quoting %s%s"):format(body, quoting, nearest.hint(quoting, tables.sorted(quote)))
	end
	return { name = name, quote = quote[quoting], location = location }
end

---@return (string|Placeholder)[]? parts, string? message
local function parse(text, path)
	local parts, position, line = {}, 1, 1
	while true do
		local start = text:find("{{", position, true)
		local literal = text:sub(position, start and start - 1 or -1)
		parts[#parts + 1] = literal
		if not start then return parts end
		line = line + select(2, literal:gsub("\n", ""))
		local location = ("%s:%d"):format(path, line)
		if #parts > 2 * MAX_PLACEHOLDERS then
			return nil, ("%s: the template exceeds the limit of %d placeholders"):format(location, MAX_PLACEHOLDERS)
		end
		local body, after = text:match("^{{([^{}\n]*)}}()", start)
		local placeholder, message = parse_placeholder(body, location)
		if not placeholder then return nil, ("%s: %s; %s"):format(location, message, syntax_help(STANDARD)) end
		parts[#parts + 1], position = placeholder, after
	end
end

---Returns the variables that a text template can use.
---@param config Config
---@return table<string, string>
function text_template.values(config)
	local values = {
		role = config.role, state = config.state, name = config.name,
		cluster_id = config.cluster_id and etcd.hex(config.cluster_id),
		member_id = config.member_id and etcd.hex(config.member_id),
		endpoints = table.concat(config.endpoints, ","),
	}
	for key, value in pairs(config.env) do values[key] = value end
	return values
end

local function render(parts, config)
	local values, output, size = text_template.values(config), {}, 0
	for i, part in ipairs(parts) do
		local value, message, code = part, nil, nil
		if type(part) == "table" then
			value = values[part.name]
			if value == nil and config.role == "standby" then return "" end
			if value == nil then return nil, unset_message(part, values), "usage" end
			if part.quote then value, message, code = part.quote(value) end
			if not value then return nil, ("%s: %s: %s"):format(part.location, part.name, message), code end
		end
		output[i], size = value, size + #value
		if size > MAX_OUTPUT then
			return nil, ("the rendered template exceeds the limit of %d bytes"):format(MAX_OUTPUT), "usage"
		end
	end
	return table.concat(output)
end

---@param text string
---@param path string  for messages
---@return Template? template, string? message, Code? code
function text_template.compile(text, path)
	local parts, message = parse(text, path)
	if not parts then return nil, message, "usage" end
	local function template(config) return render(parts, config) end
	parsed[template] = parts
	return template
end

---Returns the error for the first placeholder that is not in `values`; nil if there is none, or for a Lua template.
---@param template function
---@param values table<string, string>|fun(): table<string, string>
---@return string?
function text_template.unset_variable(template, values)
	if not parsed[template] then return nil end
	if type(values) == "function" then values = values() end
	for _, part in ipairs(parsed[template]) do
		if type(part) == "table" and values[part.name] == nil then return unset_message(part, values) end
	end
end

return text_template
