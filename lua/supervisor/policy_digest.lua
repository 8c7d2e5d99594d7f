-- policy_digest.lua - a digest that tells whether a reload has changed the policy.
--
-- It covers the user's Lua files and templates, the policy's values, and the values that the user's functions have
-- captured. What a built-in function has captured is left out, because that includes caches.
-- SPDX-License-Identifier: MIT
local crypto = require "core.crypto"
local fs = require "core.fs"
local source = require "util.source"

local policy_digest = {}

local function describe_function(f)
	local info = debug.getinfo(f, "Su")
	local description = { where = source.where(f) }
	for i = 1, source.texts[info.source:sub(2)] and info.nups or 0 do
		local name, value = debug.getupvalue(f, i)
		if name ~= "_ENV" then description[i] = value end
	end
	return description
end

-- tostring would run a user's metamethod.
local function sort_key(key)
	return type(key) == "table" and ("%p"):format(key) or tostring(key)
end

-- Appends a value to `parts`. One that was seen before is written as its position, so that cycles end.
local function serialize(value, parts, seen)
	local kind = type(value)
	if seen[value] or kind ~= "table" and kind ~= "function" then
		return table.insert(parts, ("%s %q"):format(kind, tostring(seen[value] or value)))
	end
	table.insert(parts, "{")
	seen[value] = #parts
	local fields, keys = kind == "table" and value or describe_function(value), {}
	for key in next, fields do table.insert(keys, key) end
	table.sort(keys, function(a, b) return sort_key(a) < sort_key(b) end)
	for _, key in ipairs(keys) do
		serialize(key, parts, seen)
		serialize(fields[key], parts, seen)
	end
	table.insert(parts, "}")
end

---Returns the digest of a policy that has just been loaded. Once it is in use, its functions may change their state.
---@param policy Policy
---@return string
function policy_digest.of(policy)
	local parts, templates = {}, {}
	for path in pairs(source.templates) do templates[path] = fs.read(path) end
	serialize({ policy, source.texts, templates }, parts, {})
	return crypto.sha256(table.concat(parts))
end

return policy_digest
