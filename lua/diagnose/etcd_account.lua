-- Finds the user as whom the shell commands of restore_commands.lua work in the data directory.
--
-- Invariant: root works in another user's directories only if its own etcd has written the data there.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local paths = require "util.paths"
local privilege = require "core.privilege"

local etcd_account = {}

local NOBODY = 65534 -- see User

---@class AccountTree  a directory that another user can change, in one that only root can
---@field path string
---@field owned boolean  it belongs to the account

---@class EtcdAccount
---@field name string?  from /etc/passwd. Unlike the IDs, it is the same on every node
---@field uid integer
---@field gid integer
---@field data_dir string  absolute
---@field wal_dir string?  absolute
---@field data AccountTree  holds the data directory, or is it
---@field wal AccountTree?  the same for the parent of `wal_dir`, unless only root can change that

-- The pin fails if a user's link leads into a directory that this user does not control.
---@return {uid: integer, gid: integer}?
local function owner_of(directory)
	local pin <close>, pinned = privilege.pin(directory)
	local stat = pin and fs.stat(pinned --[[@as string]], { follow = true })
	return stat and stat.type == "directory" and { uid = stat.uid, gid = stat.gid } or nil
end

---@return AccountTree?
local function tree_of(directory, uid)
	local path, top = directory:gsub("/+$", ""), nil
	while path ~= "" and privilege.writer(path) do top, path = path, path:match "^(.-)/+[^/]*$" end
	return top and { path = top, owned = (fs.stat(top) or {}).uid == uid }
end

local function name_of(uid)
	return ("\n" .. (fs.read "/etc/passwd" or "")):match("\n([%a_][%w_.-]*):[^:\n]*:" .. uid .. ":")
end

-- Only a database shows that etcd runs as root, because a user can rename any directory, such as lost+found.
local function find_user(data_dir, writer)
	local snap = data_dir .. "/member/snap"
	local user = fs.stat(snap .. "/db") and owner_of(snap)
	if user then return user.uid ~= 0 and user or nil end
	user = owner_of(data_dir)
	if user and user.uid ~= 0 then return user end
	local is_anybody = writer.uid == NOBODY and (writer.gid == NOBODY or writer.gid == 0)
	return not is_anybody and writer or nil
end

---Returns nil unless this process is root, another user can change the data directory, and etcd does not run as root.
---@param data_dir string|false|nil
---@param wal_dir string?
---@return EtcdAccount?
function etcd_account.find(data_dir, wal_dir)
	local data = data_dir and paths.absolute(data_dir)
	local writer = data and privilege.writer(data)
	local user = writer and find_user(data, writer)
	local tree = user and tree_of(data, user.uid)
	if not (data and user and tree) then return nil end
	local wal = wal_dir and paths.absolute(wal_dir)
	return {
		name = user.uid ~= NOBODY and name_of(user.uid) or nil, uid = user.uid, gid = user.gid ~= 0 and user.gid or NOBODY,
		data_dir = data, wal_dir = wal, data = tree, wal = wal and tree_of(wal:match "^.*/", user.uid),
	}
end

return etcd_account
