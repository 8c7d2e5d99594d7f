-- Checks the dependencies of lua/: layers point one way, there are no cycles, editable scripts use only what a
-- user's file can, and only the test kit replaces another module's functions. Prints each violation, and exits with
-- status 1 if there is any.
--
--	lua5.4 tools/layers.lua
-- SPDX-License-Identifier: MIT

---@param words string
---@return table<string, true>
local function set_of(words)
	local set = {}
	for word in words:gmatch "%S+" do set[word] = true end
	return set
end

-- A package may require itself and packages of a lower layer.
local LAYERS = {
	util = 1, script = 2, etcd = 3, start_guard = 3, facts = 4, cloud = 4, sdk = 5, config = 6, history = 7, launch = 7,
	tls = 7, report = 8, standing = 8, reconcile = 9, operations = 10, backup = 10, recording = 10, restore = 11,
	supervisor = 12, testing = 12, diagnose = 13, lint = 13, cli = 14,
}
local EDITABLE = set_of "policies providers registrars stores templates"
local ANNOTATIONS = set_of "lua/globals.lua lua/types.lua"

-- The part of the sandbox that shipped scripts may use, besides lua/sdk/*.lua.
local LIBRARIES = set_of "fs http ids json log net task xml"
local GLOBALS = set_of [[assert error getmetatable ipairs math next os pairs pcall rawequal rawget rawlen rawset require
	select setmetatable string table tonumber tostring type utf8 xpcall]]

local STANDARD = set_of "coroutine debug io math os string table utf8"

-- Other packages learn what they may do from the standing, and write only through its guard.
local STANDING_ONLY = { "guard.bypass", "origin.is_drill", "standing.current().kind" }

local violations = 0

local function report(path, format, ...)
	print(path .. ": " .. format:format(...))
	violations = violations + 1
end

---Returns the text of a Lua file without its comments.
---@param path string
local function code_of(path)
	local file <close> = assert(io.open(path))
	return (("\n" .. file:read "a"):gsub("(%s)%-%-[^\n]*", "%1"))
end

---Returns the modules that code requires by a literal name, eagerly or through util.lazy.
---@param code string
---@return string[]
local function requires_of(code)
	local names = {}
	for loader, name in code:gmatch "%f[.%w_](%l+)%s*%(?%s*[\"'%[]+([%w_.-]*%w)[\"'%]]" do
		if loader == "require" or loader == "lazy" or loader == "later" then names[#names + 1] = name end
	end
	return names
end

local function package_of(name)
	return name:match "^[^.]+"
end

---@type table<string, {path: string, code: string, requires: string[]}>
local modules = {}
local sorted = {}
for path in assert(io.popen "find lua -name '*.lua' -o -name '*.sh' | LC_ALL=C sort"):lines() do
	if not ANNOTATIONS[path] then
		local name = path:match "^lua/(.*)%.%l+$":gsub("/", ".")
		local code = path:find "%.lua$" and code_of(path) or ""
		modules[name], sorted[#sorted + 1] = { path = path, code = code, requires = requires_of(code) }, name
	end
end

local function check_script(module)
	for _, name in ipairs(module.requires) do
		local public = LIBRARIES[name] or modules[name] and (name:find "^sdk%.[^.]+$" or EDITABLE[package_of(name)])
		if not public then report(module.path, "requires %s, which is not in the public API", name) end
	end
	local listing = assert(io.popen(("luac5.4 -p -l '%s'"):format(module.path)))
	for line, global in listing:read "a":gmatch '%[(%d+)%]%s+[GS]ETTABUP[^\n]-; _ENV "([%w_]+)"' do
		if not GLOBALS[global] then report(module.path .. ":" .. line, "uses the global %s", global) end
	end
	if not listing:close() then report(module.path, "luac5.4 failed") end
end

local function check_engine(module, own)
	for _, name in ipairs(own ~= "standing" and STANDING_ONLY or {}) do
		if module.code:find(name, 1, true) then report(module.path, "uses %s, which is private to standing", name) end
	end
	for _, name in ipairs(module.requires) do
		local other = package_of(name)
		if EDITABLE[other] then
			report(module.path, "requires the editable script %s; load it with config.modules", name)
		elseif not modules[name] then
			if other ~= "core" and other ~= "busted" then report(module.path, "requires %s, which does not exist", name) end
		elseif other ~= own and (LAYERS[other] or 0) >= LAYERS[own] then
			report(module.path, "requires %s, but %s is not below %s", name, other, own)
		end
	end
end

local PRIMITIVES = code_of "lua/types.lua"

-- Finds `m.f = ...` and `function m.f`, where m is a standard library or a module that is required at the top level.
local function check_patches(module)
	local imports = {}
	for name in pairs(STANDARD) do imports[name] = name end
	for alias, name in module.code:gmatch "\nlocal ([%w_]+) = %l+ ?%(?[\"']([%w_.]+)[\"']%)? *%f[\n]" do
		imports[alias] = name
	end
	local function check(alias, field)
		local name = imports[alias]
		if not name then return end
		local code = modules[name] and modules[name].code or PRIMITIVES
		if STANDARD[name] or code:find("\nfunction [%w_]+%." .. field .. "%(") then
			report(module.path, "replaces %s.%s; use an observer or core.seam", name, field)
		end
	end
	for alias, field in module.code:gmatch "function%s+([%w_]+)%.([%w_]+)" do check(alias, field) end
	for targets in module.code:gmatch "%f[%w_.]([%w_]+%.[%w_., ]+) =%s" do
		local list = targets:find "[ ,][%w_]+$" and "" or targets -- `f(a.b), key = value` is part of a table constructor
		for alias, field in list:gmatch "%f[%w_.]([%w_]+)%.([%w_]+)%f[^%w_.]" do check(alias, field) end
	end
end

local visited, stack, position = {}, {}, {}

local function check_cycles(name)
	if position[name] then
		report(modules[name].path, "dependency cycle: %s -> %s", table.concat(stack, " -> ", position[name]), name)
	elseif modules[name] and not visited[name] then
		table.insert(stack, name)
		visited[name], position[name] = true, #stack
		for _, other in ipairs(modules[name].requires) do check_cycles(other) end
		position[table.remove(stack)] = nil
	end
end

for _, name in ipairs(sorted) do
	local module, own = modules[name], package_of(name)
	if EDITABLE[own] then
		check_script(module)
	elseif LAYERS[own] then
		check_engine(module, own)
	else
		report(module.path, "%s has no layer; add it to tools/layers.lua", own)
	end
	if own ~= "testing" then check_patches(module) end
	check_cycles(name)
end
os.exit(violations == 0)
