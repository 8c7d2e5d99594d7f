-- Finds the database of a stopped etcd, and the requests that are only in its WAL.
--
-- Invariant: a replay gets every request after the database's index, committed or not, or it fails.
-- SPDX-License-Identifier: MIT
local core = require "core.wal"
local database = require "etcd.storage.database"
local datadir = require "etcd.storage.datadir"
local fs = require "core.fs"
local raft_requests = require "etcd.raft_requests"
local wal = require "etcd.storage.wal"
local wal_tail = require "etcd.storage.wal_tail"

local replay = {}

local READ_BYTES = 1 << 20

---@class ReplaySource
---@field database string
---@field wal string  the directory
---@field applied integer  the index of the database
---@field last integer?  the entries after this index are ignored
---@field count integer  of the requests

-- A snapshot from the leader replaces the database once the WAL commits it. etcd may have stopped in between.
local function current_database(place)
	local applied, message = database.applied(place.database)
	local path, committed = place.database, (datadir.extent(place) or {}).committed or 0
	for _, name in ipairs(fs.list(place.snap) or {}) do
		local index = tonumber(name:match "^(%x+)%.snap%.db$" or "0", 16)
		if index > (applied or 0) and index <= committed then
			path = place.snap .. "/" .. name
			applied = math.max(index, database.applied(path) or 0)
		end
	end
	return applied and path, applied or message
end

-- Calls `visit` with lists of requests while it returns true, and returns how many there were.
---@return integer?, string?
local function read_requests(dir, applied, last, visit)
	local tail <close> = wal_tail.open(dir, applied)
	local count, index = 0, applied
	repeat
		local entries, message, code = tail:read(READ_BYTES)
		if code == "missing" then
			message = ("this node's data has a gap: Raft entry %d is in neither the database nor the WAL in %s")
				:format(index + #tail.held + 1, dir)
		end
		if not entries then return nil, message end
		if not tail.more then table.move(tail.held, 1, #tail.held, #entries + 1, entries) end
		local requests = {}
		for _, entry in ipairs(entries) do
			index = entry.index
			if index <= (last or index) and raft_requests.kind(entry.data) then table.insert(requests, entry.data) end
		end
		if not visit(requests) then return nil end
		count = count + #requests
	until not tail.more
	return count
end

-- A tail takes any invalid record in the last segment for a write in progress. In a stopped etcd's WAL, only one that
-- etcd would repair is harmless.
local function damage(place, applied)
	local names, paths = datadir.segments(place) or {}, {}
	for i = wal.segment_of(names, applied) or 1, #names do table.insert(paths, place.wal .. "/" .. names[i]) end
	if not paths[1] then return nil end -- the tail reports it
	local valid, message = core.sound(paths)
	return message or valid and valid.why and ("the WAL segment %s is damaged: the record at byte %d %s")
		:format(paths[valid.segment], valid.offset, valid.why)
end

---Counts the requests after an index, committed or not. Fails if the WAL is damaged or an entry is missing.
---@param place table
---@param applied integer
---@param last integer?  ignore the entries after this index
---@return integer?, string?
function replay.count(place, applied, last)
	local message = damage(place, applied)
	if message then return nil, message end
	return read_requests(place.wal, applied, last, function() return true end)
end

---Finds what has to be applied, and to which database.
---@param place table  of a stopped etcd
---@param last integer?  ignore the entries after this index
---@return ReplaySource?, string?
function replay.source(place, last)
	local path, applied = current_database(place)
	if not path then
		local advice = fs.stat(place.database)
			and "run etcd-bootstrap recover on another surviving member, or restore a backup"
			or "start etcd once to rebuild the missing database from the WAL"
		return nil, ("%s; %s"):format(applied, advice)
	end
	---@cast applied integer
	local count, message = replay.count(place, applied, last)
	if not count then
		return nil, ("%s; run etcd-bootstrap recover on another surviving member, or restore a backup"):format(message)
	end
	return { database = path, wal = place.wal, applied = applied, last = last, count = count }
end

---Reads the WAL again, and passes its requests to `send` in order, a few at a time. Stops if `send` fails.
---@param source ReplaySource
---@param send fun(requests: string[]): true?, string?
---@return true?, string?
function replay.feed(source, send)
	local send_error
	local count, message = read_requests(source.wal, source.applied, source.last, function(requests)
		local ok
		ok, send_error = send(requests)
		return ok
	end)
	if count == source.count then return true end
	return nil, send_error or ("the WAL in %s has changed or become unreadable (%s); make sure that etcd is stopped, then "
		.. "run etcd-bootstrap recover again"):format(source.wal,
		message or ("it has %d requests instead of %d"):format(count, source.count))
end

return replay
