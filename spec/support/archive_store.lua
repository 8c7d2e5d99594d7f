-- A store in memory with snapshots and a WAL archive. Entry N is a put that gives revision N, and one is committed each
-- second, so an index, a revision and a time (after START) are the same number.
-- SPDX-License-Identifier: MIT
local archive = require "history.points.archive"
local backups = require "history.backups"
local catalog = require "history.catalog"
local chunk = require "backup.archive.chunk"
local crypto = require "core.crypto"
local json = require "core.json"
local stored = require "spec.support.stored"
local tables = require "util.tables"
local wal_log = require "spec.support.wal_log"

local archive_store = { START = 1700000000 }

local Store = {}
Store.__index = Store

function archive_store.new()
	local files = {}
	return setmetatable({
		what = "/backups", files = files, sequence = 0,
		list = function() return tables.sorted(files) end,
		get = function(name)
			local parts = files[name] and { files[name] }
			return function()
				if not parts then return nil, name .. " does not exist", "missing" end
				return table.remove(parts)
			end
		end,
		put = function(name, read)
			if files[name] then return nil, name .. " exists", "conflict" end
			local bytes, message, code = stored.read_all(read)
			files[name] = bytes
			return bytes and true, message, code
		end,
		remove = function(name)
			files[name] = nil
			return true
		end,
	}, Store)
end

function archive_store.put_request(key)
	return wal_log.message(4, wal_log.message(1, key))
end

-- Adds a snapshot, and returns its name. o: cluster, series (false for none), revision, at, life (likewise), version,
-- timeline, limit and revision_limit (of its contents), release (of etcd).
function Store:snapshot(index, o)
	o, self.sequence = o or {}, self.sequence + 1
	local data = string.char(self.sequence % 256)
	local meta = {
		cluster_id = o.cluster or "ff", revision = o.revision or index, taken = archive_store.START + (o.at or index),
		size = 1, sha256 = crypto.hex(crypto.sha256(data)), life = o.life ~= false and (o.life or "1") or nil,
		sequence = o.life ~= false and self.sequence or nil,
		version = o.release, timeline = o.timeline, archive = o.series ~= false
			and { series = o.series or 1, version = o.version or "3.6", index = index, index_limit = o.limit or index,
				revision_limit = o.revision_limit } or nil,
	}
	local name = backups.name(meta)
	self.files[name .. ".db"], self.files[name .. ".json"] = data, json.encode(meta)
	return name
end

-- Adds a chunk, and returns its name. o: cluster, series, revision and at (of `last`), term, key (of every put),
-- marks (each an index, a time, and perhaps `since` or `late` for one without a revision).
function Store:chunk(first, last, o)
	o = o or {}
	local file = { cluster_id = o.cluster or "ff", series = o.series or 1, first = first, last = last, kind = "wal",
		revision = o.revision or last, at = archive_store.START + (o.at or last) }
	local entries = {}
	for index = first, last do
		table.insert(entries, { index = index, data = archive_store.put_request(o.key or "key" .. index) })
	end
	local name, marks = archive.name(file), {}
	for i, mark in ipairs(o.marks or { { last, o.at or last } }) do
		marks[i] = { index = mark[1], time = math.floor((archive_store.START + mark[2]) * 1000),
			revision = not mark.late and file.revision - last + mark[1] or nil,
			since = mark.since and (archive_store.START + mark.since) * 1000 }
	end
	self.files[name] = assert(chunk.encode({}, {
		cluster_id = file.cluster_id, series = file.series, version = "3.6", first = first, last = last, digest = "0",
		term = o.term or 2, previous_term = o.term or 2, previous = self.previous,
		marks = marks,
	}, entries))
	self.previous = name
	return name
end

-- Adds chunks of ten entries.
function Store:chunks(first, last, o)
	for index = first, last, 10 do self:chunk(index, index + 9, o) end
end

function Store:history(now)
	local history = assert(catalog.read(self))
	history.now = now and archive_store.START + now or history.now
	return history
end

function Store:series(cluster)
	return archive.current(self:history(), cluster or "ff")
end

return archive_store
