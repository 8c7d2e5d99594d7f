-- Finds nil entries in the lists that users write. Lua ends a list at the first nil, so `{ A, os.getenv "B", C }` would
-- silently become a shorter list. The user's files are compiled so that each constructor records its nil entries; a
-- record counts for as long as the entry stays nil.
-- SPDX-License-Identifier: MIT
local constructors = require "script.constructors"

local holes = {}

---@class HoleRecord
---@field path string  of the file
---@field missing {position: integer, entry: ListEntry}[]
---@field at_load boolean  built while the policy file loaded

local MAX_DEPTH = 12

local records = setmetatable({}, { __mode = "k" }) ---@type table<table, HoleRecord>
local collected ---@type table[]?  while a policy file loads
local last_count = 0 -- values of the last entry of the constructor that is being evaluated

local function count_values(...)
	last_count = select("#", ...)
	return ...
end

-- Of a call's results only the first counts: `return value, nil` is common, and table.unpack may return none.
local function length_of(entries)
	if not entries.expands then return #entries end
	return #entries - 1 + (entries[#entries].source == "..." and last_count or math.min(last_count, 1))
end

local function record(path, entries, list)
	local missing
	for i = 1, length_of(entries) do
		if list[i] == nil then
			missing = missing or {}
			missing[#missing + 1] = { position = i, entry = entries[i] or entries[#entries] }
		end
	end
	if missing then
		records[list] = { path = path, missing = missing, at_load = collected ~= nil }
		if collected then table.insert(collected, list) end
	end
	return list
end

---Compiles a valid chunk so that its lists record their nil entries. Returns nil if that exceeds one of Lua's limits.
---@param text string
---@param path string
---@param env table
---@return function?, DuplicateKey[]
function holes.compile(text, path, env)
	local rewritten, lists, duplicates = constructors.rewrite(text)
	local outer = load(rewritten, "@" .. path, "t", env)
	return outer and outer(function(number, list) return record(path, lists[number], list) end, count_values), duplicates
end

---Lets a copy of a list keep the record of the original.
---@param copy table
---@param original table
function holes.inherit(copy, original)
	records[copy] = records[original]
end

local function has_entry_after(list, position)
	for key in next, list do
		if math.type(key) == "integer" and key > position then return true end
	end
	return false
end

local function sentence(position, origin)
	return ("entry %d is nil%s; give it a value, or remove it from the list"):format(position, origin or "")
end

-- Describes the first recorded entry that is still nil and that `tolerated` does not accept.
local function recorded(list, tolerated)
	local found = records[list]
	for _, hole in ipairs(found and found.missing or {}) do
		local entry = hole.entry
		if rawget(list, hole.position) == nil and not tolerated(entry, not has_entry_after(list, hole.position)) then
			return sentence(hole.position, (" (%sat %s:%d)"):format(entry.source and entry.source .. " " or "", found.path,
				entry.line))
		end
	end
end

-- A nil at the end of a list hides no other entry.
local function is_trailing(_, trailing) return trailing end

local function is_conditional(entry, trailing) return entry.conditional and trailing end

local function never() return false end

---Describes the first nil entry before the end of a table that must be a list, however it was built.
---@param list table
---@param options? {of_nodes: boolean}  the list sizes the cluster, so a nil at its end counts too, unless it
---is written as a condition
---@return string?
function holes.in_list(list, options)
	local message = recorded(list, options and options.of_nodes and is_conditional or is_trailing)
	if message then return message end
	local position = 1
	while rawget(list, position) ~= nil do position = position + 1 end
	return has_entry_after(list, position) and sentence(position) or nil
end

local function search(value, depth, seen)
	if type(value) ~= "table" or seen[value] or depth > MAX_DEPTH then return nil end
	seen[value] = true
	local first = recorded(value, is_trailing)
	if first then return first end
	for key, one in next, value do
		local message = search(one, depth + 1, seen)
		if message then
			message = ("%s: %s"):format(math.type(key) and "entry " .. key or type(key) == "string" and key or "?", message)
			if not first or message < first then first = message end
		end
	end
	return first
end

---Describes a nil entry that was written before the end of any list inside a value, after the keys that lead to it.
---A table with sparse numeric keys, such as { [2379] = "client" }, has none.
---@param value any
---@return string?
function holes.within(value)
	return next(records) and search(value, 1, {}) or nil
end

---Describes the nil entry at which ipairs would skip the rest of a list that was written for the policy.
---@param list any
---@return string?
function holes.truncating(list)
	return records[list] and records[list].at_load and recorded(list, is_trailing) or nil
end

---Collects the lists with nil entries that are built until the result is closed. Calling it describes each of them.
---@return table|fun(): string[]
function holes.collect()
	local lists = {}
	collected = lists
	local function describe()
		local messages, seen = {}, {}
		for _, list in ipairs(lists) do
			local message = recorded(list, never)
			if message and not seen[message] then messages[#messages + 1], seen[message] = message, true end
		end
		return messages
	end
	return setmetatable({}, { __call = describe, __close = function() collected = nil end })
end

return holes
