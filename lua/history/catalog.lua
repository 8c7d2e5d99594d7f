-- Reads the history from a backup store, and adds timeline records to it.
--
-- Each node that restores or recovers a member writes CLUSTER-REVISION-MEMBER.timeline before it installs the data. So
-- the store knows of a timeline before that takes its first write, and a node that restores later finds the same one.
-- SPDX-License-Identifier: MIT
local ancestry = require "history.timelines.ancestry"
local backups = require "history.backups"
local guarded = require "script.guarded"
local metadata = require "history.metadata"
local net = require "core.net"
local tables = require "util.tables"
local task = require "util.task"
local timeline_records = require "history.timelines.timeline_records"

local catalog = {}

local CONCURRENCY = 8
local RECORD_FILE = "^([0-9a-f]+)%-(" .. ("%d"):rep(20) .. ")%-([0-9a-f]+)%.timeline$"
local PERMANENT = { parse = true, usage = true, missing = true, denied = true } -- a retry would not help

---@class CatalogOptions
---@field list StoreListing?  if the store has just been listed
---@field records TimelineRecord[]?  those that this node knows
---@field cache table?  keeps the files that were read, which never change, for the next call

---Returns the peer URLs of a backup's members, or nil if its metadata has no valid ones.
---@param meta table
---@return string[]?
function catalog.peer_urls(meta)
	local urls = {}
	for _, member in ipairs(type(meta.members) == "table" and meta.members or {}) do
		if type(member) ~= "table" or type(member.peer_urls) ~= "table" then return nil end
		for _, text in ipairs(member.peer_urls) do
			local url = type(text) == "string" and net.url(text)
			urls[#urls + 1] = url and url.url or nil
		end
	end
	return urls[1] and urls
end

-- The name alone is enough to keep the revisions rising and the ID unique.
local function record_in_name(file)
	local cluster_id, digits, member = file:match(RECORD_FILE)
	local record = metadata.record {
		cluster_id = cluster_id, kind = "restore", first_revision = math.tointeger(tonumber(digits)), member = member,
	}
	if record then record.derived = true end
	return record
end

local function read_record(store, file, named)
	local document, message, code = metadata.fetch(store, file)
	local record = metadata.record(document)
	if record and record.cluster_id == named.cluster_id then return record end
	return nil, message, code or "parse"
end

-- Each of a cluster's files has its origin, so a denial matters only if none of them could be read.
local function first_denial(history, denials)
	for _, cluster in ipairs(ancestry.sorted_clusters(history)) do
		local described = cluster.record and not cluster.record.derived
			or tables.any(cluster.backups, function(backup) return backup.meta end)
		if denials[cluster.id] and not described then return denials[cluster.id] end
	end
end

---(waits) Returns the history. If a file could not be read, the history lacks its contents and has `unreadable` or
---`denied`.
---@param store BackupStore
---@param options CatalogOptions?
---@return History?, string?, Code?
function catalog.read(store, options)
	options = options or {}
	local list, message, code = options.list, nil, nil
	if not list then list, message, code = backups.list(store) end
	if not list then return nil, message, code end
	local known, read, unreadable = options.cache and options.cache[store] or {}, {}, nil
	local denials = {} -- by cluster, whose ID begins each file's name
	local function cached(name, reader, ...)
		if not known[name] and code == "timeout" then return nil, unreadable, true end -- one timeout is enough
		local value, problem, kind = known[name], nil, nil
		if not value then value, problem, kind = reader(store, ...) end
		if not value and not PERMANENT[kind] then unreadable, code = problem, kind end
		if kind == "denied" then denials[name:match "^%x+"] = problem end
		read[name] = value or nil
		return value or nil, problem, value == nil and kind ~= "missing" or nil
	end
	local records = { table.unpack(options.records or {}) }
	local stored
	stored, message = task.map(list, function(entry)
		local backup = guarded.copy(entry)
		if backup.json then backup.meta, backup.problem, backup.opaque = cached(backup.name, metadata.read, backup) end
		backup.peer_urls = backup.meta and catalog.peer_urls(backup.meta)
		return backup
	end, CONCURRENCY)
	if not stored then return nil, message, "usage" end
	table.sort(list.others)
	for _, file in ipairs(list.others) do
		local named = record_in_name(file)
		records[#records + 1] = named and (cached(file, read_record, file, named) or named)
	end
	if options.cache then options.cache[store] = read end
	local history = timeline_records.build(stored, records, task.time())
	history.unreadable, history.denied, history.files = unreadable, first_denial(history, denials), list.others
	return history
end

---(waits) Like read, but an error raised by a custom store or a timeout is only a failure.
---@param timeout number  seconds
---@param store BackupStore
---@param options CatalogOptions?
---@return History?, string?
function catalog.within(timeout, store, options)
	local history, message = task.within(timeout, catalog.read, store, options)
	if history or message:find(store.what, 1, true) then return history, message end
	return nil, ("cannot read the backups in %s: %s"):format(store.what, message)
end

---Returns the history that a node without a store has.
---@param records TimelineRecord[]
---@return History
function catalog.of_records(records)
	return timeline_records.build({}, records, task.time())
end

---Returns the history with one more record, or one more backup. The old history is no longer valid.
---@param history History
---@param record TimelineRecord?
---@param backup Stored?
---@return History
function catalog.extend(history, record, backup)
	history.records[#history.records + 1], history.stored[#history.stored + 1] = record, backup
	local extended = timeline_records.build(history.stored, history.records, task.time())
	extended.unreadable, extended.denied, extended.files = history.unreadable, history.denied, history.files
	return extended
end

---(waits) Writes this node's record of a new timeline, unless the store has it.
---@param store BackupStore
---@param record TimelineRecord
---@return true?, string?, Code?
function catalog.publish(store, record)
	local file = ("%s-%020d-%s.timeline"):format(record.cluster_id, record.first_revision, record.member)
	local ok, message, code = metadata.put(store, file, metadata.shared(record))
	if ok or code == "conflict" then return true end
	return nil, message, code
end

---(waits) Marks a backup that contains a CORRUPT alarm, so that no node selects it again. A failure is ignored: the
---next node that downloads the backup finds the alarm too.
---@param store BackupStore
---@param name string
function catalog.mark_corrupt(store, name)
	metadata.put(store, name .. ".corrupt", { alarm = "CORRUPT" })
end

return catalog
