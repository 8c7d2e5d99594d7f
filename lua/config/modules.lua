-- modules.lua - finds Lua files.  The program's own modules (boot, gate, facts ...) come from the binary alone, and the
-- user's files cannot reach them.  What these files can require: the libraries, the modules that may be replaced, both
-- read-only, and other files of the user's.
-- providers.*, policies.*, registrars.*, markers.*, templates.* and the user's own modules are looked for in
--
--	--path DIR, ETCD_BOOTSTRAP_PATH, /etc/etcd-bootstrap, the policy's directory, the binary
--
-- in this order.  A file found there sees the same names as a policy file.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local log = require "core.log"
local proc = require "core.proc"
local later = require "util.lazy"
local nearest = later "util.nearest"
local sealed = require "util.sealed"
local source = require "util.source"
local textfile = require "util.textfile"

local modules = {
	kinds = { "providers", "policies", "registrars", "markers", "templates" },
	shipped = { -- in the binary; a spec compares it with lua/
		"markers.directory", "markers.file", "markers.s3", "policies.cautious", "policies.standby", "policies.steady",
		"providers.all_of", "providers.aws", "providers.azure", "providers.command", "providers.consul",
		"providers.digitalocean", "providers.gcp", "providers.hetzner", "providers.kubernetes",
		"providers.linode", "providers.names", "providers.nomad", "providers.openstack", "providers.provider",
		"providers.srv", "providers.static", "providers.vsphere", "registrars.cloud_dns", "registrars.hosts",
		"registrars.rfc2136", "registrars.route53", "registrars.target_group", "templates.docker",
		"templates.env", "templates.flags", "templates.json", "templates.shell", "templates.static-pod",
		"templates.systemd", "templates.systemd-unit", "templates.upstart", "templates.yaml",
	},
	libraries = { -- what a policy file calls by a short name
		task = "util.task", log = "core.log", http = "core.http", json = "core.json", net = "core.net",
		xml = "core.xml", fs = "core.fs", inventory = "sdk.inventory", template = "config.template",
		flags = "config.flags", ids = "etcd.ids", inherited = "config.inherited", options = "sdk.options",
	},
	foreign = { cjson = true, ["cjson.safe"] = true, string = true, table = true, math = true, utf8 = true },
	dirs = {}, -- searched in order
	env = nil, -- what files of the user's see; set by policy.lua
}

-- lua-cjson itself, for policies that bring code which uses it.
for _, name in ipairs { "cjson", "cjson.safe" } do
	package.preload[name] = function()
		return assert(package.loadlib("liblua5.4-cjson.so.0", "luaopen_" .. name:gsub("%.", "_")))()
	end
end

local loaded = {} -- modules from files of the user's, by name
local LOADING = {}

-- Forgets the modules that were loaded, and sets the directories to search.
---@param o {path: string[]?, policy: string?}  --path options; the policy file
function modules.setup(o)
	local dirs = table.move(o.path or {}, 1, #(o.path or {}), 1, {})
	for dir in (os.getenv "ETCD_BOOTSTRAP_PATH" or ""):gmatch "[^:]+" do
		dirs[#dirs + 1] = dir
	end
	dirs[#dirs + 1] = "/etc/etcd-bootstrap"
	if o.policy then dirs[#dirs + 1] = o.policy:match "^(.*)/[^/]*$" or "." end
	modules.dirs, modules.policy, source.texts, loaded = dirs, o.policy, {}, {}
end

local function replaceable(name)
	local kind = name:match "^(%l+)%."
	for _, known in ipairs(modules.kinds) do
		if kind == known then return true end
	end
	return false
end

-- Whether the binary brings this replaceable module.
local function shipped(name)
	for _, known in ipairs(modules.shipped) do
		if name == known then return true end
	end
	return false
end

-- The name of a module's file below one of the directories; false for a name with other characters.
local function file_name(name)
	return name:find "^[%w_-][%w_.-]*$" and name:gsub("%.", "/") .. ".lua"
end

-- The path of this file in the first directory that has it; nil where none has.
---@param file string
---@return string?
function modules.file(file)
	for _, dir in ipairs(modules.dirs) do
		local path = dir .. "/" .. file
		if fs.stat(path) then return path end
	end
end

-- The path of the user's file for a module; nil where there is none, and the binary's own module is used.
---@param name string
---@return string?
function modules.find(name)
	return file_name(name) and modules.file(file_name(name)) or nil
end

---@return boolean
function modules.exists(name)
	return modules.find(name) ~= nil or shipped(name)
end

-- Whether the file may be run.  Root refuses one that everybody may write.
local function trusted(path, stat)
	if proc.uid() ~= 0 or stat.type == "link" then return true end
	if stat.mode & 2 ~= 0 then
		return nil, ("%s may be written by everybody, and root would run it: chmod o-w %s")
			:format(path, path), "denied"
	elseif stat.mode & 16 ~= 0 then
		log.warn(("%s may be written by a group, and root runs it"):format(path))
	end
	return true
end

-- The text of a file that is about to be run, without what Lua's own loader leaves out: a mark of the
-- byte order, and the line that names an interpreter.
---@param path string
---@return string|nil, string?, Code?
function modules.source(path)
	local stat, why, code = fs.stat(path, { follow = true })
	if not stat then return nil, why, code end
	if stat.type == "directory" then
		return nil, path .. " is a directory; name a Lua file", "io"
	end
	local fine
	fine, why, code = trusted(path, stat)
	if not fine then return nil, why, code end
	local text
	text, why, code = textfile.read(path)
	if not text then return nil, why, code end
	text = text:gsub("^#[^\n]*", "")
	source.texts[path] = text
	return text
end

local function callable(value)
	local meta = debug.getmetatable(value)
	return type(value) == "function" or type(value) == "table" and meta and rawget(meta, "__call") ~= nil
end

-- Why a replaceable module may not have returned this value, in words; nil where it may.
local function wrong_kind(name, value)
	local wanted
	if name:find "^templates%." then
		wanted = type(value) ~= "function" and "a function (a template)"
	elseif shipped(name) and callable(require(name)) then
		wanted = not callable(value) and "a maker, which is a function or a table that can be called"
	elseif replaceable(name) then
		wanted = type(value) ~= "function" and type(value) ~= "table" and "a maker, or a table of makers"
	end
	return wanted and ("it is %s and must return %s; it returned %s"):format(
		shipped(name) and "in the place of the built-in " .. name or "the module " .. name, wanted,
		type(value) == "boolean" and "nothing" or "a " .. type(value))
end

-- A user's maker that refuses to return nothing: a marker that it made so would be missing without a word.
local function strict(name, path, maker)
	if not replaceable(name) or name:find "^templates%." or type(maker) ~= "function" then return maker end
	return function(...)
		local made = table.pack(maker(...))
		if made[1] == nil then error(path .. ": its maker returned nothing", 2) end
		return table.unpack(made, 1, made.n)
	end
end

local function run(name, path)
	local text, why = modules.source(path)
	if not text then error(why, 0) end
	local chunk, broken = load(text, "@" .. path, "t", modules.env or _G)
	if not chunk then error(broken, 0) end
	local value = chunk(name, path)
	if value == nil then value = true end
	local wrong = wrong_kind(name, value)
	if wrong then error(("%s: %s"):format(path, wrong), 0) end
	return strict(name, path, value)
end

local function unknown(name)
	local known = {}
	for _, row in ipairs(modules.list()) do
		known[#known + 1] = row.name
	end
	for library in pairs(modules.libraries) do known[#known + 1] = library end
	return ("no module %q in %s or in the binary%s")
		:format(name, table.concat(modules.dirs, ", "), nearest.hint(name, known))
end

-- A replaceable module as the program uses it: the user's file, or our own.
function modules.require(name)
	if loaded[name] == LOADING then
		error(("module %q requires itself, perhaps by way of others"):format(name), 2)
	elseif loaded[name] ~= nil then
		return loaded[name]
	end
	local path = modules.find(name)
	if not path then
		if not shipped(name) then error(unknown(name), 2) end
		return require(name)
	end
	loaded[name] = LOADING
	local fine, value = pcall(run, name, path)
	loaded[name] = fine and value or nil
	if not fine then error(value, 0) end
	return value
end

-- Functions of the libraries that policies do not get, each with what a message says of it.  math.randomseed is among
-- them: machines with the same random numbers pause for the same time, and get into each other's way again.
local WATCHES = "policies cannot call it"
modules.hidden = {
	task = { guard = WATCHES, pure = WATCHES, signal = WATCHES, pending = WATCHES },
	http = { open = "call http.request", lead = "write the address into the URL" }, fs = { append = "call fs.write" },
	inventory = { read = WATCHES, desired = WATCHES, make = "call inventory { ... }" },
	log = { setup = "the options --log-level and --log-format set it for the whole program" },
	math = { randomseed = "Lua seeds its random numbers by itself, on each machine another way" },
	os = {
		exit = "a policy file ends with an error, and a plan is returned", execute = "use command { ... }",
		remove = "use fs.remove", rename = "use fs.rename", tmpname = "use fs.write, which needs no temporary file",
		setlocale = "it would change the locale of the whole program",
	},
}

local function library(name)
	local path = modules.find(name)
	if path and path ~= modules.policy then
		error(("%q is a library of etcd-bootstrap, and the file %s has its name: rename the file"):format(name, path), 3)
	end
	return sealed.of(require(modules.libraries[name] or name), name, modules.hidden[name])
end

-- Counts the calls of our makers while a policy file is run.  Calls that are known to fail are left out when it is run
-- again, so that one message can name everything that is wrong with the file.
modules.calls = { count = 0, left_out = {} }

local function instead_of(stand_in)
	return function()
		local calls = modules.calls
		calls.count = calls.count + 1
		return calls.left_out[calls.count] and stand_in or nil
	end
end

local no_function, no_marker = instead_of(next), instead_of {
	read = next, write = next, list = next, get = next, put = next, remove = next,
}

-- The `require` of the user's files.
function modules.reach(name)
	if type(name) ~= "string" then error("require: the name of a module expected", 2) end
	if modules.libraries[name] or modules.foreign[name] then return library(name) end
	if shipped(name) and not modules.find(name) then
		return sealed.of(require(name), name:match "[^.]*$", nil, name:find "^markers" and no_marker or no_function)
	end
	return modules.require(name)
end

-- From now on Lua's own `require` finds the libraries as well, for specs and at the prompt.
function modules.offer()
	table.insert(package.searchers, function(name)
		return modules.libraries[name] and function() return modules.reach(name) end or nil
	end)
end

-- Lua files of those kinds in one directory.
local function files_in(dir, found)
	for _, kind in ipairs(modules.kinds) do
		for _, file in ipairs(fs.list(dir .. "/" .. kind) or {}) do
			local stem = file:match "^([%w_-]+)%.lua$"
			local name = stem and kind .. "." .. stem
			if name and not found[name] then found[name] = dir .. "/" .. kind .. "/" .. file end
		end
	end
end

-- Every module that may be replaced, and which file wins.
---@return {name: string, file: string}[] sorted by name
function modules.list()
	local found, rows = {}, {}
	for _, dir in ipairs(modules.dirs) do
		files_in(dir, found)
	end
	for _, name in ipairs(modules.shipped) do
		found[name] = found[name] or "(binary)"
	end
	for name, file in pairs(found) do
		rows[#rows + 1] = { name = name, file = file }
	end
	table.sort(rows, function(a, b) return a.name < b.name end)
	return rows
end

return modules
