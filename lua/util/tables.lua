-- Searching, copying and building tables.
-- SPDX-License-Identifier: MIT
local tables = {}

---@param list any[]?
---@param value any
---@return boolean
function tables.contains(list, value)
	for _, entry in ipairs(list or {}) do
		if entry == value then return true end
	end
	return false
end

---Returns the first entry whose field `key` has this value, or nil.
---@generic T
---@param list T[]?
---@param key string
---@param value any
---@return T?
function tables.find(list, key, value)
	for _, entry in ipairs(list or {}) do
		if entry[key] == value then return entry end
	end
end

---Returns whether `test` holds for any value of a list or a map.
---@param values table
---@param test fun(value: any): any
---@return boolean
function tables.any(values, test)
	for _, value in pairs(values) do
		if test(value) then return true end
	end
	return false
end

---Returns a new list of the entries for which `test` holds, in their order.
---@generic T
---@param list T[]
---@param test fun(entry: T): any
---@return T[]
function tables.filter(list, test)
	local kept = {}
	for _, entry in ipairs(list) do
		if test(entry) then kept[#kept + 1] = entry end
	end
	return kept
end

---Returns a shallow copy without a metatable; an empty table for nil.
---@param original table?
---@return table
function tables.copy(original)
	local copy = {}
	for key, value in pairs(original or {}) do copy[key] = value end
	return copy
end

---Returns the set of the whitespace-separated words, each with an optional prefix.
---@param words string
---@param prefix string?
---@return table<string, true>
function tables.set(words, prefix)
	local set = {}
	for word in words:gmatch "%S+" do set[(prefix or "") .. word] = true end
	return set
end

---Orders keys of any type: by the name of the type, and then by value.
---@param a any
---@param b any
---@return boolean
function tables.precedes(a, b)
	if type(a) ~= type(b) then return type(a) < type(b) end
	if type(a) == "string" or type(a) == "number" then return a < b end
	return tostring(a) < tostring(b)
end

---Returns the keys of a table in the order of `precedes`.
---@param t table
---@return any[]
function tables.sorted(t)
	local keys = {}
	for key in pairs(t) do keys[#keys + 1] = key end
	table.sort(keys, tables.precedes)
	return keys
end

return tables
