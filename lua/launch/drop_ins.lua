-- Reads what the installed drop-ins add to a systemd service that an output generates.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"

local drop_ins = {}

local UNIT_DIRECTORIES = { "/etc/systemd/system/", "/run/systemd/system/", "/usr/local/lib/systemd/system/",
	"/usr/lib/systemd/system/", "/lib/systemd/system/" }

---Returns the set of the keys, such as ExecStartPre, that a unit's drop-ins assign. Unreadable files are skipped.
---@param path string  of the unit file
---@return table<string, true>
function drop_ins.keys(path)
	local keys, parent, unit = {}, path:match "^(.-)([^/]*)$"
	for _, base in ipairs { parent, table.unpack(UNIT_DIRECTORIES) } do
		local directory = base .. unit .. ".d/"
		for _, name in ipairs(fs.list(directory) or {}) do
			local text = name:find "^[^.].*%.conf$" and fs.read(directory .. name) or ""
			for key in text:gmatch "[\r\n][ \t]*(%w+)[ \t]*=" do keys[key] = true end
		end
	end
	return keys
end

return drop_ins
