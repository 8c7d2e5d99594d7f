-- source.lua - where in the user's Lua files something is written, for messages that name file and line.
-- SPDX-License-Identifier: MIT
local holes = require "script.holes"

local source = {
	texts = {}, -- the Lua files that were loaded, by path
	templates = {}, -- the set of paths that were read as text templates
	duplicates = {}, -- by path, the keys that one of its table constructors sets twice
}

-- The line on which the last of these keys is written.  Each key is looked for from the line of the key before it on.
-- Where one is not found, it is the line of the key before; where none is, nil.
---@param text string
---@param keys any[]
---@param from integer?  the first line to look at
---@param to integer?    the last one
---@return integer?
function source.line(text, keys, from, to)
	local found
	from, to = from or 1, to or math.huge
	for _, key in ipairs(keys) do
		local plain, n = tostring(key):gsub("%W", "%%%0"), 0
		for line in (text .. "\n"):gmatch "(.-)\n" do
			n = n + 1
			local code = line:gsub("%-%-.*", "")
			if n >= from and n <= to and (code:find("%f[%w_]" .. plain .. "%f[^%w_]%s*=[^=]")
				or code:find("%[%s*[\"']" .. plain .. "[\"']%s*%]%s*=")) then
				from, found = n, n
				break
			end
		end
	end
	return found
end

local function place(info, key, from, to)
	local path = info.source:match "^@(.+)" or info.short_src
	local text = source.texts[path]
	return ("%s:%d"):format(path, key ~= nil and text and source.line(text, { key }, from, to) or from)
end

-- The faults that a message names, in the order of their lines.  Each begins on a line of its own with "FILE.lua:";
-- other lines belong to the fault above them.
---@param message string
---@return string[]
function source.faults(message)
	local faults = {}
	for line in message:gmatch "[^\n]+" do
		if line:find "^%S+%.lua:" or not faults[1] then
			faults[#faults + 1] = { at = tonumber(line:match "^%S+%.lua:(%d+):") or 0, place = #faults, text = line }
		else
			faults[#faults].text = faults[#faults].text .. "\n" .. line
		end
	end
	table.sort(faults, function(a, b) return a.at < b.at or a.at == b.at and a.place < b.place end)
	for i, one in ipairs(faults) do faults[i] = one.text end
	return faults
end

-- The place where a function was written, as "policy.lua:12"; with a key, the line in the function that sets this key.
---@param f function
---@param key any?
---@return string
function source.where(f, key)
	local info = debug.getinfo(f, "S")
	return place(info, key, info.linedefined, info.lastlinedefined)
end

local wrappers = setmetatable({}, { __mode = "k" })

-- Marks a function that wraps another in pcall, so that source.caller looks past both frames.
---@param f function
---@return function f
function source.transparent(f)
	wrappers[f] = true
	return f
end

-- The place of the call at this level of the stack; with a key, the line of the call that sets this key.  nil where the
-- place is not known, as in a C function.
---@param level integer  1 is the function that asks
---@param key any?
---@return string?
function source.caller(level, key)
	local outer = debug.getinfo(level + 2, "f")
	if outer and wrappers[outer.func] then level = level + 2 end
	local info = debug.getinfo(level + 1, "Sl")
	if info and info.currentline > 0 then return place(info, key, info.currentline) end
end

---Compiles a user's Lua file. Lua reports its nesting limit without naming the file or the limit, so this adds both.
---@param text string
---@param path string
---@param env table
---@param options {record_holes: boolean}?  see script.holes
---@return function?, string?
function source.compile(text, path, env, options)
	local chunk, message = load(text, "@" .. path, "t", env)
	if message and message:find "^C stack overflow" then -- external text: Lua
		message = path .. ": tables, blocks or expressions are nested beyond Lua's limit of about 200 levels"
	end
	if not (chunk and options and options.record_holes) then return chunk, message end
	local recording, duplicates = holes.compile(text, path, env)
	source.duplicates[path] = duplicates
	return recording or chunk
end

return source
