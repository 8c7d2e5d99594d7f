-- Validates the documents that describe backups and timelines, and reads them from a store. NAME.json describes the
-- backup NAME.db. It is written last, so a backup without it is incomplete. See docs/internals/stored-formats.md.
-- SPDX-License-Identifier: MIT
local check = require "script.check"
local format = require "util.format"
local json = require "core.json"
local textfile = require "util.textfile"

local metadata = {}

local LIMIT = 1 << 20 -- bytes

---@class BackupMetadata: Backup
---@field compress "zstd"?
---@field encrypted boolean?
---@field life string?  tells apart clusters that were bootstrapped with the same ID; see backup/life.lua
---@field sequence integer?  one more than that of the cluster's previous backup
---@field public protected string[]?  the last backup of each earlier timeline with this cluster ID
---@field timeline TimelineRecord?  if the cluster was restored or recovered
---@field archive ArchivePosition?  if the cluster has a WAL archive
---@field extra boolean?  it was taken early for the WAL archive, and does not count for `backup.keep`
---@field disputed boolean?  the members held different data, and no majority showed which was right
---@field restored_from string?  the same for earlier releases: a backup name or a cluster ID
---@field forks table<string, {revision: integer, taken: integer?, since: integer}>?  see forks.idle_sides

local count = check.whole(0, 1 << 61)

local function id(value)
	return (type(value) ~= "string" or #value > 16 or not value:find "^[0-9a-f]+$") and "a hexadecimal ID" or nil
end

-- Returns a validator of a table that maps cluster IDs to objects with these fields.
local function by_cluster(fields)
	return function(value)
		if type(value) ~= "table" then return "an object" end
		local valid = {}
		for key, entry in pairs(value) do
			valid[key] = not id(key) and check.stored(entry, fields)
			if not valid[key] then return "an object with valid entries" end
		end
		return nil, valid
	end
end

metadata.id, metadata.by_cluster = id, by_cluster

local function target(value)
	local known = type(value) == "table" and check.stored(value, { revision = count, index = count, time = count })
	return not known and "an object with a revision and an index" or nil, known
end

local RECORD = {
	cluster_id = { id, needed = true }, kind = { check.one_of("bootstrap", "restore", "recovery"), needed = true },
	first_revision = { count, needed = true }, parent = id, source = check.text, began = count, member = id,
	steps = check.whole(1, 1 << 30), peer_urls = check.texts, previous_urls = check.texts, drill = check.boolean,
	replaces = by_cluster { revision = { count, needed = true }, life = check.text, sequence = count },
	target = target, automatic = check.boolean,
	backup_by = check.texts, unpublished = check.boolean, decided = check.boolean, spared = check.texts,
}

local POSITION = {
	series = { count, needed = true }, version = { check.version, needed = true }, index = { count, needed = true },
	index_limit = { count, needed = true }, revision_limit = count,
}

local FORKS = by_cluster { revision = { count, needed = true }, taken = count, since = { count, needed = true } }

---Returns the known fields of a timeline record, or nil if it is invalid.
---@param document any
---@return TimelineRecord?
function metadata.record(document)
	return check.stored(document, RECORD)
end

---Returns a copy of a record without the fields that concern only this node.
---@param record TimelineRecord
---@return TimelineRecord
function metadata.shared(record)
	local copy = assert(metadata.record(record))
	copy.backup_by, copy.unpublished = nil, nil
	return copy
end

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

---(waits) Returns a decoded file of a store, or false if it is not JSON. The code "usage" means a newer format.
---@param store BackupStore
---@param file string
---@return any, string?, Code?
function metadata.fetch(store, file)
	local read, text = store.get(file), ""
	repeat
		local bytes, message, code = read()
		if message then return nil, message, code end
		text = text .. (bytes or "")
		if #text > LIMIT then
			return nil, ("cannot read the backup metadata file %s in %s: the file is larger than the limit of 1 MiB")
				:format(file, store.what), "usage"
		end
	until not bytes
	local document = json.decode(textfile.normalize(text, file) or "")
	local ok, message = format.check(document, file)
	if not ok then return nil, message, "usage" end
	return document or false
end

---(waits) Writes a document to a store.
---@param store BackupStore
---@param file string
---@param document table
---@return true?, string?, Code?
function metadata.put(store, file, document)
	local parts = { json.encode(document) .. "\n" }
	return store.put(file, function() return table.remove(parts) end)
end

---(waits) Returns the metadata; false and a message if it is damaged; nil, message, code if it cannot be read or has a
---newer format ("usage").
---@param store BackupStore
---@param backup Stored
---@return BackupMetadata|false|nil, string?, Code?
function metadata.read(store, backup)
	local file = backup.name .. ".json"
	local document, message, code = metadata.fetch(store, file)
	if document == nil then return nil, message, code end
	if not describes(document, backup) then
		return false, ("the metadata file %s in %s is damaged or describes another backup; choose a "
			.. "different backup"):format(file, store.what), "parse"
	end
	-- The snapshot is usable without its history, so a fault in these fields only drops them.
	local record = metadata.record(document.timeline)
	document.timeline = record and record.cluster_id == backup.cluster_id and record or nil
	document.sequence, document.forks = select(2, count(document.sequence)), select(2, FORKS(document.forks))
	document.archive = check.stored(document.archive, POSITION)
	return document
end

return metadata
