-- `backup --export`: writes a backup, or a point in the WAL archive, as an ordinary snapshot file.
--
-- Invariant: the file appears complete or not at all, and replaces nothing.
-- SPDX-License-Identifier: MIT
local crypto = require "core.crypto"
local fs = require "core.fs"
local installer = require "etcd.storage.installer"
local replay = require "restore.replay"
local restore = require "restore.restore"
local source = require "restore.source"

local export = {}

---@return StagedSnapshot?, string?
local function build(run, backup, point, options)
	if not point then
		local from, message = source.stored(run.policy.backup, backup)
		if not from then return nil, message end
		return restore.download(from, options.dir)
	end
	local staged, message = replay.stage(run, point, options)
	if not staged then return nil, message end
	local ok
	ok, message = source.seal(staged.file)
	return ok and staged, message
end

---(waits) Returns the revision of the file.
---@param run Run
---@param backup Stored
---@param point RestorePoint|false  false for the backup as it is
---@param options {path: string, allow_mismatch: boolean?, etcd: string?}
---@return integer?, string?
function export.write(run, backup, point, options)
	local path = options.path
	local taken = ("%s already exists; choose another name"):format(path)
	if fs.stat(path) then return nil, taken end
	local parent = path:match "^(.*/)" or "./"
	if not fs.stat(parent, { follow = true }) then return nil, ("the directory %s does not exist"):format(parent) end
	local dir = ("%s.tmp-%s"):format(path, crypto.hex(crypto.random(4))) -- not hidden, since a SIGKILL leaves data in it
	local _ <close> = setmetatable({}, { __close = function() installer.remove_tree(dir) end })
	local staged, message = build(run, backup, point,
		{ dir = dir, allow_mismatch = options.allow_mismatch, etcd = options.etcd })
	if not staged then return nil, message end
	local ok
	ok, message = fs.sync(staged.file)
	if fs.stat(path) then return nil, taken end -- a replay can take long
	if ok then ok, message = fs.rename(staged.file, path) end
	return ok and (staged.point or backup).revision, message
end

return export
