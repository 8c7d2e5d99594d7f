-- sandbox.lua - makes the environment of a policy file and of the user's modules.  There are a safe part of Lua's
-- library, our own libraries by short names, and every provider, policy, registrar and marker by its name alone.  What
-- is not used is not loaded.
-- SPDX-License-Identifier: MIT
local holes = require "script.holes"
local modules = require "config.modules"
local later = require "util.lazy"
local nearest = later "util.nearest"
local shipped = require "config.shipped"
local source = require "script.source"
local stdlib = require "config.stdlib"

local sandbox = {}

local INSTEAD = {
	print = "stdout is reserved for the command's results; use log.info", io = "use fs.read and fs.write",
	coroutine = "use task.spawn or task.all",
}

-- Every name that is known, for the hint in a message about an unknown one.
local function known_names(seen)
	local names = {}
	for name in pairs(seen) do names[#names + 1] = name end
	for name in pairs(modules.libraries) do names[#names + 1] = name end
	for _, row in ipairs(modules.list()) do
		local kind, name = row.name:match "^(%l+)%.([^.]+)$"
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
	for _, kind in ipairs { "providers", "policies", "registrars", "stores" } do
		local full = kind .. "." .. name
		-- A file in stores/ need not be a store, so it does not compete with another meaning.
		local yields = found and kind == "stores" and not shipped.names[full]
			and not modules.file(("markers/%s.lua"):format(name))
		if not yields and modules.exists(full) then
			if found then
				return nil, ("ambiguous name: %q is both %s and %s; write require %q or require %q"):format(name,
					described(found), described(full), found, full)
			end
			found = full
		end
	end
	return found and modules.for_user(found) or nil
end

local function resolve(globals, name)
	local found, why = sandbox.find(name)
	if found == nil then
		local hint = INSTEAD[name] and "; " .. INSTEAD[name] or nearest.hint(name, known_names(globals))
		if hint == "" then hint = "; check the spelling, or declare it with `local`" end
		if why then error(why, 2) end
		stdlib.raise { message = ("unknown name %q%s"):format(name, hint), unknown = tostring(name) }
	end
	globals[name] = found
	return found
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
				meant and ("; did you mean %s?"):format(meant) or ", so the option has no effect")
		end
	end
	table.sort(messages)
	return messages
end

local function complete_ipairs(...)
	local hole = holes.truncating((...))
	if hole then error("ipairs would skip the rest of the list: " .. hole, 2) end
	return ipairs(...)
end

-- The environment of a policy file and of the user's modules.
---@param args table  what follows -- and what --set gave
---@return table env
---@return table globals  gains each library when a script first uses it
function sandbox.make(args)
	local globals = { require = modules.reach, args = noted(args) }
	local env = stdlib.environment(globals, resolve)
	globals.ipairs = complete_ipairs
	return env, globals
end

return sandbox
