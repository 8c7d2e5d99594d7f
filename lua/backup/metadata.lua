-- Reads NAME.json, which describes the backup NAME.db. It is written last, so a backup without it is incomplete.
-- SPDX-License-Identifier: MIT
local check = require "util.check"
local format = require "util.format"
local json = require "core.json"
local stream = require "backup.stream"
local textfile = require "util.textfile"

local metadata = {}

local LIMIT = 1 << 20 -- bytes

---@class BackupMetadata: Backup
---@field compress "zstd"?
---@field encrypted boolean?
---@field life string?  see backup/lives.lua
---@field public protected string[]?  the last backup of each earlier life
---@field restored_from string?  see backup/lineage.lua

local function optional(value, validate)
	return value == nil or not validate(value)
end

local function describes(document, backup)
	return type(document) == "table" and document.cluster_id == backup.cluster_id and document.revision == backup.revision
		and math.type(document.size) == "integer" and type(document.sha256) == "string"
		and optional(document.version, check.version) and optional(document.compress, check.text)
		and optional(document.encrypted, check.boolean) and optional(document.life, check.text)
		and optional(document.protected, check.texts) and optional(document.restored_from, check.text)
end

---(waits) Returns the metadata; false and a message if it is damaged; nil, message, code if it cannot be read or has a
---newer format ("usage").
---@param store BackupStore
---@param backup Stored
---@return BackupMetadata|false|nil, string?, Code?
function metadata.read(store, backup)
	local file, text = backup.name .. ".json", ""
	local ok, message, code = stream.drain(store.get(file), function(bytes)
		text = text .. bytes
		return #text <= LIMIT
	end)
	if #text > LIMIT then
		return nil, ("cannot read the backup metadata file %s in %s: the file is larger than the limit of 1 MiB")
			:format(file, store.what), "usage"
	end
	if not ok then return nil, message, code end
	local document = json.decode(textfile.normalize(text, file) or "")
	ok, message = format.check(document, file)
	if not ok then return nil, message, "usage" end
	if describes(document, backup) then return document end
	return false, ("the metadata file %s in %s is damaged or describes another backup; choose a "
		.. "different backup"):format(file, store.what), "parse"
end

return metadata
