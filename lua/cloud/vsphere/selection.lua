-- selection.lua - whether a virtual machine is one of those that a policy asks for, by its extra configuration,
-- its name, its folder or its tags.  Pure.
-- SPDX-License-Identifier: MIT
local tables = require "util.tables"

local selection = {}

local WHOLE = "config.extraConfig" -- of servers that do not know paths with a key

local function path(key)
	return ('%s["%s"]'):format(WHOLE, key)
end

-- The paths that must be read to know.
---@param o {options: table<string, string>, name: string?, unkeyed: boolean?}  unkeyed: it knows none with a key
---@return string[]
function selection.paths(o)
	local paths = { o.name and "name" }
	for _, key in ipairs(tables.sorted(o.options)) do paths[#paths + 1] = not o.unkeyed and path(key) or nil end
	if o.unkeyed and next(o.options) then paths[#paths + 1] = WHOLE end
	return paths
end

-- Whether the server refused a path with a key.
---@param values table  properties by path
---@return boolean
function selection.refused(o, values)
	for key in pairs(o.options) do
		if values[path(key)] == false then return true end
	end
	return false
end

local function option(values, key)
	local one = values[path(key)]
	if one then return one.value end
	for _, entry in ipairs(values[WHOLE] and values[WHOLE].OptionValue or {}) do
		if entry.key == key then return entry.value end
	end
end

-- Why a machine is none of them, as a part of a sentence; nil where it is one.
---@param values table  properties by path
---@return string?
function selection.unfit(o, values)
	for _, key in ipairs(tables.sorted(o.options)) do
		local has, wanted = option(values, key), o.options[key]
		if not has then return ("lacks the required VM advanced setting %s = %q"):format(key, wanted) end
		if has ~= wanted then
			return ("has the VM advanced setting %s = %q, but discovery requires %q"):format(key, has, wanted)
		end
	end
	if o.name and not (values.name or ""):find(o.name) then
		return ("has the VM name %q, which does not match the provider option `name`"):format(values.name or "")
	end
end

-- Whether a machine bears the marks of another group: one without any may have lost them.
---@return boolean
function selection.of_others(o, values)
	for key, wanted in pairs(o.options) do
		if (option(values, key) or wanted) ~= wanted then return true end
	end
	return false
end

---Returns "fault" or "offline" if the VM may match although its properties do not show it, otherwise nil.
---"offline" means that vCenter has at best a cached configuration.
---@return "fault"|"offline"|nil
function selection.uncertain(o, values)
	if selection.of_others(o, values) or o.name and values.name and not values.name:find(o.name) then return nil end
	if o.name and not values.name or values[WHOLE] == false or selection.refused(o, values) then return "fault" end
	local connection = values["runtime.connectionState"]
	if connection == "inaccessible" or connection == "invalid" then return "fault" end
	return connection ~= nil and connection ~= "connected" and "offline" or nil
end

-- The Lua pattern that a name as a shell has it, with * and ?, stands for; what begins with ^ is one already.
---@param text string
---@return string
function selection.pattern(text)
	if text:find "^%^" then return text end
	return "^" .. text:gsub("[^%w*?]", "%%%0"):gsub("%*", ".*"):gsub("%?", ".") .. "$"
end

return selection
