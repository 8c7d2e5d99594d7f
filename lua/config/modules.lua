-- Loads scripts: providers.*, policies.*, registrars.*, stores.*, templates.* and the user's own modules.
-- The search order is
--
--	--path DIR, ETCD_BOOTSTRAP_PATH, /etc/etcd-bootstrap, the policy's directory, the binary
--
-- Every script runs in the sandbox, built-in or not. It can require libraries and other scripts, but not the engine.
-- SPDX-License-Identifier: MIT
local embed = require "core.embed"
local fs = require "core.fs"
local guarded = require "script.guarded"
local legacy = require "config.legacy"
local libraries = require "config.libraries"
local log = require "core.log"
local proc = require "core.proc"
local later = require "util.lazy"
local file_paths = later "util.paths"
local namesakes = require "config.namesakes"
local nearest = later "util.nearest"
local script_result = later "config.script_result"
local sealed = require "script.sealed"
local shell = require "util.shell"
local shipped = require "config.shipped"
local source = require "script.source"
local stdlib = require "config.stdlib"
local syntax_errors = later "config.syntax_errors"
local tables = require "util.tables"
local task = require "core.task"
local textfile = require "util.textfile"

local modules = {
	libraries = libraries.globals,
	dirs = {}, -- searched in order
	env = nil, -- the policy file's environment; set by config/load.lua
}

local loaded = {} -- by name; by path if a name can mean several files
local own = {} -- by path: the file overrides nothing, see config.namesakes
local paths = {} -- of the modules that came from files, including those that failed to load
local produced = setmetatable({}, { __mode = "k" }) -- every value that this loader has returned
local stale = false -- the search path has changed since they were loaded
local LOADING = {}

-- Returns the loaded scripts that a new search path leaves valid: the built-in ones, unless one of them may hold, or
-- now needs, an override.
local function reusable()
	for name in pairs(paths) do
		if shipped.names[name] then return {} end
	end
	local kept = {}
	for name, value in pairs(loaded) do
		if shipped.names[name] then
			if modules.find(name) then return {} end
			kept[name] = value
		end
	end
	return kept
end

-- Forgets the modules that were loaded, and sets the directories to search.
---@param o {path: string[]?, policy: string?}  --path options; the policy file
function modules.setup(o)
	local dirs = tables.copy(o.path)
	for dir in (os.getenv "ETCD_BOOTSTRAP_PATH" or ""):gmatch "[^:]+" do
		dirs[#dirs + 1] = dir
	end
	dirs[#dirs + 1] = "/etc/etcd-bootstrap"
	if o.policy then dirs[#dirs + 1] = o.policy:match "^(.*)/[^/]*$" or "." end
	modules.dirs, modules.policy, source.texts = dirs, o.policy, {}
	stale = true
end

-- Returns a function that undoes later calls of modules.setup, so that a rejected reload keeps the running scripts.
function modules.checkpoint()
	local saved = table.pack(modules.dirs, modules.policy, modules.env, source.texts, loaded, paths, stale)
	return function()
		modules.dirs, modules.policy, modules.env, source.texts, loaded, paths, stale = table.unpack(saved, 1, saved.n)
	end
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

local noted = {} -- the notes that were logged

---Logs a note, once, for each file that is not used because the search found `used` first.
---@param used string
---@param searched string[]  the paths at which the search looks, in its order
function modules.note_hidden(used, searched)
	local passed = false
	for _, path in ipairs(searched) do
		local stat = passed and fs.stat(path, { follow = true })
		if stat and stat.type == "file" and file_paths.identity(path) ~= file_paths.identity(used) then
			local note = ("using %s, which hides %s"):format(used, path)
			if not noted[note] then log.info(note) end
			noted[note] = true
		end
		passed = passed or path == used
	end
end

-- Returns the user's files for a module, in the order of the directories and then of `aliases`.
local function files_of(aliases)
	local files = {}
	for _, dir in ipairs(aliases[1]:find "^[%w_-][%w_.-]*$" and modules.dirs or {}) do
		for _, alias in ipairs(aliases) do
			local path = ("%s/%s.lua"):format(dir, (alias:gsub("%.", "/")))
			if fs.stat(path) then table.insert(files, path) end
		end
	end
	return files
end

-- The path of the user's file for a module; nil where there is none, and the binary's own module is used.
---@param name string
---@return string?
function modules.find(name)
	return files_of(legacy.names(name))[1]
end

---@return boolean
function modules.exists(name)
	return modules.find(name) ~= nil or shipped.names[name] == true
end

-- Whether the file may be run.  Root refuses one that everybody may write.
local function trusted(path, stat)
	if proc.uid() ~= 0 or stat.type == "link" then return true end
	if stat.mode & 2 ~= 0 then
		return nil, ("refusing to run world-writable %s as root; fix it with chmod o-w %s")
			:format(path, shell.path(path)), "denied"
	elseif stat.mode & 16 ~= 0 then
		log.warn(("%s is group-writable and runs as root; fix it with chmod g-w %s"):format(path, shell.path(path)))
	end
	return true
end

---Returns the text of a Lua file, without a byte order mark or a line that names an interpreter.
---@param path string
---@return string|nil, string?, Code?
function modules.read(path)
	local text, why, code = textfile.read(path)
	local target = code == "denied" and proc.uid() == 0 and fs.realpath(path) -- a script is trusted, and so are its links
	if target then text, why, code = textfile.read(target) end
	if not text then return nil, why, code end
	return (text:gsub("^#[^\n]*", ""))
end

---Returns the text of a file that is about to be run, if it may be, and records it in source.texts.
---@param path string
---@return string|nil, string?, Code?
function modules.source(path)
	local stat, why, code = fs.stat(path, { follow = true })
	if not stat then return nil, why, code end
	if stat.type == "directory" then
		return nil, path .. " is a directory, not a Lua file", "io"
	end
	local fine
	fine, why, code = trusted(path, stat)
	if not fine then return nil, why, code end
	local text
	text, why, code = modules.read(path)
	if not text then return nil, why, code end
	source.texts[path] = text
	return text
end

local script_realm = sealed.realm()

-- The `require` of shipped scripts and their overrides. A library wins over a user's file of the same name here, so
-- that an unrelated json.lua beside the policy cannot break a provider.
local function script_require(name)
	if type(name) ~= "string" then error("require: expected a module name, got " .. type(name), 2) end
	local library = libraries.get(name, script_realm)
	if library then return library end
	return modules.require(name, name)
end

local script_env = stdlib.environment({ require = script_require }, function(_, name)
	local ok, value = pcall(function() return (modules.env or _G)[name] end)
	if ok then return value end
	error(type(value) == "string" and value:gsub("^%S*config/modules%.lua:%d+: ", "") or value, 2)
end, script_realm)

local function run_builtin(name)
	local chunk = embed.load(name)
	debug.setupvalue(chunk, 1, script_env)
	return chunk(name)
end

local function run_file(name, path, required)
	local text, why = modules.source(path)
	if not text then error(why, 0) end
	local env = shipped.names[name] and script_env or modules.env or _G
	local chunk, broken = source.compile(text, path, env, { record_holes = env ~= script_env })
	if not chunk then error(syntax_errors.reword(path, text, tostring(broken)), 0) end
	local value = chunk(name, path)
	own[path], why = namesakes.is_own(name,
		{ path = path, text = text, value = value, callable = script_result.callable(value), required = required })
	if why then log.warn(why) end
	if own[path] then return value == nil or value end
	return script_result.accept(name, path, value, run_builtin)
end

-- Like pcall. An overridden rule has its own CPU limit, so that an endless loop in it does not fail the policy file.
local function run(name, path, required)
	if not path then return pcall(run_builtin, name) end
	if shipped.kind(name) or not shipped.names[name] then return pcall(run_file, name, path, required) end
	return task.pure("the top level of " .. path, guarded.CPU_LIMIT, run_file, name, path, required)
end

local function unknown(name)
	local known = {}
	for _, row in ipairs(modules.list()) do
		known[#known + 1] = row.name
	end
	for library in pairs(libraries.globals) do known[#known + 1] = library end
	for library in pairs(libraries.modules) do known[#known + 1] = library end
	local replacement = legacy.replacement(name)
	local hint = replacement and "; " .. replacement or nearest.hint(name, known)
	return ("no module %q (searched the built-in modules, %s)%s"):format(name, table.concat(modules.dirs, ", "),
		hint ~= "" and hint or "; if the module is yours, pass its directory with --path DIR")
end

-- Returns the value of a file, or without `path` of the built-in script. It is run only once.
local function load_once(name, path, required)
	local key = namesakes.shared(name) and path or name
	if loaded[key] == LOADING then
		error(("module %q requires itself, directly or indirectly; remove the circular require"):format(name), 3)
	elseif loaded[key] ~= nil then
		return loaded[key]
	end
	loaded[key], paths[name] = LOADING, path or paths[name]
	local fine, value = run(name, path, required)
	loaded[key] = fine and value or nil
	if not fine then error(value, 0) end
	if shipped.names[name] and not own[path] then produced[value] = true end
	return value
end

-- Of markers/NAME.lua and stores/NAME.lua in one directory, the second hides the first only as a built-in's override.
local function candidates(name)
	local aliases = legacy.names(name)
	if aliases[2] and (not shipped.names[name] or namesakes.required(name)) then aliases = { aliases[2], aliases[1] } end
	return files_of(aliases)
end

---Returns the files that could serve as a module in place of `path`, and `path` itself, in search order.
---If a script requires stores.NAME, then markers/NAME.lua and stores/NAME.lua are two modules.
---@param name string
---@param path string
---@return string[]
local function alternatives(name, path)
	for _, alias in ipairs(namesakes.required(name) and legacy.names(name) or {}) do
		local files = files_of { alias }
		if tables.contains(files, path) then return files end
	end
	return candidates(name)
end

-- Returns the user's file for a module, or nil, and whether `require` named that very file.
local function locate(name, written)
	if stale then loaded, paths, stale = reusable(), {}, false end
	if not namesakes.shared(name) then return modules.find(name), false end
	local named = written and files_of { written }[1]
	if named then return named, true end
	local files = candidates(name)
	for i, path in ipairs(files) do
		if not namesakes.possible(name, path) then
			if files[i + 1] == path:gsub("/markers/([^/]*)$", "/stores/%1") and not namesakes.required(name) then
				log.warn(("using %s, not %s; remove the file that you do not need"):format(path, files[i + 1]))
			end
			return path, false
		elseif loaded[path] ~= LOADING then -- in the file itself, the name means the script behind it
			load_once(name, path, false)
			if not own[path] then return path, false end
		end
	end
	return not shipped.names[name] and files[1] or nil, false
end

-- Returns a script: the user's file if there is one, otherwise the built-in. Raises if it cannot be loaded.
---@param name string
---@param written string?  the name as a script passed it to `require`
function modules.require(name, written)
	name = legacy.current_name(name)
	if stale then loaded, paths, stale = reusable(), {}, false end
	-- A spec may stub a built-in script through package.loaded.
	for _, alias in ipairs(legacy.names(name)) do
		local stub = shipped.names[name] and package.loaded[alias]
		if stub and not produced[stub] and not modules.find(name) then return stub end
	end
	local key = namesakes.shared(name) and (written and "require " .. written or "script " .. name) or name
	if loaded[key] ~= nil and loaded[key] ~= LOADING then return loaded[key] end
	local path, required = locate(name, written)
	if not path and not shipped.names[name] then error(unknown(name), 2) end
	if path then modules.note_hidden(path, alternatives(name, path)) end
	local value = load_once(name, path, required)
	loaded[key] = value
	return value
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

local function is_policy(path)
	return modules.policy ~= nil and file_paths.identity(path) == file_paths.identity(modules.policy)
end

-- Returns a module as the user's files get it: libraries and built-in scripts are read-only.
---@param name string  a current name, such as "stores.s3"
---@param written string?  the name as it was passed to `require`; nil for a global of the policy
function modules.for_user(name, written)
	local library, path = libraries.get(name), modules.find(name)
	if library and path and not is_policy(path) then
		-- A user's os.lua or core/log.lua is their own module.
		if not libraries.globals[name] and not libraries.modules[name] then return modules.require(name) end
		error(("the file %s has the same name as the built-in library %q; rename the file"):format(path, name), 0)
	elseif library then
		return library
	elseif shipped.names[name] and not (path and locate(name, written)) then
		local intercept = name:find "^stores" and no_marker or no_function
		return sealed.of(modules.require(name, written), name:match "[^.]*$", { intercept = intercept })
	end
	return modules.require(name, written)
end

-- The `require` of the user's files.
function modules.reach(name)
	if type(name) ~= "string" then error("require: expected a module name, got " .. type(name), 2) end
	return modules.for_user(legacy.current_name(name), name)
end

-- From now on Lua's own `require` finds the libraries as well, for specs and at the prompt.
function modules.offer()
	table.insert(package.searchers, function(name)
		return modules.libraries[name] and function() return modules.reach(name) end or nil
	end)
end

local MAX_DEPTH = 4 -- also ends a symlink loop
local unreadable = {} -- the directories that were warned of

-- Adds the scripts below a directory to `found`, by name.
local function scan(dir, prefix, found, depth)
	local files, why, code = fs.list(dir)
	if code == "denied" and not unreadable[dir] then
		unreadable[dir] = true
		log.warn(why .. "; any edited scripts in that directory are not used")
	end
	for _, file in ipairs(files or {}) do
		local stem, path = file:match "^([%w_-]+)%.lua$", dir .. "/" .. file
		if stem then
			found[prefix .. stem] = found[prefix .. stem] or path
		elseif file:find "^[%w_-]+$" and depth < MAX_DEPTH then
			scan(path, prefix .. file .. ".", found, depth + 1)
		end
	end
end

local function user_scripts()
	local found = {}
	for _, dir in ipairs(modules.dirs) do
		for _, kind in ipairs(shipped.kinds) do scan(dir .. "/" .. kind, kind .. ".", found, 1) end
		local former = {}
		scan(dir .. "/markers", "markers.", former, 1)
		for name, path in pairs(former) do
			local key = found[legacy.current_name(name)] and name or legacy.current_name(name)
			found[key] = found[key] or path
		end
	end
	return found
end

-- Every module that may be replaced, and which file wins.
---@return {name: string, file: string}[] sorted by name
function modules.list()
	local found, rows = user_scripts(), {}
	for name in pairs(shipped.names) do
		found[name] = found[name] or "(binary)"
	end
	for i, name in ipairs(tables.sorted(found)) do rows[i] = { name = name, file = found[name] } end
	return rows
end

-- Returns the overrides of nested scripts, such as decision rules, which are loaded only when first needed.
---@return string[] names
function modules.nested_overrides()
	return tables.filter(tables.sorted(user_scripts()), function(name)
		return shipped.names[name] and not shipped.kind(name)
	end)
end

return modules
