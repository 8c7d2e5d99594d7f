-- Removes a wrapper that changes the user, such as setpriv or gosu, from a command line. Such a wrapper needs root,
-- which this process gives up in order to start etcd from another user's record.
-- SPDX-License-Identifier: MIT
local etcd_version = require "etcd.version"
local root_state = require "etcd.storage.root_state"
local tables = require "util.tables"

local user_switch = {}

local WRAPPERS = tables.set "chpst gosu runuser s6-setuidgid setpriv setuidgid su-exec sudo"
-- A user or group follows these words, and may be named like a program.
local BEFORE_ACCOUNT = tables.set [[gosu s6-setuidgid setuidgid su-exec
	-u -U -g -G --user --group --groups --reuid --regid]]

local function basename(word)
	return word:match "[^/]*$"
end

---Returns the command line without that wrapper and its options, if this process has given up root.
---@param argv string[]
---@return string[]
function user_switch.strip(argv)
	local first
	for i, word in ipairs(root_state.dropped and argv or {}) do
		if first and not BEFORE_ACCOUNT[basename(argv[i - 1])] and etcd_version.path(word) then
			return table.move(argv, i, #argv, first, table.move(argv, 1, first - 1, 1, {}))
		end
		first = first or WRAPPERS[basename(word)] and i
	end
	return argv
end

return user_switch
