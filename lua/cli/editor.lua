-- Writes the files with which lua-language-server checks policies and their specs, and returns its settings.
-- SPDX-License-Identifier: MIT
local check = require "script.check"
local embed = require "core.embed"
local fs = require "core.fs"
local getenv = require "util.getenv"
local json = require "core.json"
local log = require "core.log"
local modules = require "config.modules"
local proc = require "core.proc"
local schema = require "config.schema"
local shipped = require "config.shipped"
local tables = require "util.tables"

local editor = {}

-- The server cannot know what a file returns, so this passes a table with `discover` through a typed function.
local PLUGIN = [[
function OnSetText(_, text)
	local name = text:match "\nreturn%s+([%w_]+)%s*$"
	local start = name and "\nlocal%s+" .. name .. "%s*=%s*" or "\nreturn%s*"
	local at, keys = ("\n" .. text):match(start .. "(){(.*)")
	if not keys or not keys:find "%f[%w_]dis%a*%s*=" then return nil end
	return { { start = at - 1, finish = at - 2, text = " policy_file" } }
end
]]

local DECLARATIONS = [[
---@type fun(keys: PolicyFile): table
policy_file = nil

---@class luassert
---@field [string] any  the server knows only some of the assertions
]]

-- A validator that is not listed gets `any`.
local TYPES = {
	[check.boolean] = "boolean", [check.text] = "string", [check.port] = "integer",
	[check.seconds] = "number|string", [check.seconds_or_none] = "number|string", [check.argv] = "string[]",
	[check.provider] = "Provider", [check.func] = "function", [check.table] = "table", [check.version] = "string",
}

local function class_name(path)
	return path == "" and "PolicyFile" or "PolicyFile." .. path
end

-- Each field is described by what its validator expects. The server reports an unknown key as a value of a wrong type.
local function class(name, fields, path)
	local lines = { "---@class " .. name, '---@field [string] "unknown key"' }
	for _, key in ipairs(tables.sorted(fields)) do
		local validate = type(fields[key]) == "table" and fields[key][1] or fields[key]
		local below, expected = path and (path == "" and key or path .. "." .. key), validate(io.stdout)
		local choices = expected:find '^"%l+" or "%l+"$' and expected:gsub(" or ", "|")
		local kind = schema.tables[below] and class_name(below) or choices or TYPES[validate] or "any"
		lines[#lines + 1] = ("---@field %s? %s # %s"):format(key, kind, expected)
	end
	return table.concat(lines, "\n") .. "\n"
end

local function policy_types()
	local parts = { "---@meta\n", class("SteadyOptions", modules.require "policies.steady".options) }
	for _, path in ipairs(tables.sorted(schema.tables)) do
		parts[#parts + 1] = class(class_name(path), schema.tables[path], path)
	end
	return table.concat(parts, "\n") .. "\n" .. DECLARATIONS
end

-- Returns the text of each file by its path. An installed package has the scripts and most types already.
local function files_for(installed)
	local files = { ["plugin.lua"] = PLUGIN, ["library/policy_file.lua"] = policy_types() }
	for _, name in ipairs(embed.names "") do
		local packaged = shipped.names[name] or name:find "^sdk%.[^.]+$" or name:find "^editor%."
		if packaged and not installed or name == "testing.cluster" or name == "testing.simulation" then
			files[("library/lua/%s.lua"):format((name:gsub("%.", "/")))] = embed.source(name)
		end
	end
	return files
end

local function write(dir, files)
	for name, text in pairs(files) do
		local path = dir .. "/" .. name
		local ok, message = fs.mkdir(path:match "^(.*)/")
		if ok and fs.read(path) ~= text then ok, message = fs.write(path, text) end
		if not ok then return nil, message end
	end
	return true
end

---Returns the text of a .luarc.json, after writing what it names into the user's data directory.
---@return string?, string?
function editor.settings()
	local version, share = proc.version()
	local installed = fs.stat(share .. "/types.lua") and share
	local home = getenv "XDG_DATA_HOME" or getenv "HOME" and getenv "HOME" .. "/.local/share"
	local dir = ("%s/etcd-bootstrap/editor-%s%s"):format(home, version, installed and "" or "-standalone")
	local ok, message = nil, "HOME is not set" ---@type boolean?, string?
	if home then ok, message = write(dir, files_for(installed)) end
	message = message and ("cannot write the editor's types: %s; set XDG_DATA_HOME to a writable directory")
		:format(message)
	if message and not installed then return nil, message end
	if message then log.warn(message) end
	local libraries = { installed or nil }
	libraries[#libraries + 1] = ok and dir .. "/library" or nil
	for i, path in ipairs(libraries) do libraries[i] = json.encode(path) end
	-- The server's types of luassert lack the optional messages, which it would report as redundant parameters.
	return ([[
{
	"runtime.version": "Lua 5.4",
	"runtime.plugin": %s,
	"workspace.library": [%s, "${3rd}/busted/library", "${3rd}/luassert/library"],
	"workspace.checkThirdParty": false,
	"diagnostics.disable": ["lowercase-global", "redundant-parameter"]
}
]]):format(json.encode(ok and dir .. "/plugin.lua" or ""), table.concat(libraries, ", "))
end

return editor
