-- Reads a snapshot back, from the store or a local file: decrypts, decompresses and verifies it as a stream.
-- SPDX-License-Identifier: MIT
local file_stream = require "util.file_stream"
local filter = require "backup.filter"
local fs = require "core.fs"
local metadata = require "history.metadata"
local progress = require "backup.progress"
local stream = require "util.stream"

local source = {}

local BOLT_MAGIC = "\xed\xda\x0c\xed" -- at offset 16 of a database
local ZSTD_MAGIC = "\x28\xb5\x2f\xfd"
local PAGE = 512 -- the size of a database is a multiple of it

---@class SnapshotSource
---@field name string  the backup's name, or the file's path
---@field size integer  stored bytes
---@field open fun(): Parts
---@field metadata BackupMetadata?  nil for a file
---@field encrypted boolean?
---@field decrypt string[]?  the policy's `backup.decrypt`

---(waits) Describes a backup in the store.
---@param settings BackupSettings
---@param backup Stored
---@return SnapshotSource?, string?, Code?
function source.stored(settings, backup)
	local meta, message, code = metadata.read(settings.to, backup)
	if not meta then return nil, message, code end
	return {
		name = backup.name, size = meta.size, metadata = meta, encrypted = meta.encrypted, decrypt = settings.decrypt,
		open = function() return settings.to.get(backup.name .. ".db") end,
	}
end

local function is_compressed(head)
	return head:sub(1, #ZSTD_MAGIC) == ZSTD_MAGIC
end

---(waits) Describes a file written by `etcdctl snapshot save`, or copied from a store.
---@param path string
---@param settings BackupSettings?
---@return SnapshotSource?, string?, Code?
function source.file(path, settings)
	local stat, message, code = fs.stat(path, { follow = true })
	if not stat then return nil, message, code end
	if stat.type ~= "file" then return nil, ("the snapshot %s is not a regular file"):format(path), "io" end
	local head
	head, message, code = file_stream.reader(path)()
	if not head then return nil, message or ("the snapshot %s is empty"):format(path), code or "parse" end
	local plain, decrypt = head:sub(17, 20) == BOLT_MAGIC or is_compressed(head), settings and settings.decrypt
	if not plain and not decrypt then
		return nil, ("%s is not an etcd snapshot; if it is encrypted, set the policy key "
			.. "backup.decrypt"):format(path), "parse"
	end
	return {
		name = path, size = stat.size, encrypted = not plain, decrypt = decrypt,
		open = function() return file_stream.reader(path) end,
	}
end

local function unpack_to(path, plain)
	local head, message, code = plain:peek(#ZSTD_MAGIC)
	if not head then return nil, message, code end
	if head == "" then return nil, "the snapshot file is empty", "parse" end
	if is_compressed(head) then plain:add "decompress" end
	plain:add "checksum"
	if path then return file_stream.write(path, plain:reader(), { cache = true }) end
	return plain:drain()
end

local function decode(from, stored, path)
	if not from.encrypted then return unpack_to(path, stored) end
	if from.decrypt then
		local plain <close>, message, code = filter.open("backup.decrypt", from.decrypt, stored, "decrypt")
		if not plain then return nil, message, code end
		return unpack_to(path, plain)
	end
	if path then
		return nil, "the backup is encrypted; set the policy key backup.decrypt to the command that decrypts it", "decrypt"
	end
	return stored:drain()
end

-- Returns the stage that hashes the stored file. For a plain snapshot, the checksum does so in the same pass.
local function add_hash(from, stored)
	local head = not from.encrypted and stored:peek(#ZSTD_MAGIC)
	if head and head ~= "" and not is_compressed(head) then return "checksum" end
	stored:add "sha256"
	return "sha256"
end

local function mismatch(meta, totals)
	if not meta or not totals then return nil end
	if totals.size ~= meta.size then
		return ("the snapshot file has %d bytes, but its .json metadata file records %d"):format(totals.size, meta.size)
	end
	return totals.sha256 ~= meta.sha256 and "the snapshot file's SHA-256 does not match its .json metadata file" or nil
end

---(waits) Verifies a snapshot, and returns the SHA-256 of the stored file. Without `path`, an encrypted backup is
---verified only as far as the policy can decrypt it.
---@param from SnapshotSource
---@param path string?  a new file for the plain snapshot; its contents are valid only on success
---@return string? sha256, string? message, Code? code  "parse" if the backup is damaged
function source.read(from, path)
	local stored <close> = stream.from(from.open())
	local _ <close> = progress.track(path and "restoring" or "verifying", from.size, stored)
	local hash = add_hash(from, stored)
	local ok, message, code = decode(from, stored, path)
	local totals = stored:totals(hash)
	local damage = mismatch(from.metadata, totals) or code == "parse" and not stored.source_failed and message
	if damage then return nil, ("%s is damaged: %s"):format(from.name, damage), "parse" end
	if ok then return assert(totals).sha256 end
	return nil, ("backup %s: %s"):format(from.name, message), code ~= "parse" and code or "io"
end

---(waits) Turns a copy of a database into a snapshot, by appending its SHA-256 as etcd does.
---@param path string  never a database that etcd uses
---@return true?, string?, Code?
function source.seal(path)
	local database <close> = stream.from(file_stream.reader(path)):add "sha256"
	local ok, message, code = database:drain()
	if not ok then return nil, message, code end
	local totals = assert(database:totals "sha256")
	if totals.size == 0 or totals.size % PAGE ~= 0 then
		return nil, ("%s is not a plain etcd database: its %d bytes are not whole pages"):format(path, totals.size), "parse"
	end
	return fs.append(path, (totals.sha256:gsub("..", function(hex) return string.char(tonumber(hex, 16)) end)))
end

return source
