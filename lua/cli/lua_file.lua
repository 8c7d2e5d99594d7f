-- Loads the script of `etcd-bootstrap lua FILE`, which src/main.c runs outside the event loop. It gets the libraries of
-- the prompt, wherever a name would otherwise be undefined.
-- SPDX-License-Identifier: MIT
require "config.searcher"

local lua_file = {}

-- Calls `f` with the built-in modules ahead of files that have the same names.
local function with_builtins(f, ...)
	local path = package.path
	local _ <close> = setmetatable({}, { __close = function() package.path = path end })
	package.path = ""
	return f(...)
end

local function find_library(name)
	local modules = require "config.modules"
	if not modules.dirs[1] then modules.setup { policy = arg[0] } end
	return name == "testing" and require "testing" or require "config.sandbox".find(name)
end

local function searcher(name)
	local is_library = name:find "^%l+$" and with_builtins(require, "config.libraries").globals[name]
	return is_library and function() return with_builtins(find_library, name) end or nil
end

-- A global that the script assigns is its own, and starts as nil: `names = names or {}` must not find the provider.
local function offer_globals(path, text)
	local globals
	setmetatable(_G, { __index = function(_, name)
		if type(name) ~= "string" or debug.getinfo(2, "S").source ~= "@" .. path then return nil end
		globals = globals or select(3, with_builtins(require, "script.lua_parser").parse(text))
		return not (globals[name] or {}).assigned and with_builtins(find_library, name) or nil
	end })
end

---Returns the compiled script, or raises.
---@param path string
---@return function
function lua_file.load(path)
	local file <close>, open_error = io.open(path, "rb")
	if not file then error("cannot open " .. open_error, 0) end
	local text, read_error = file:read "a"
	if not text then error(("cannot read %s: %s"):format(path, read_error), 0) end
	text = text:gsub("^\u{FEFF}", ""):gsub("^#[^\n]*", ""):gsub("^\n\27", "\27")
	local chunk, message = load(text, "@" .. path)
	if not chunk then error(with_builtins(require, "config.syntax_errors").reword(path, text, message), 0) end
	table.insert(package.searchers, searcher)
	if not text:find "^\27" then offer_globals(path, text) end -- bytecode
	return chunk
end

return lua_file
