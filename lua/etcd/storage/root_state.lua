-- Root's own state, for a node whose state directory another user can change.
--
-- Invariant: root runs no stored command, and writes no stored output, that another user may have written. It keeps its
-- own copy of those where only root can write. To act on any other, it becomes the user who wrote it.
-- SPDX-License-Identifier: MIT
local crypto = require "core.crypto"
local format = require "util.format"
local fs = require "core.fs"
local json = require "core.json"
local log = require "core.log"
local paths = require "util.paths"
local privilege = require "core.privilege"
local proc = require "core.proc"
local shell = require "util.shell"
local state_file = require "util.state_file"
local tables = require "util.tables"

local root_state = {}

root_state.dropped = false -- whether `become` has given up root

local NAME, RECORD = "/etcd-bootstrap.root", "/launches.json"
local OTHERS = tonumber("022", 8) -- may write
local NOBODY = 65534 -- see User

local written = {} -- the state directories in which this process has written a record

---Returns whether this process is root, and another user can change a directory or one of its parents.
---@param directory string
---@return boolean
function root_state.needed(directory)
	return privilege.writer(directory) ~= nil
end

---Returns the directory for the files that this process must be able to trust. That is the state directory if it can
---be trusted, and otherwise one below its nearest parent that can.
---@param state_dir string
---@return string
function root_state.directory(state_dir)
	if not root_state.needed(state_dir) then return state_dir end
	local parent = (paths.absolute(state_dir) or state_dir):gsub("/+", "/"):gsub("/$", "")
	local name = ("%s/%s"):format(NAME, crypto.hex(crypto.sha256(parent)):sub(1, 16))
	while parent ~= "" do
		parent = parent:match "^(.*)/" or ""
		if not privilege.writer(parent .. name) then return parent .. name end
	end
	return state_dir
end

---Creates that directory, and returns it. After a failure, returns the state directory.
---@param state_dir string
---@param directory string?  if the caller has just determined it
---@return string
function root_state.create(state_dir, directory)
	directory = directory or root_state.directory(state_dir)
	if directory == state_dir then return state_dir end
	local ok = fs.mkdir(directory, { mode = "0711" }) -- a wrapper may run etcd.previous as etcd's user
	return ok and directory or state_dir
end

-- Root's directory may not outlast a container, while the state directory's volume does. No mode protects a file there,
-- since Kubernetes' fsGroup changes it. But only root can make a link that root owns. So the record is named after
-- its digest, and counts if such a link has that name as its target. The record belongs to the volume's user, who may
-- archive the volume.
local function volume_prefix(directory)
	return ("root-%s."):format(directory:match "[^/]*$")
end

local function volume_name(directory, text)
	return volume_prefix(directory) .. crypto.hex(crypto.sha256(text)) .. ".json"
end

-- Returns the paths of the records and links on the volume.
local function list_volume(state_dir, directory)
	local prefix, list = volume_prefix(directory), {}
	for _, name in ipairs(fs.list(state_dir) or {}) do
		if name:sub(1, #prefix) == prefix then table.insert(list, state_dir .. "/" .. name) end
	end
	return list
end

local function read_on_volume(state_dir, directory, link)
	local name = privilege.readlink(link)
	local text = name and fs.read(state_dir .. "/" .. name)
	local record = text and name == volume_name(directory, text) and json.decode(text)
	return record and format.check(record, link) and record or nil
end

local function write_on_volume(state_dir, directory, record)
	local text = json.encode(record)
	local name = volume_name(directory, text)
	local path, link = state_dir .. "/" .. name, ("%s/%s.link"):format(state_dir, name)
	fs.remove(link) -- after `chown -R`, it is no longer root's
	local ok, message = fs.write(path, text, { mode = "0600", inherit = true })
	written[state_dir] = true
	if ok then ok, message = privilege.symlink(name, link) end
	if ok then ok, message = fs.sync(state_dir) end
	return ok and { [path] = true, [link] = true }, message
end

-- Returns whether a record on the volume should be written again, because only root can read it, as 0.8.0 left it.
-- Root may lack CAP_CHOWN, so one attempt is enough.
local function is_misowned(state_dir, on_volume)
	return not written[state_dir] and tables.any(on_volume, function(path)
		return path:find "%.json$" and (fs.stat(path) or {}).uid == 0 and (fs.stat(state_dir .. "/.") or {}).uid ~= 0
	end)
end

---Returns the newest of root's records that no other user can have written, its serial number, and whether it should
---be written again.
---@param state_dir string
---@param directory string?  as for `create`
---@return table?, integer, boolean
function root_state.read(state_dir, directory)
	directory = directory or root_state.directory(state_dir)
	local origin, newest, highest = {}, nil, 0
	local own = state_file.read(directory .. RECORD, origin)
	local records, on_volume = { not origin.author and own or nil }, list_volume(state_dir, directory)
	for _, path in ipairs(on_volume) do records[#records + 1] = read_on_volume(state_dir, directory, path) end
	for _, record in ipairs(records) do
		local serial = math.tointeger(record.serial) or 0
		if serial > highest then newest, highest, record.serial = record, serial, nil end
	end
	return newest, highest, is_misowned(state_dir, on_volume)
end

---@param state_dir string
---@param record table
---@return true?, string?
function root_state.write(state_dir, record)
	local directory = root_state.directory(state_dir)
	record = tables.copy(record)
	record.serial = select(2, root_state.read(state_dir, directory)) + 1
	local lasts = root_state.create(state_dir, directory) ~= state_dir and state_file.write(directory .. RECORD, record)
		and (fs.stat(directory) or {}).device == (fs.stat(state_dir, { follow = true }) or {}).device
	local current, message = {}, nil ---@type table?, string?
	if not lasts then current, message = write_on_volume(state_dir, directory, record) end
	if not current then return nil, message end
	for _, path in ipairs(list_volume(state_dir, directory)) do
		if not current[path] then fs.remove(path) end
	end
	return true
end

---Returns whether a stored value has only strings that no template needs to quote.
---@param value any
---@return boolean
function root_state.is_plain(value)
	if type(value) ~= "table" then return type(value) ~= "string" or not shell.special_character(value) end
	return not tables.any(value, function(entry) return not root_state.is_plain(entry) end)
end

---Returns a clause which says that a user can change the record of the last start.
---@param author User
---@return string
function root_state.describe(author)
	local group = author.gid == NOBODY and "other users" or "group " .. author.gid
	return ("%s can change the record of etcd's last start"):format(author.uid == NOBODY and group or "uid " .. author.uid)
end

---Gives up root for the rest of this process, in order to act on a user's record.
---@param author User?  nil for a record that can be trusted
---@param wal string?  the WAL directory, if etcd is to be started
---@return true?, string?
function root_state.become(author, wal)
	if not author or proc.uid() ~= 0 then return true end
	local reason = root_state.describe(author)
	local stat = wal and fs.stat(wal, { follow = true })
	if stat and stat.uid == 0 and stat.mode & OTHERS == 0 then
		return nil, ("%s, but only root can use %s"):format(reason, wal)
	end
	local ok, message = privilege.drop(author)
	if not ok then return nil, ("%s, and this process %s"):format(reason, message) end
	root_state.dropped = true
	log.warn(reason .. ", so this process continues with those rights instead of root's, until it is restarted")
	return true
end

return root_state
