-- backend.lua - maintenance requests for the members' databases: quota, defragmentation and alarms.
-- SPDX-License-Identifier: MIT
local json = require "core.json"
local gateway = require "etcd.gateway"
local tasks = require "util.task"

---@class BackendMetrics
---@field quota integer?  bytes
---@field size integer?  bytes of the database, with its free pages, which count against the quota
---@field compactions integer?  finished since etcd started
---@field defragmenting boolean
---@field active_peers table<string, true>?  the members that it is connected to, by hexadecimal ID
---@field heartbeats_received number?  bytes, from all members
---@field sent table<string, number>  bytes, by the hexadecimal ID of the receiver
---@field fsync {count: integer, mean: number, p99: number}?  of the WAL since etcd started, in seconds. `p99` is the
---upper bound of its histogram bucket
---@field leader_changes integer?  since etcd started
---@field started number?  when that was, in Unix time
---@field timed_out boolean

local backend = {}

---Seconds to wait for one defragmentation.
backend.DEFRAG_TIMEOUT = 900

local function request(via, endpoint, options)
	local response, message, code = gateway.request(via, endpoint, options)
	if not response then return nil, message, code end
	if response.status == 200 then return response.body end
	return nil, ("the etcd request to %s failed with HTTP status %d: %s")
		:format(options.url, response.status, gateway.said(response)), "http"
end

local function sample(text, name)
	return text and math.tointeger(tonumber(text:match("\n" .. name .. " (%S+)")))
end

local function active_peers(text)
	local peers
	for id, value in (text or ""):gmatch '\netcd_network_active_peers{Local="%x+",Remote="(%x+)"} (%S+)' do
		peers = peers or {}
		peers[id] = (tonumber(value) or 0) > 0 or nil
	end
	return peers
end

local function peer_bytes(text, direction)
	local bytes = {}
	for id, value in (text or ""):gmatch("\netcd_network_peer_" .. direction .. '_bytes_total{%a+="(%x+)"} (%S+)') do
		bytes[id] = tonumber(value)
	end
	return bytes
end

local function histogram(text, name)
	local count, sum = sample(text, name .. "_count"), tonumber((text or ""):match("\n" .. name .. "_sum (%S+)"))
	if not count or count == 0 or not sum then return nil end
	for bound, value in text:gmatch("\n" .. name .. '_bucket{le="([^"]+)"} (%S+)') do
		if (tonumber(value) or 0) >= 0.99 * count then
			return { count = count, mean = sum / count, p99 = tonumber(bound) or math.huge }
		end
	end
end

---Reads each endpoint's /metrics. The status API has no quota before etcd 3.6, and none of the rest.
---@param via Via
---@return table<string, BackendMetrics>  by endpoint
function backend.metrics(via)
	local all = {}
	tasks.map(via.endpoints, function(endpoint)
		local text, _, code = request(via, endpoint, { url = endpoint .. "/metrics", method = "GET" })
		all[endpoint] = {
			quota = sample(text, "etcd_server_quota_backend_bytes"),
			size = sample(text, "etcd_mvcc_db_total_size_in_bytes"),
			compactions = sample(text, "etcd_debugging_mvcc_db_compaction_total_duration_milliseconds_count"),
			defragmenting = sample(text, "etcd_disk_defrag_inflight") == 1, timed_out = code == "timeout",
			active_peers = active_peers(text), sent = peer_bytes(text, "sent"),
			fsync = histogram(text, "etcd_disk_wal_fsync_duration_seconds"),
			leader_changes = sample(text, "etcd_server_leader_changes_seen_total"),
			started = tonumber((text or ""):match "\nprocess_start_time_seconds (%S+)"),
			heartbeats_received = peer_bytes(text, "received")["0"], -- they name no sender
		}
		return true
	end)
	return all
end

---Defragments one member, which serves no reads or writes meanwhile. etcd continues if the request is cancelled.
---@param via Via
---@param endpoint string
---@return true?, string?, Code?
function backend.defragment(via, endpoint)
	local body, message, code = request(via, endpoint, {
		url = endpoint .. via.api .. "/maintenance/defragment", body = json.encode {}, timeout = backend.DEFRAG_TIMEOUT,
	})
	return body and true, message, code
end

---Clears every NOSPACE alarm, unless there is another alarm: etcd would then accept writes despite that one.
---@param via Via
---@return boolean? cleared  false if there was none
---@return string?, Code?
function backend.clear_nospace(via)
	local active, message, code = gateway.call(via, "/maintenance/alarm", { action = "GET" })
	if not active then return nil, "cannot list etcd's alarms: " .. message, code end
	for _, alarm in ipairs(active.alarms or {}) do
		if alarm.alarm ~= "NOSPACE" then
			return nil, ("cannot clear alarm NOSPACE while alarm %s is active; find the affected member with "
				.. "`etcd-bootstrap status` and repair that member first"):format(alarm.alarm), "conflict"
		end
	end
	local cleared = false
	for _, alarm in ipairs(active.alarms or {}) do
		local response
		response, message, code = gateway.call(via, "/maintenance/alarm",
			{ action = "DEACTIVATE", alarm = "NOSPACE", memberID = alarm.memberID })
		if not response then return nil, "cannot clear alarm NOSPACE: " .. message, code end
		cleared = cleared or response.alarms ~= nil
	end
	return cleared
end

-- When the last CORRUPT alarm goes, a running etcd 3.4 also stops enforcing NOSPACE, but one that starts later enforces
-- it, and their data would diverge. Raising NOSPACE anew puts all members into the same state.
local function renew_nospace(via)
	local active, message, code = gateway.call(via, "/maintenance/alarm", { action = "GET" })
	if not active then return nil, message, code end
	for _, alarm in ipairs(active.alarms or {}) do
		if alarm.alarm ~= "NOSPACE" then return true end
	end
	for _, action in ipairs { "DEACTIVATE", "ACTIVATE" } do
		for _, alarm in ipairs(active.alarms or {}) do
			local response
			response, message, code = gateway.call(via, "/maintenance/alarm",
				{ action = action, alarm = "NOSPACE", memberID = alarm.memberID })
			if not response then return nil, message, code end
		end
	end
	return true
end

---Clears one CORRUPT alarm. NOSPACE stays in force.
---@param via Via
---@param member_id Id?  nil for the alarm that names no member
---@return true?, string?, Code?
function backend.clear_corrupt(via, member_id)
	local response, message, code = gateway.call(via, "/maintenance/alarm",
		{ action = "DEACTIVATE", alarm = "CORRUPT", memberID = member_id })
	if not response then return nil, message, code end
	return renew_nospace(via)
end

return backend
