-- The timeline records that this node keeps in STATE_DIR/timelines.json: where each of its clusters came from.
-- The file is apart from memory.json because `finish`, which holds no lock, writes it too.
-- SPDX-License-Identifier: MIT
local etcd = require "core.etcd"
local lazy = require "util.lazy"
local log = require "core.log"
local once = require "util.once"
local private = require "util.private"
local state_file = require "util.state_file"
local tables = require "util.tables"
local task = require "util.task"
local catalog = lazy "history.catalog"
local metadata = lazy "history.metadata"
local successor = lazy "history.timelines.successor"
local timeline_records = lazy "history.timelines.timeline_records"

local origin = {}

local state_of = private() -- the last lookup in the store

local FILE = "/timelines.json"
local KEPT = 16 -- records; each one names all the clusters that it replaced
local LOOKUP_TIMEOUT, PUBLISH_TIMEOUT = 5, 15 -- seconds
local LOOKUP_INTERVAL = 60 -- seconds until the store is asked again

---@return TimelineRecord[]
local function read(state)
	local document = state_file.read(state.dir .. FILE)
	local list = document and type(document.timelines) == "table" and document.timelines or {}
	local records = {}
	for _, entry in ipairs(list) do records[#records + 1] = metadata.record(entry) end
	return records
end

-- Earlier releases remembered one restore, in memory.json.
local function legacy_record(state)
	local old = state:recall "restored"
	if type(old) ~= "table" or type(old.from) ~= "string" or not tostring(old.cluster_id):find "^%d+$" then return nil end
	local record = timeline_records.derive(etcd.hex(old.cluster_id), old.from, math.tointeger(old.at))
	if record and type(old.members) == "table" then
		record.backup_by = {}
		for i, id in ipairs(old.members) do record.backup_by[i] = etcd.hex(id) end
	end
	return record
end

---Returns the records that this node knows.
---@param state State
---@return TimelineRecord[]
function origin.records(state)
	local records = read(state)
	records[#records + 1] = legacy_record(state)
	return records
end

---Returns the record of a cluster, if this node has one.
---@param state State?
---@param cluster_id Id?
---@return TimelineRecord?
function origin.of(state, cluster_id)
	if not state or not cluster_id then return nil end
	return tables.find(origin.records(state), "cluster_id", etcd.hex(cluster_id))
end

---Returns whether a cluster comes from `restore --drill`, and so must write to no store, marker or registrar.
---@param state State?
---@param cluster_id Id?
---@return boolean
function origin.is_drill(state, cluster_id)
	return (origin.of(state, cluster_id) or {}).drill == true
end

---Saves a record durably, in place of any other of that cluster.
---@param state State
---@param record TimelineRecord
---@return true?, string?, Code?
function origin.save(state, record)
	local records, kept = read(state), {}
	for i = math.max(1, #records - KEPT + 2), #records do
		if records[i].cluster_id ~= record.cluster_id then table.insert(kept, records[i]) end
	end
	table.insert(kept, record)
	return state_file.write(state.dir .. FILE, { timelines = kept })
end

---(waits) Writes a record to the backup store, unless that was done. A failure is logged, and left for the next call.
---@param run Run
---@param record TimelineRecord
function origin.publish(run, record)
	local store = record.unpublished and run.policy.backup and run.policy.backup.to
	if not store then return end
	local ok, message, code = task.within(PUBLISH_TIMEOUT, catalog.publish, store, record)
	if ok then
		record.unpublished = nil
		origin.save(run.state, record) -- if this fails, the record is only published again
	end
	if once.per_policy(run, "timeline record", not ok and code ~= "gate" and message or nil) then
		log.warn(("cannot record cluster %s in the backup store %s: %s. Old members cannot tell yet that it replaces their "
			.. "cluster; `supervise` and `finish` will retry"):format(record.cluster_id, store.what, message))
	end
end

---(waits) Records a new timeline in the state directory and the store. Call it before the data is installed.
---@param run Run
---@param record TimelineRecord
---@return true?, string?
function origin.begin(run, record)
	record.unpublished = run.policy.backup and not record.drill or nil
	local ok, message = origin.save(run.state, record)
	if ok then origin.publish(run, record) end
	return ok, message
end

---(waits) Returns the record of a cluster. A node that joined it later finds that in the store.
---@param run Run
---@param cluster_id Id
---@param options {save: boolean?}?  save: keep what was found in the state directory
---@return TimelineRecord?
function origin.find(run, cluster_id, options)
	local record, memory, id = origin.of(run.state, cluster_id), state_of(run), etcd.hex(cluster_id)
	if record and not record.derived or not run.policy.backup then return record end
	local last = memory.origin_lookup
	if not last or last.id ~= id or not last.record and task.now() >= last.expires then
		local history = catalog.within(LOOKUP_TIMEOUT, run.policy.backup.to, { records = { record } })
		last = { id = id, record = history and successor.record(history, id), expires = task.now() + LOOKUP_INTERVAL }
		memory.origin_lookup = last
	end
	if last.record and not last.record.derived and options and options.save then origin.save(run.state, last.record) end
	return last.record or record
end

return origin
