-- Finds and renders an output template: a function, a script in templates/, or a text file.
-- Together with sdk.template, this is the global `template`.
-- SPDX-License-Identifier: MIT
local check = require "script.check"
local fs = require "core.fs"
local modules = require "config.modules"
local later = require "util.lazy"
local nearest = later "util.nearest"
local shipped = require "config.shipped"
local source = require "script.source"
local text_template = later "script.template.text"
local textfile = require "util.textfile"
local guarded = require "script.guarded"

local template = {}
for name, value in pairs(require "sdk.template") do template[name] = value end

-- The earlier name of template.quote.sh. It always quotes.
function template.shell(value)
	return "'" .. value:gsub("'", "'\\''") .. "'"
end

local function usage(fmt, ...)
	return nil, fmt:format(...), "usage"
end

local function from_file(path)
	local text, why, code = textfile.read(path)
	if not text then return nil, why, code end
	source.templates[path] = true
	return text_template.compile(text, path)
end

local function unknown(name)
	if template.is_file(name) then
		return usage("no template %q; searched these directories, and templates/ in each: %s", name,
			table.concat(modules.dirs, ", "))
	end
	local known = {}
	for _, row in ipairs(modules.list()) do
		known[#known + 1] = row.name:match "^templates%.([^.]+)$"
	end
	return usage("no template %q%s", name, nearest.hint(name, known))
end

-- Whether the name is that of a text file, and cannot be a module's.
---@param name string
---@return boolean
function template.is_file(name)
	return name:find "[^%w_-]" ~= nil
end

---Returns the paths at which a text template is searched, in order.
---@param name string
---@return string[]
local function text_paths(name)
	local paths = {}
	for _, prefix in ipairs { "/templates/", "/" } do
		for _, dir in ipairs(modules.dirs) do table.insert(paths, dir .. prefix .. name) end
	end
	return paths
end

-- The template of this name: a module, or a text file where modules are looked for.
---@param name string
---@return function|nil, string?, Code?
function template.find(name)
	if name:find "^/" then return from_file(name) end
	local module = "templates." .. name
	local script = not template.is_file(name) and modules.find(module)
	if script or not template.is_file(name) and shipped.names[module] then
		if script then modules.note_hidden(script, { script, table.unpack(text_paths(name)) }) end
		local fine, made = pcall(modules.require, module)
		if not fine then return usage("%s", guarded.raised(made)) end
		if type(made) == "function" then return made end
		return usage("the template module %s must return a function, got %s", module, check.shown(made))
	end
	local outside = ("/" .. name .. "/"):find("/../", 1, true) -- of the directories that are searched
	local searched = outside and {} or text_paths(name)
	for _, path in ipairs(searched) do
		if fs.stat(path) then
			modules.note_hidden(path, searched)
			return from_file(path)
		end
	end
	return unknown(name)
end

-- Why a text template can never be filled: it cannot be read, or uses a name that is not among these values.  nil where
-- it can be filled, and for a template that is not a text.
---@param which string|function
---@param values table<string, string>|fun(): table<string, string>
---@return string?
function template.unfillable(which, values)
	local made, why = which, nil
	if type(which) == "string" then made, why = template.find(which) end
	if not made then return why end
	return text_template.unset_variable(made, values)
end

local function a_text(value)
	if type(value) == "string" then return value end
	return nil, ("expected a string, got %s; a template must return the text to write"):format(check.shown(value))
end

-- (waits)
---@param which string|function
---@param config Config
---@return string|nil text, string?, Code?
function template.render(which, config)
	local what = type(which) == "string" and "template " .. which or ("template (%s)"):format(guarded.where(which))
	if type(which) == "string" then
		local found, missing, code = template.find(which)
		if not found then return nil, missing, code end
		which = found
	end
	return guarded.read(what, which, a_text, guarded.pure(what, which, config))
end

return template
