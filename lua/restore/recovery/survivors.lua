-- survivors.lua - a cluster that has lost its quorum: who of it is left, and how far each has come.
-- An etcd that ran on says so on its client port; one that was started since is silent there until
-- it has quorum, and then only its own machine can tell, from the log.
-- SPDX-License-Identifier: MIT
local choice = require "history.timelines.choice"
local http = require "core.http"
local json = require "core.json"
local certificates = require "etcd.certificates"
local archive = require "history.points.archive"
local catalog = require "history.catalog"
local command_line = require "config.command_line"
local database = require "etcd.storage.database"
local datadir = require "etcd.storage.datadir"
local etcd = require "core.etcd"
local facts = require "facts.clusters"
local liveness = require "facts.liveness"
local origin = require "standing.origin"
local points = require "history.points.points"
local private = require "util.private"
local protobuf = require "etcd.protobuf"
local raft_requests = require "etcd.raft_requests"
local ranking = require "restore.recovery.ranking"
local replay = require "restore.recovery.replay"
local stored_alarms = require "restore.stored_alarms"
local tables = require "util.tables"
local tasks = require "util.task"

local survivors = {}

local state_of = private() -- what was read from the store

local PATIENCE = 3 -- seconds
local HASH_TIMEOUT = 60 -- seconds; etcd reads every key
local STORE_TIMEOUT = 10 -- seconds

-- The cluster that was used and has lost its quorum, as far as it shows from here.
---@param f Facts
---@return {id: Id, members: Member[], version: string?}?
function survivors.lost(f)
	if f.cluster or facts.two_with_quorum(f) then return nil end
	local data = f.data_dir
	local mine = data.state == "member" and (data.blank or not data.unused) and data.cluster_id or nil
	for _, cluster in ipairs(f.clusters) do
		if cluster.id == mine or not mine and facts.leaderless(f, cluster.id) then
			return not facts.unseen(f, cluster.id) and cluster or nil
		end
	end
	local id = mine or (facts.newest_incomplete(f) or {}).cluster_id
	return id and { id = id, members = {} } or nil
end

local function integer(text)
	return type(text) == "string" and math.tointeger(tonumber(text)) or nil
end

-- What an etcd says of itself, quorum or not -> {revision, applied, term, committed} | nil, message
function survivors.status(run, url)
	local response, why = http.request {
		url = url .. "/v3/maintenance/status", method = "POST", body = "{}", timeout = PATIENCE,
		tls = certificates.for_clients(run.policy.etcd.tls),
		headers = { ["content-type"] = "application/json", authorization = run.memory.login.token },
	}
	if not response then return nil, why end
	local body = json.decode(response.body)
	if response.status ~= 200 or type(body) ~= "table" or type(body.header) ~= "table" then
		return nil, ("etcd at %s did not report its status: HTTP status %d: %s"):format(url, response.status,
			response.body:sub(1, 200))
	end
	return {
		revision = integer(body.header.revision) or 0, applied = integer(body.raftAppliedIndex),
		term = integer(body.raftTerm), committed = integer(body.raftIndex),
	}
end

---(waits) Returns the JSON object at a URL of a peer port, or an empty table.
---@param run Run
---@param url string
---@param timeout number
---@param body string?
---@return table
function survivors.peer_get(run, url, timeout, body)
	local response = http.request { url = url, method = "GET", body = body, timeout = timeout,
		tls = certificates.for_peers(run.policy.etcd.tls) }
	local decoded = response and response.status == 200 and json.decode(response.body)
	return type(decoded) == "table" and decoded or {}
end

-- A member that has ever had quorum has published its client URLs, and lists itself with them.
local function never_started(probe)
	for _, member in ipairs(probe.members or {}) do
		local own = member.id == probe.member_id or facts.is_mine(member, { peer_urls = { probe.peer_url } })
		if own and member.started then return false end
	end
	return probe.members ~= nil
end

---Returns whether a node at which no etcd responds may have data. It has none if it says so, if its instance is gone,
---or if every survivor lists its member as never started.
---@param f Facts
---@param probe Probe
---@return boolean
function survivors.may_have_data(f, probe)
	local node, listed, started = { name = probe.name or "", peer_urls = { probe.peer_url } }, false, false
	if probe.verdict == "waiting" or liveness.dead(node, f.inventory) then return false end
	for _, other in pairs(f.probes) do
		for _, member in ipairs(not never_started(other) and other.members or {}) do
			if tables.contains(member.peer_urls, probe.peer_url) then listed, started = true, started or member.started end
		end
	end
	return started or not listed
end

---(waits) Returns how far another member has come. Without quorum, nobody can log in, and an etcd that has restarted
---serves only its peer port.
---@param run Run
---@param probe Probe
---@return RaftProgress
function survivors.progress(run, probe)
	local data = probe.incomplete
	if data then
		return { revision = data.revision, committed = data.committed, truncated = data.committed and true,
			applied_term = data.applied_term }
	end
	local status = probe.client_url and survivors.status(run, probe.client_url)
	if status then return { committed = status.committed, revision = status.revision, term = status.term } end
	local header = survivors.peer_get(run, probe.peer_url .. "/members/hashkv", HASH_TIMEOUT, "{}").header
	local revision = type(header) == "table" and math.tointeger(header.revision) or nil
	local blank = never_started(probe) and (revision and revision <= 1 or not revision and not probe.members[1])
	return { revision = revision, blank = blank or nil }
end

---Returns the highest revision that this node's data can have: each request that is only in the WAL adds at most one.
---@param place table
---@return integer
function survivors.ceiling(place)
	local applied = database.applied(place.database)
	local revision = database.revision(place.database)
	local pending = applied and revision and replay.count(place, applied)
	return pending and revision + pending or math.maxinteger
end

local function is_foreign(change, prefix)
	return change.operation == "unknown" or change.key ~= nil and change.key:sub(1, #prefix) ~= prefix
end

---(waits) Returns the highest revision that this node's data can have, if only keys with a prefix have been written
---since a revision, or nil if others may have been.
---@param place table  of an etcd that takes no writes
---@param revision integer
---@param prefix string
---@return integer?
function survivors.unchanged_since(place, revision, prefix)
	local source, current = replay.source(place), database.revision(place.database)
	if not source or not current then return nil end
	local rows = {} -- by revision, since one that is missing was compacted, and may have been a deletion
	local unchanged = current <= revision or database.each(place.database, "key", function(key, value)
		local written = #key >= 8 and string.unpack(">i8", key) or math.maxinteger
		if written > revision then rows[written] = true end
		return written <= revision or not is_foreign({ key = tostring((protobuf.decode(value) or {})[1]) }, prefix)
	end)
	for written = revision + 1, current do
		if not rows[written] then return nil end
	end
	unchanged = unchanged and replay.feed(source, function(requests)
		for _, request in ipairs(requests) do
			for _, change in ipairs(raft_requests.describe(request).changes) do
				if is_foreign(change, prefix) then return nil, "a client's write" end
			end
		end
		return true
	end)
	return unchanged and math.max(revision, current + source.count) or nil
end

---Returns whether a CORRUPT alarm names this node's member.
---@param run Run
---@param f Facts
---@return boolean
function survivors.is_corrupt(run, f)
	return (stored_alarms.corrupt(run.place.database) or {})[f.data_dir.member_id] == true
end

---(waits) Returns the history, which has only this node's records if the store cannot be read, and why not.
---@param run Run
---@return History, string?
function survivors.history(run)
	if not state_of(run).read then
		local records, history, message = origin.records(run.state), nil, nil
		if run.policy.backup then
			history, message = catalog.within(STORE_TIMEOUT, run.policy.backup.to, { records = records })
		end
		state_of(run).read = { history = history or catalog.of_records(records),
			problem = message or history and (history.unreadable or history.denied) }
	end
	return state_of(run).read.history, state_of(run).read.problem
end

---@class RivalBackup
---@field name string
---@field revision integer
---@field needed integer  the revision at which a survivor is as good
---@field command string  that restores it on one node
---@field arguments string[]  of `restore`, which name it

---(waits) Returns the backup that the survivors of a cluster compete with.
---@param run Run
---@param cluster_id Id
---@return RivalBackup?, string? forked  the newest backup of the other side of a fork
function survivors.backup(run, cluster_id)
	local history, id = survivors.history(run), etcd.hex(cluster_id)
	local backup, needed, forked = choice.best_backup(history, id)
	local fork = forked and forked.name or points.fork(history, id)
	if not backup then return nil, fork end
	local latest = choice.latest(history, { id })
	-- Unlike a name, `latest` skips a backup that turns out to contain a CORRUPT alarm.
	local doubt = latest.doubt or history.unreadable or history.denied
	local operand = latest.backup == backup and not doubt and "latest" or backup.name
	local rival, arguments = { name = backup.name, revision = backup.revision, needed = needed }, { operand }
	local series, reached = archive.beyond(history, backup)
	if series and reached > backup.revision then
		rival.name, rival.revision = backup.name .. " with its WAL archive", reached
		rival.needed = backup.cluster_id == id and math.max(needed, rival.revision) or math.maxinteger
		if operand ~= "latest" then arguments = { operand, "--to-index", tostring(series.tip.last) } end
	end
	rival.command = command_line(run.policy, "restore", operand, "--aside", table.unpack(arguments, 2))
	rival.arguments = arguments
	return rival, fork
end

-- The machines to ask: all that answer as members of it, and this one, where its disk is of it.
local function candidates(run, f, lost)
	local list, me = {}, nil
	for _, probe in pairs(f.probes) do
		local mine = probe.peer_url == f.me.peer_urls[1]
		local member = facts.is_etcd(probe) and probe.cluster_id == lost.id and not (mine and f.data_dir.blank)
		if member and (mine or not never_started(probe) or not survivors.progress(run, probe).blank) then
			local one = { name = probe.name or probe.key, client_url = probe.client_url, mine = mine }
			one.member_id = probe.member_id
			table.insert(list, one)
			me = mine and one or me
		elseif not mine and (probe.incomplete or {}).cluster_id == lost.id then
			table.insert(list, { name = probe.name or probe.key, mine = false, why = probe.why })
		end
	end
	if f.data_dir.state == "member" and f.data_dir.cluster_id == lost.id and not f.data_dir.blank then
		if not me then
			me = { name = f.me.name, mine = true, why = "etcd is not running" }
			table.insert(list, me)
		end
		me.member_id = f.data_dir.member_id
	elseif f.data_dir.state == "unknown" and not me then -- it may hold the newest data
		table.insert(list, { name = f.me.name, mine = true, why = f.data_dir.why })
	end
	return list
end

-- (waits) Who is left, the highest revision first.
---@return Survivor[]
function survivors.rank(run, f, lost)
	local list = candidates(run, f, lost)
	tasks.map(list, function(one)
		if one.mine then one.log = datadir.extent(run.place) end
		local said, why = nil, one.why or "no client URL is known for this member"
		if one.client_url then said, why = survivors.status(run, one.client_url) end
		for key, value in pairs(said or { why = why }) do one[key] = value end
		return one
	end)
	ranking.sort(list)
	return list
end

---Completes a ranking with the revisions that members have reported only on their peer ports.
---@param list Survivor[]
---@param revisions table<string, integer>  by name
function survivors.add_revisions(list, revisions)
	for _, one in ipairs(list) do one.revision = one.revision or revisions[one.name] end
	ranking.sort(list)
end

return survivors
