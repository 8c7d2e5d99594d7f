-- Reads what the installed drop-ins add to a systemd service that an output generates.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local tables = require "util.tables"

local drop_ins = {}

local UNIT_DIRECTORIES = { "/etc/systemd/system/", "/run/systemd/system/", "/usr/local/lib/systemd/system/",
	"/usr/lib/systemd/system/", "/lib/systemd/system/" }

-- Returns the paths of the drop-ins by file name. The first directory that has a name hides the others.
local function find(path)
	local found, parent, unit = {}, path:match "^(.-)([^/]*)$"
	for i = 1, #UNIT_DIRECTORIES + 1 do
		local directory = (UNIT_DIRECTORIES[i] or parent) .. unit .. ".d/"
		for _, name in ipairs(fs.list(directory) or {}) do
			if name:find "^[^.].*%.conf$" then found[name] = found[name] or directory .. name end
		end
	end
	return found
end

---Returns the texts of a unit's drop-ins in order, without comments and line continuations.
---@param path string  of the unit file
---@return string[]
function drop_ins.texts(path)
	local texts, files = {}, find(path)
	for i, name in ipairs(tables.sorted(files)) do
		local text = "\n" .. (fs.read(files[name]) or "")
		texts[i] = text:gsub("\r\n?", "\n"):gsub("\n[ \t]*[#;][^\n]*", ""):gsub("\\\n", " ")
	end
	return texts
end

---Returns whether a unit's drop-ins clear a list, such as Environment.
---@param path string  of the unit file
---@param key string
---@return boolean
function drop_ins.clear(path, key)
	return (table.concat(drop_ins.texts(path), "\n") .. "\n"):find("\n[ \t]*" .. key .. "[ \t]*=[ \t]*\n") ~= nil
end

---Returns the commands that a unit's drop-ins assign, by key, such as ExecStartPre. Unreadable files are skipped.
---@param path string  of the unit file
---@return table<string, string[]>
function drop_ins.commands(path)
	local commands = {}
	for _, text in ipairs(drop_ins.texts(path)) do
		for key, value in text:gmatch "[\r\n][ \t]*(Exec%a+)[ \t]*=[ \t]*([^\r\n]*)" do
			commands[key] = value ~= "" and commands[key] or {} -- an empty value clears the list
			if value ~= "" then table.insert(commands[key], value) end
		end
	end
	return commands
end

return drop_ins
