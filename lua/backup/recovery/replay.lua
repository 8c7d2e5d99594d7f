-- Applies the requests that are only in the WAL to a copy of the database.
--
-- etcd --force-new-cluster would drop uncommitted entries and dial the old peers. So the copy becomes one member of a
-- scratch cluster of two, on Unix sockets, with the requests in its WAL. It never has a leader, so it serves nobody and
-- no lease expires. The last entry removes the member, which makes etcd flush the database and exit.
-- SPDX-License-Identifier: MIT
local database = require "etcd.storage.database"
local datadir = require "etcd.storage.datadir"
local entries = require "etcd.storage.wal_entries"
local etcd = require "core.etcd"
local fs = require "core.fs"
local json = require "core.json"
local proc = require "core.proc"
local tasks = require "util.task"

local replay = {}

local TIMEOUT = 3600 -- seconds for each program
local NAME, PEER, ABSENT_PEER, CLIENT = "replay", "unix://localhost:1", "unix://localhost:2", "unix://localhost:3"
local CLUSTER = ("%s=%s,absent=%s"):format(NAME, PEER, ABSENT_PEER)

---@class ReplaySource
---@field database string
---@field requests WalEntry[]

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
	local list, message = entries.after(place.wal, assert(datadir.segments(place)), applied --[[@as integer]])
	if not list then
		return nil, ("%s; run etcd-bootstrap recover on another surviving member, or restore a backup"):format(message)
	end
	local requests = {}
	for _, entry in ipairs(list) do
		if entry.request and entry.index <= (last or math.huge) then table.insert(requests, entry) end
	end
	return { database = path, requests = requests }
end

local function etcdutl(command, path, ...)
	local result, message = proc.run { timeout = TIMEOUT, kept = true, "etcdutl", "snapshot", command, path, ... }
	if result and result.status == 0 then return result.stdout end
	return nil, ("etcdutl snapshot %s failed on %s: %s"):format(command, path,
		message or result and result.stderr:match "([^\n]+)\n*$" or "etcdutl printed no error message")
end

-- With a configuration file, etcd ignores inherited variables and the flags of a wrapper script.
local function run_etcd(binary, dir)
	local ok, message = fs.write(dir .. "/etcd.json", json.encode {
		name = NAME, ["data-dir"] = ".", ["initial-cluster"] = CLUSTER, logger = "zap", ["log-level"] = "error",
		["listen-peer-urls"] = PEER, ["initial-advertise-peer-urls"] = PEER,
		["listen-client-urls"] = CLIENT, ["advertise-client-urls"] = CLIENT, ["quota-backend-bytes"] = -1,
	})
	if not ok then return message end
	local child, spawn_error = proc.spawn { binary, "--config-file=etcd.json", dir = dir, kept = true, stdout = "null",
		stderr = "memory", env = { NOTIFY_SOCKET = false } }
	if not child then return spawn_error end
	local _ <close> = setmetatable({}, { __close = function() child:kill "KILL" end })
	local result, timeout = tasks.within(TIMEOUT, child.wait, child)
	local output = child:tail()
	return not result and timeout or output:match "panic: [^\n]*" or output:match "([^\n]+)\n*$"
		or "etcd exited early without an error message"
end

---(waits) Returns the path of the updated copy. The source is only read.
---@param source ReplaySource
---@param dir string  to work in; it must not exist
---@param binary string  the absolute path of etcd
---@return string?, string?
function replay.apply(source, dir, binary)
	local copy = datadir.at(dir)
	local restored, message = etcdutl("restore", source.database, "--skip-hash-check", "--data-dir=" .. dir,
		"--name=" .. NAME, "--initial-cluster=" .. CLUSTER, "--initial-cluster-token=" .. NAME,
		"--initial-advertise-peer-urls=" .. PEER)
	if not restored then return nil, message end
	if not source.requests[1] then return copy.database end
	local member = select(2, etcd.identify({ { name = NAME, peer_urls = { PEER } } }, NAME))[1]
	local ok, append_error = entries.append(copy.wal .. "/" .. assert(datadir.segments(copy))[1], source.requests,
		tonumber(etcd.hex(member), 16))
	if not ok then return nil, append_error end
	local cause = run_etcd(binary, dir)
	if database.removed(copy.database, member) then return copy.database end
	return nil, ("%s could not replay the whole WAL (the data is unchanged); recover on another member or restore a "
		.. "backup. Cause: %s"):format(
		binary, cause)
end

---(waits) Checks the integrity of a database and returns its revision.
---@param path string
---@return integer?, string?
function replay.revision(path)
	local output, message = etcdutl("status", path, "--write-out=json")
	if not output then return nil, message end
	return math.max(1, math.tointeger(tonumber(output:match '"revision":%s*(%d+)')) or 0)
end

return replay
