-- Root's own state, for a node whose state directory another user can change.
--
-- Invariant: root runs no stored command, and writes no stored output, that another user may have written. It keeps its
-- own copy of those where only root can write. To act on any other, it becomes the user who wrote it.
-- SPDX-License-Identifier: MIT
local crypto = require "core.crypto"
local fs = require "core.fs"
local log = require "core.log"
local paths = require "util.paths"
local privilege = require "core.privilege"
local proc = require "core.proc"

local root_state = {}

local NAME = "/etcd-bootstrap.root"

---Returns whether this process is root, and another user can change a state directory or one of its parents.
---@param state_dir string
---@return boolean
function root_state.needed(state_dir)
	return privilege.writer(state_dir) ~= nil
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

---Creates that directory, and returns it. After a failure, returns the state directory and a message.
---@param state_dir string
---@return string, string?
function root_state.create(state_dir)
	local directory = root_state.directory(state_dir)
	if directory == state_dir then return state_dir end
	local ok, message = fs.mkdir(directory, { mode = "0711" }) -- a wrapper may run etcd.previous as etcd's user
	return ok and directory or state_dir, message
end

---Gives up root for the rest of this process, in order to act on a user's record.
---@param author User?  nil for a record that can be trusted
---@return true?, string?
function root_state.become(author)
	if not author or proc.uid() ~= 0 then return true end
	local reason = ("the record of etcd's last start can be changed by uid %d"):format(author.uid)
	local ok, message = privilege.drop(author)
	if not ok then return nil, ("%s, and root %s"):format(reason, message) end
	log.warn(reason .. ", so this process continues as that user. To run it as root, correct the fault and start it again")
	return true
end

return root_state
