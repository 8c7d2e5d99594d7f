-- sandbox.lua - makes the environment of a policy file and of the user's modules.  There are a safe part of Lua's
-- library, our own libraries by short names, and every provider, policy, registrar and marker by its name alone.  What
-- is not used is not loaded.
-- SPDX-License-Identifier: MIT
local modules = require "config.modules"
local later = require "util.lazy"
local nearest = later "util.nearest"
local sealed = require "util.sealed"
local source = require "util.source"

local sandbox = {}

local STANDARD = {
	"assert", "error", "ipairs", "next", "pairs", "pcall", "rawequal", "rawget", "rawlen", "rawset", "select", "tonumber",
	"tostring", "type",
}
local LIBRARIES = { "math", "string", "table", "utf8" }

local INSTEAD = {
	print = "stdout is for results; use log.info", io = "use fs.read and fs.write",
	coroutine = "use task",
}

-- Every name that is known, for the hint in a message about an unknown one.
local function known_names(seen)
	local names = {}
	for name in pairs(seen) do names[#names + 1] = name end
	for name in pairs(modules.libraries) do names[#names + 1] = name end
	for _, row in ipairs(modules.list()) do
		local kind, name = row.name:match "^(%l+)%.(.+)$"
		if kind ~= "templates" then names[#names + 1] = name end
	end
	return names
end

local function described(name)
	local path = modules.find(name)
	return modules.libraries[name] and ("the library %q"):format(name) or path or ("the built-in %s"):format(name)
end

-- What a name that a policy file does not define stands for; nil where it stands for nothing, and a message where it
-- could stand for a file of the user's and for something else.
---@param name string
---@return any, string?
function sandbox.find(name)
	local found = modules.libraries[name] and name
	for _, kind in ipairs { "providers", "policies", "registrars", "markers" } do
		local full = kind .. "." .. name
		if modules.exists(full) then
			if found then
				return nil, ("%q is both %s and %s: write require %q or require %q"):format(name, described(found),
					described(full), found, full)
			end
			found = full
		end
	end
	return found and modules.reach(found) or nil
end

local function resolve(seen, name)
	local found, why = sandbox.find(name)
	if found ~= nil then return found end
	local hint = INSTEAD[name] and "; " .. INSTEAD[name] or nearest.hint(name, known_names(seen))
	error(why or ("unknown name %q%s"):format(name, hint), 3)
end

local function refuse(_, name)
	error(("global %q is assigned; write `local %s`"):format(tostring(name), tostring(name)), 2)
end

local own = setmetatable({}, { __mode = "k" }) -- metatables that the user's code has set

-- A policy gets the metatables that it has set itself, and none of ours: by those it could change the program.
local function get_metatable(value)
	if type(value) == "string" then return sealed.of(getmetatable "", "the metatable of strings") end
	local meta = type(value) == "table" and debug.getmetatable(value) or nil
	if meta and own[meta] then return getmetatable(value) end
end

-- __gc is refused: the garbage collector would call it outside of every call that is watched.
local function set_metatable(t, meta)
	if type(meta) == "table" and rawget(meta, "__gc") ~= nil then
		error("__gc is not for policies: it would run when nobody watches; use a <close> variable", 2)
	end
	local before = type(t) == "table" and debug.getmetatable(t)
	if before and rawget(before, "__metatable") ~= nil then error("cannot change a protected metatable", 2) end
	if type(meta) == "table" then own[meta] = true end
	return setmetatable(t, meta)
end

-- Lua's xpcall calls the handler where the error was raised.  That may be inside the watchdog, which stops a loop by an
-- error, and cannot stop one in the handler then.  So here the handler is called afterwards.
local function call_with_handler(f, handler, ...)
	local results = table.pack(pcall(f, ...))
	if results[1] then return table.unpack(results, 1, results.n) end
	return false, handler(results[2])
end

-- The policy's `args`.  Which names it has read is noted, for sandbox.unread.
local function noted(args)
	local list, asked = table.move(args, 1, #args, 1, {}), {}
	local function all()
		local merged = {}
		for key, value in pairs(args) do merged[key], asked[key] = value, true end
		return next, merged, nil
	end
	sandbox.args, sandbox.asked = args, asked
	return setmetatable(list, { __metatable = false, __pairs = all, __index = function(_, key)
		if type(key) == "string" then asked[key] = true end
		return args[key]
	end })
end

-- A message for each name that --set gives, that was not read, and that stands nowhere in the user's files.
---@return string[]
function sandbox.unread()
	local messages, names, words = {}, {}, {}
	for key in pairs(sandbox.asked or {}) do names[#names + 1] = key end
	for _, text in pairs(source.texts) do
		text = text:gsub("%-%-[^\n]*", "")
		for word in text:gmatch "[%w_]+" do words[word] = true end
		for name in text:gmatch "args%.([%a_][%w_]*)" do names[#names + 1] = name end
	end
	for key in pairs(sandbox.args or {}) do
		if type(key) == "string" and not sandbox.asked[key] and not words[key] then
			local meant = nearest.name(key, names)
			messages[#messages + 1] = ("--set %s: nothing in the policy reads args.%s%s"):format(key, key,
				meant and ("; did you mean %s?"):format(meant) or "")
		end
	end
	table.sort(messages)
	return messages
end

-- The environment of a policy file and of the user's modules.  The table stays empty: Lua calls __newindex only for a
-- field that is not there, and every assignment is to be refused.
---@param args table  what follows -- and what --set gave
---@return table
function sandbox.make(args)
	local env, seen = {}, { require = modules.reach, args = noted(args) }
	seen.getmetatable, seen.setmetatable, seen.xpcall = get_metatable, set_metatable, call_with_handler
	for _, name in ipairs(STANDARD) do seen[name] = _G[name] end
	for _, name in ipairs(LIBRARIES) do seen[name] = sealed.of(_G[name], name, modules.hidden[name]) end
	seen._G = env
	seen.os = sealed.of({
		clock = os.clock, date = os.date, difftime = os.difftime, time = os.time,
		getenv = function(name) return os.getenv(name) end, -- which testing.env may have replaced
	}, "os", modules.hidden.os)
	return setmetatable(env, {
		__index = function(_, name)
			if seen[name] == nil then seen[name] = resolve(seen, name) end
			return seen[name]
		end,
		__newindex = refuse, __metatable = false,
	})
end

return sandbox
