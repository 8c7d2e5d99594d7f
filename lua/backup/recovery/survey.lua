-- Collects what the safety gate needs to judge a recovery: each survivor's progress, the marker, and whether another
-- node is recovering at the same time.
-- SPDX-License-Identifier: MIT
local certificates = require "etcd.certificates"
local datadir = require "etcd.storage.datadir"
local http = require "core.http"
local json = require "core.json"
local marker = require "cluster.marker"
local observe = require "cluster.observe.observe"
local rollcall = require "cluster.observe.rollcall"
local survivors = require "backup.recovery.survivors"
local task = require "core.task"
local tasks = require "util.task"

local survey = {}

local ROUTE = "/recovery"
local HASH_TIMEOUT = 60 -- seconds; etcd reads every key

---@class RaftProgress  A missing field is unknown.
---@field committed integer?  the commit index
---@field revision integer?  at the commit index
---@field term integer?  another member's current term; for this node, the term of its last entry
---@field last integer?  the index of this node's last entry

---@class RecoveryFacts
---@field progress RaftProgress  of this node
---@field competitor string?  another node that is running `recover`
---@field preliminary boolean?  the WAL has not been replayed yet

local function peer_get(run, url, timeout, body)
	local response = http.request { url = url, method = "GET", body = body, timeout = timeout,
		tls = certificates.for_peers(run.policy.etcd.tls) }
	local decoded = response and response.status == 200 and json.decode(response.body)
	return type(decoded) == "table" and decoded or {}
end

-- Without quorum, nobody can log in, and an etcd that has restarted serves only its peer port.
local function progress_of(run, probe)
	local status = probe.client_url and survivors.status(run, probe.client_url)
	if status then return { committed = status.committed, revision = status.revision, term = status.term } end
	local header = peer_get(run, probe.peer_url .. "/members/hashkv", HASH_TIMEOUT, "{}").header
	return { revision = type(header) == "table" and math.tointeger(header.revision) or nil }
end

local function query(run, f, probe)
	local is_local = probe.peer_url == f.me.peer_urls[1]
	if probe.cluster_id == f.data_dir.cluster_id then
		probe.progress = progress_of(run, probe)
		if is_local then f.recovery.progress = probe.progress end
	elseif not is_local and peer_get(run, probe.peer_url .. ROUTE, run.policy.etcd.connect_timeout).recovering then
		f.recovery.competitor = probe.name or probe.key
	end
	return true
end

---(waits) Probes the cluster, after any leader election has had time to end.
---@param run Run
---@param earlier RaftProgress?  of this node, from before its etcd was stopped
---@return Facts
function survey.take(run, earlier)
	run.deadline = task.now() + run.mode.timeout
	local f = observe.look(run)
	while f.electing and observe.left(run) > 0 do
		task.sleep(0.5)
		f = observe.look(run)
	end
	f.recovery = { progress = earlier or {} }
	if f.cluster or f.data_dir.state ~= "member" then return f end
	local probes = {}
	for _, probe in pairs(f.probes) do table.insert(probes, probe) end
	tasks.map(probes, function(probe) return query(run, f, probe) end)
	local own, log = f.recovery.progress, datadir.extent(run.place) or {}
	f.recovery.progress = { term = log.term, last = log.index, revision = own.revision,
		committed = math.max(own.committed or 0, log.committed or 0, f.data_dir.applied or 0) }
	local stored = run.policy.marker and marker.look(run.policy.marker) or {}
	f.marker, f.marker_tag, f.marker_unknown = stored.marker, stored.marker_tag, stored.marker_unknown
	return f
end

---Announces this recovery on the peer port, which also keeps a local etcd from starting. Each node announces before it
---checks the others, so at most one of two concurrent recoveries proceeds.
---@param run Run
---@param f Facts
---@return any server  to be closed
---@return string?
function survey.announce(run, f)
	local server, message = rollcall.listen(run, f, { [ROUTE] = json.encode { recovering = true } })
	return server, message
end

return survey
