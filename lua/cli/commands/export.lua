-- The `export` command: writes a built-in script to the place where it overrides the built-in one.
-- SPDX-License-Identifier: MIT
local check = require "script.check"
local embed = require "core.embed"
local exit = require "reconcile.exit"
local fs = require "core.fs"
local legacy = require "config.legacy"
local namesakes = require "config.namesakes"
local nearest = require "util.nearest"
local shipped = require "config.shipped"
local tables = require "util.tables"

-- Returns the script that a misspelled name, a short name ("hetzner") or a file name most likely means.
local function suggestion(name)
	local full_names = {}
	for _, full in ipairs(tables.sorted(shipped.names)) do
		local short = full:match "[^.]+$"
		full_names[full], full_names[short] = full, full_names[short] or full
	end
	local dotted = legacy.current_name((name:gsub("%.lua$", ""):gsub("/", ".")))
	return full_names[nearest.name(dotted, tables.sorted(full_names))]
end

local function path_of(name, directory)
	return ("%s/%s.lua"):format((directory or "."):gsub("/+$", ""), (name:gsub("%.", "/")))
end

---@param options {script: string, directory: string?}
---@return integer status
return function(_, options)
	local name = legacy.current_name(options.script)
	if not shipped.names[name] then
		local meant = suggestion(name)
		return exit.usage(("export: no built-in script %s; %s"):format(check.shown(options.script),
			meant and ("did you mean %s?"):format(meant) or "`etcd-bootstrap modules` lists them"))
	end
	if options.directory == "" then
		return exit.usage "export: the DIR argument is an empty string; omit it to write below the current directory"
	end
	for _, alias in ipairs(legacy.names(name)) do -- of two copies, one would hide the other
		local copy = path_of(alias, options.directory)
		local unrelated = alias ~= options.script and namesakes.possible(name, copy)
			and not namesakes.defines_store(fs.read(copy) or "")
		if fs.stat(copy) and not unrelated then
			return exit.usage(("export: %s already exists; move it away or choose another directory"):format(copy))
		end
	end
	local path = path_of(options.script, options.directory)
	local ok, message = fs.mkdir(path:match "^(.*)/")
	if ok then ok, message = fs.create(path, embed.source(name)) end
	if not ok then return exit.failed(("export: cannot copy the built-in script %s: %s"):format(name, message)) end
	io.stdout:write(path, "\n")
	return exit.OK
end
