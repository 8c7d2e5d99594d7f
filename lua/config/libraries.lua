-- The libraries and sdk modules that scripts may require, as read-only proxies.
-- SPDX-License-Identifier: MIT
local embed = require "core.embed"
local legacy = require "config.legacy"
local primitive = require "util.primitive"
local sealed = require "script.sealed"
local source = require "script.source"

local libraries = {}

---Libraries that are also globals, and the module behind each.
---@type table<string, string>
libraries.globals = {
	task = "script.task", log = "core.log", http = "config.http", json = "core.json", net = "core.net",
	xml = "core.xml", fs = "core.fs", inventory = "sdk.inventory", template = "config.template",
	flags = "config.flags", ids = "etcd.ids", inherited = "config.inherited", options = "sdk.options",
}

---Libraries that are reached with `require`. Of lua/sdk, only the top-level files are public.
---@type table<string, string>
libraries.modules = {}
for _, name in ipairs { "cjson", "cjson.safe", "string", "table", "math", "utf8" } do
	libraries.modules[name] = name
end
for _, name in ipairs(embed.names "sdk.") do
	if name:find "^sdk%.[^.]+$" then libraries.modules[name] = name end
end

---Functions that scripts cannot call, by library, with the advice that the error gives.
---@type table<string, table<string, string>>
libraries.hidden = {
	task = { pure = "use task.guard" },
	http = { open = "use http.request", lead = "use http.request with the IP address in the URL" },
	fs = { test_write = "use fs.rehearse" }, net = { handshake = "use http.request" },
	inventory = { read = "use inventory { ... }" },
	["core.proc"] = { exec = "to choose the command that starts etcd, set the policy key `exec`" },
	os = {
		exit = "call error() instead",
		execute = "use sdk.subprocess",
		remove = "use fs.remove", rename = "use fs.rename", tmpname = "use fs.write, which is atomic",
		setlocale = "the call would change the locale of the whole process; remove the call",
	},
}
libraries.hidden["sdk.inventory"] = libraries.hidden.inventory

-- The fields that scripts have added to each library, such as string.trim. The engine's tables do not get them.
local additions = { [string] = {} }

-- Method calls, as in s:trim(), go through the real string library. Additions are found there only for users' code,
-- since the engine relies on an unknown field of a string being nil.
local function string_addition(_, key)
	local value = additions[string][key]
	if value == nil then return nil end
	local path = debug.getinfo(2, "S").source:match "^@(.*)"
	if path and (source.texts[path] or not path:find "^lua/") then return value end
end
setmetatable(string, { __index = string_addition })

-- Returns a table of some functions of a module.
local function subset(module, names)
	local functions = {}
	for _, name in ipairs(names) do
		functions[name] = primitive.wrap(module, name)
	end
	return functions
end

local subsets = { os = subset(os, { "getenv" }) }
for _, name in ipairs { "clock", "date", "difftime", "time" } do subsets.os[name] = os[name] end

local function module_of(name)
	local module = libraries.globals[name] or libraries.modules[name]
	if module then return require(module) end
	if legacy.primitives[name] then subsets[name] = subsets[name] or subset(require(name), legacy.primitives[name]) end
	return subsets[name]
end

---Returns the proxy of a library, or nil if there is no such library.
---@param name string
---@param seal function?  a realm of script.sealed; default: that of policy files
---@return any
function libraries.get(name, seal)
	name = legacy.aliases[name] or name
	local module = module_of(name)
	if not module then return nil end
	additions[module] = additions[module] or {}
	return (seal or sealed.of)(module, name, { hidden = libraries.hidden[name], additions = additions[module] })
end

return libraries
