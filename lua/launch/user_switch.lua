-- Removes a wrapper that changes the user, such as setpriv or gosu, from a command line. Such a wrapper needs root,
-- which this process gives up in order to start etcd from another user's record.
-- SPDX-License-Identifier: MIT
local etcd_version = require "etcd.version"
local fs = require "core.fs"
local root_state = require "etcd.storage.root_state"
local tables = require "util.tables"

local user_switch = {}

local WRAPPERS = tables.set "gosu runuser s6-setuidgid setpriv setuidgid su-exec sudo"
local BEFORE_ACCOUNT = tables.set [[gosu s6-setuidgid setuidgid su-exec
	--user --userspec --group --groups --reuid --regid]]

local function basename(word)
	return word:match "[^/]*$"
end

local function is_wrapper(argv, i)
	if basename(argv[i]) == "chpst" then -- its other options may supply etcd's variables
		return argv[i + 1] == "-u" and not (argv[i + 3] or ""):find "^%-"
	end
	return WRAPPERS[basename(argv[i])] or basename(argv[i]) == "chroot" and tables.contains(argv, "/")
end

-- A user or group may be named like a program.
local function is_program(word, previous)
	local path = not BEFORE_ACCOUNT[basename(previous)] and not previous:find "^%-%a*[ugG]$" and etcd_version.path(word)
	return path and (fs.stat(path, { follow = true }) or {}).type == "file"
end

---Returns the command line without that wrapper and its options, if this process has given up root.
---@param argv string[]
---@return string[]
function user_switch.strip(argv)
	local first
	for i, word in ipairs(root_state.dropped and argv or {}) do
		local assigns = word:find "^[%w_]+=" -- as sudo permits
		if first and (assigns or is_program(word, argv[i - 1])) then
			local head = table.move(argv, 1, first - 1, 1, { [first] = assigns and "env" })
			return table.move(argv, i, #argv, #head + 1, head)
		end
		first = first or is_wrapper(argv, i) and i
	end
	return argv
end

return user_switch
