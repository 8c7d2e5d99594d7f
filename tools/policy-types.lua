-- policy-types.lua - renders lua/config/schema.lua as the annotations of a loaded policy in lua/types.lua.
-- What a user may write, such as "10m" for a duration, is typed by lua/cli/editor.lua instead.
-- SPDX-License-Identifier: MIT
local check = require "script.check"
local tables = require "util.tables"

local policy_types = {}

local BEGIN = "-- Generated from lua/config/schema.lua by make docs. Do not edit.\n"
local END = "-- End of the generated types.\n"

-- The class of each table, and how its parent names it. `upgrade` and the switches are written in place.
local CLASSES = {
	[""] = { "PolicyKeys" }, etcd = { "PolicyEtcd" }, ["etcd.tls"] = { "PolicyTls" }, keep = { "PolicyKeep" },
	["etcd.tls.issue"] = { "IssueKeys", as = "IssueSettings?" }, backup = { "BackupSettings", as = "BackupSettings?" },
}

-- The type of what each validator returns.
local TYPES = {
	[check.boolean] = "boolean", [check.port] = "integer", [check.size] = "integer", [check.number] = "number",
	[check.seconds] = "number", [check.seconds_or_none] = "number",
	[check.text] = "string", [check.version] = "string", [check.mode] = "string", [check.data_dir] = "string|false",
	[check.texts] = "string[]", [check.argv] = "string[]", [check.argv_or_function] = "string[]|function",
	[check.text_or_function] = "string|function", [check.name_or_function] = "string|function",
	[check.address] = "string|function", [check.func] = "function", [check.listen] = "any",
	[check.provider] = "fun(ask: Ask): Inventory?, string?, Code?",
	[check.marker] = "MarkerStore", [check.store] = "BackupStore",
}

-- Reads the choices of check.one_of from its message.
local function choices(validate)
	local listed = validate(io.stdout):gsub('" or "', '"|"')
	return listed:match '^"%S+"$'
end

local function key_of(entry)
	return type(entry) == "table" and entry or { entry }
end

local function value_type(key, path)
	if key.type then return key.type end
	local kind = TYPES[key[1]] or choices(key[1])
	assert(kind, ("cannot derive the type of %s; give it a `type` in lua/config/schema.lua"):format(path))
	if key.needed or key.default ~= nil or kind == "any" then return kind end
	return kind .. (kind:find "|" and "|nil" or "?")
end

local function record(keys, path)
	local fields = {}
	for i, name in ipairs(tables.sorted(keys)) do
		fields[i] = name .. ": " .. value_type(key_of(keys[name]), path .. "." .. name)
	end
	return table.concat(fields, ", ")
end

local function annotation(schema, key, path)
	if CLASSES[path] then return CLASSES[path].as or CLASSES[path][1] end
	if schema.tables[path] then return ("{%s}?"):format(record(schema.tables[path], path)) end
	if schema.switches[path] then return ("{%s}|false|nil"):format(record(schema.switches[path], path)) end
	if path == "output" then return ("{path: string, %s}[]  sorted by path"):format(record(schema.output, path)) end
	local is_duration = key[1] == check.seconds or key[1] == check.seconds_or_none
	return value_type(key, path) .. (is_duration and not key.type and "  seconds" or "")
end

---Returns the text of lua/types.lua with its generated part replaced. Raises an error if a key's type is unknown.
---@param text string
---@param schema table  config.schema
---@return string
function policy_types.update(text, schema)
	local lines = {}
	for _, above in ipairs(tables.sorted(CLASSES)) do
		local keys = schema.tables[above]
		table.insert(lines, ("---@class %s\n"):format(CLASSES[above][1]))
		for _, name in ipairs(tables.sorted(keys)) do
			local path = above == "" and name or above .. "." .. name
			table.insert(lines, ("---@field %s %s\n"):format(name, annotation(schema, key_of(keys[name]), path)))
		end
	end
	local first, last = assert(text:find(BEGIN, 1, true)), assert(text:find(END, 1, true))
	return text:sub(1, first - 1) .. BEGIN .. table.concat(lines) .. text:sub(last)
end

return policy_types
