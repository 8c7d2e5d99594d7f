-- Applies Raft entries to a copy of a database, with a temporary etcd.
--
-- The copy becomes one member of a cluster of two, on Unix sockets in a private directory. This module acts as the
-- other member, the leader, and sends the entries over etcd's peer protocol. The scratch member never leads, so it
-- serves no client, expires no lease, raises no alarm and needs no credentials.
--
-- Invariant: `finish` returns a database only if it has applied every request that was sent, once and in order. The
-- last entry removes the member, so a database that records the removal contains all the entries before it.
-- SPDX-License-Identifier: MIT
local database = require "etcd.storage.database"
local datadir = require "etcd.storage.datadir"
local etcd = require "core.etcd"
local etcd_version = require "etcd.version"
local etcdutl = require "restore.etcdutl"
local fs = require "core.fs"
local garbage = require "util.garbage"
local http = require "core.http"
local installer = require "etcd.storage.installer"
local json = require "core.json"
local proc = require "core.proc"
local protobuf = require "etcd.protobuf"
local tables = require "util.tables"
local task = require "core.task"
local textfile = require "util.textfile"
local workspace = require "etcd.storage.workspace"

local scratch_etcd = {}

local ETCD_TIMEOUT = 900 -- seconds to start or to apply one batch
local COMPACTION_TIMEOUT = 60 -- seconds
local MIN_POLL, MAX_POLL = 0.005, 0.1 -- seconds
local BATCH_BYTES, BATCH_ENTRIES = 2 << 20, 4096
local RETAINED_ENTRIES = 32 -- in etcd's memory once applied; by default there are thousands, of any size
local COMPACTION_BATCH = 10000 -- keys between two of etcd's pauses

-- etcd takes the host and port of a unix:// URL as the name of a socket in its working directory.
local PEER, LEADER_PEER, CLIENT, METRICS = "localhost:1", "localhost:2", "localhost:3", "localhost:4"
local NAME = "replay"
local CLUSTER = ("leader=unix://%s,%s=unix://%s"):format(LEADER_PEER, NAME, PEER)
local CLUSTER_ID, MEMBER_IDS = etcd.identify({
	{ name = "leader", peer_urls = { "unix://" .. LEADER_PEER } }, { name = NAME, peer_urls = { "unix://" .. PEER } },
}, NAME)
local LEADER, MEMBER = tonumber(etcd.hex(MEMBER_IDS[1]), 16), tonumber(etcd.hex(MEMBER_IDS[2]), 16)
local PEER_HEADERS = {
	["X-Etcd-Cluster-ID"] = etcd.hex(CLUSTER_ID), ["X-Server-From"] = etcd.hex(MEMBER_IDS[1]),
	["X-Server-Version"] = "3.4.0", ["X-Min-Cluster-Version"] = "3.0.0",
}

local RESTORED_TERM, RESTORED_INDEX = 1, 2 -- of the last entry that etcdutl writes
local TERM = RESTORED_TERM + 1
local NORMAL, CONF_CHANGE = protobuf.encode(0, TERM), protobuf.encode(1, TERM) -- type and term of a raftpb.Entry
local INDEX, DATA = 3, 4 -- its other fields
local REMOVE_NODE = 1 -- raftpb.ConfChangeType
local MSG_APP = 3 -- raftpb.MessageType
local ENTRIES, COMMIT = 7, 8 -- fields of raftpb.Message
local REMAINING_TTL = 3 -- field of leasepb.Lease
local APPLIED, REVISION = "etcd_server_proposals_applied_total", "etcd_debugging_mvcc_current_revision"

---A running scratch etcd, for use by one task. Closing it kills the process and leaves its directory.
---After a failure, every method fails.
---@class ScratchEtcd
---@field package binary string
---@field package dir string  the path of `workspace`
---@field package workspace Workspace
---@field package child Child
---@field package batch string[]  the encoded entries after `sent`, in pieces
---@field package batch_bytes integer
---@field package last integer  index of the last entry in the batch
---@field package sent integer  index of the last entry that etcd has received
---@field package applied integer  index up to which etcd is known to have applied
---@field package failure {message: string, code: Code}?
local ScratchEtcd = {}
ScratchEtcd.__index = ScratchEtcd

function ScratchEtcd:__close()
	local _ <close> = self.workspace
	self.child:kill "KILL"
end

---@param action string  for the error message
---@return string? stdout, string?, Code?
local function run_etcdutl(action, path, ...)
	local output, message, code = etcdutl.run(path, { ... })
	return output, message and ("etcdutl %s failed on %s: %s"):format(action, path, message), code
end

-- Before cluster version 3.6, checkpoints are stored only with a flag. Without it, a stored one would outlast the
-- lease's renewal. If the database has none, the worst case is the full TTL.
local function has_checkpoints(path)
	local found = false
	database.each(path, "lease", function(_, lease)
		found = ((protobuf.decode(lease) or {})[REMAINING_TTL] or 0) ~= 0
		return not found
	end)
	return found
end

---@param version string?  of etcd
---@param source string  the database
local function configuration(version, source)
	local settings = {
		name = NAME, ["data-dir"] = ".", ["initial-cluster"] = CLUSTER, logger = "zap", ["log-level"] = "panic",
		["listen-peer-urls"] = "unix://" .. PEER, ["initial-advertise-peer-urls"] = "unix://" .. PEER,
		["listen-client-urls"] = "unix://" .. CLIENT, ["advertise-client-urls"] = "unix://" .. CLIENT,
		["listen-metrics-urls"] = "unix://" .. METRICS,
		["quota-backend-bytes"] = -1, -- the original quota acts through the replayed alarms
		["pre-vote"] = true, -- or an idle member would raise its term and ignore further entries
		["election-timeout"] = 500, -- etcd extends every lease that is shorter than 1.5 times this
		["unsafe-no-fsync"] = true, ["max-wals"] = 1, ["snapshot-count"] = RETAINED_ENTRIES,
	}
	-- etcd ignores names that it does not know, but 3.6 refuses an old and a new name together.
	if etcd_version.at_least(version, "3.6") then
		settings["snapshot-catchup-entries"] = RETAINED_ENTRIES
		settings["compaction-batch-limit"] = COMPACTION_BATCH
	else
		settings.SnapshotCatchUpEntries = RETAINED_ENTRIES -- 3.4 and early 3.5
		settings["experimental-snapshot-catch-up-entries"] = RETAINED_ENTRIES
		settings["experimental-compaction-batch-limit"] = COMPACTION_BATCH
	end
	if not etcd_version.at_least(database.cluster_version(source), "3.6") and has_checkpoints(source) then
		settings["experimental-enable-lease-checkpoint"] = true
		settings["experimental-enable-lease-checkpoint-persist"] = true
	end
	return json.encode(settings)
end

---@param self ScratchEtcd
---@return nil, string, Code
local function fail(self, code, cause)
	self.child:kill "KILL"
	self.failure = self.failure or { message = ("the scratch etcd (%s) %s"):format(self.binary, cause), code = code }
	return nil, self.failure.message, self.failure.code
end

---@param child Child  one that has exited
local function exit_cause(child)
	local result, output = child:wait(), child:tail()
	local line = output:match "panic: [^\n]*" or output:match "fatal error: [^\n]*" or textfile.last_line(output)
	local record = line and json.decode(line)
	if type(record) == "table" and type(record.msg) == "string" then
		line = type(record.error) == "string" and record.msg .. ": " .. record.error or record.msg
	end
	local ending = result.signal and "was killed by signal " .. result.signal or "exited with status " .. result.status
	return line and ending .. ": " .. line or ending
end

---(waits) Calls `attempt` until it returns a result. Fails if etcd exits or the timeout passes.
---@param self ScratchEtcd
---@param goal string  completes "did not ..."
---@param attempt fun(): any, string?
---@return any, string?, Code?
local function await(self, goal, attempt)
	if self.failure then return fail(self) end
	local deadline, delay = task.now() + ETCD_TIMEOUT, MIN_POLL
	while true do
		local running = self.child:kill(0)
		local result, message = attempt()
		if result then return result end
		if not running then return fail(self, "spawn", exit_cause(self.child)) end
		if task.now() > deadline then
			local detail = message and ": " .. message or ""
			return fail(self, "timeout", ("did not %s within %d s%s"):format(goal, ETCD_TIMEOUT, detail))
		end
		task.sleep(delay)
		delay = math.min(2 * delay, MAX_POLL)
	end
end

---(waits) Returns the value of a gauge. It is printed as a float, with enough digits to be exact below 2^53.
---@param self ScratchEtcd
---@return integer?, string?, Code?
local function gauge(self, name)
	local response, message, code = await(self, "serve its metrics", function()
		return http.request { url = "http://localhost/metrics", socket = self.dir .. "/" .. METRICS }
	end)
	if not response then return nil, message, code end
	local text = response.body:match("\n" .. name .. " (%S+)")
	local value = text and tonumber(text)
	if value and value < 2 ^ 53 then return math.tointeger(value) end
	return fail(self, "parse", ("reports no exact value for the metric %s (got %s)"):format(name, text or "none"))
end

---(waits)
---@param self ScratchEtcd
---@return true?, string?, Code?
local function await_applied(self, index)
	return await(self, "apply the entries", function()
		if self.applied < index then self.applied = gauge(self, APPLIED) or self.applied end
		return self.applied >= index
	end)
end

---@param self ScratchEtcd
local function append(self, kind, data)
	self.last = self.last + 1
	local head = kind .. protobuf.field(INDEX, self.last) .. protobuf.prefix(DATA, #data)
	table.insert(self.batch, protobuf.prefix(ENTRIES, #head + #data) .. head)
	table.insert(self.batch, data)
	self.batch_bytes = self.batch_bytes + #data
end

---(waits) Sends the batch as committed entries. Raft ignores entries that it already has, so a retry is harmless.
---@param self ScratchEtcd
---@return true?, string?, Code?
local function flush(self)
	local previous, last = self.sent, self.last
	if last == previous then return true end
	local previous_term = previous == RESTORED_INDEX and RESTORED_TERM or TERM
	table.insert(self.batch, 1, protobuf.encode(MSG_APP, MEMBER, LEADER, TERM, previous_term, previous))
	table.insert(self.batch, protobuf.field(COMMIT, last))
	local body = table.concat(self.batch)
	local response, message, code = await(self, "accept the entries", function()
		return http.request { url = "http://localhost/raft", socket = self.dir .. "/" .. PEER, method = "POST",
			headers = PEER_HEADERS, body = body, timeout = 60 }
	end)
	if not response then return nil, message, code end
	if response.status ~= 204 then
		return fail(self, "http", ("rejected the entries with HTTP status %d: %s"):format(response.status,
			response.body:match "[^\n]*"))
	end
	self.sent, self.batch, self.batch_bytes = last, {}, 0
	return true
end

---(waits) Returns once etcd has applied every request.
---@param self ScratchEtcd
---@return true?, string?, Code?
local function drain(self)
	local ok, message, code = flush(self)
	if not ok then return nil, message, code end
	return await_applied(self, self.sent)
end

---(waits) Queues requests. At most one batch is held here, and etcd has at most two that it has not applied.
---@param requests string[]  encoded InternalRaftRequests, in the order of the log
---@return true?, string?, Code?
function ScratchEtcd:send(requests)
	if self.failure then return fail(self) end
	for _, request in ipairs(requests) do
		append(self, NORMAL, request)
		if self.batch_bytes >= BATCH_BYTES or self.last - self.sent >= BATCH_ENTRIES then
			local previous = self.sent
			local ok, message, code = flush(self)
			if ok then ok, message, code = await_applied(self, previous) end
			if not ok then return nil, message, code end
			garbage.limit()
		end
	end
	return true
end

---(waits) Returns the revision after all the requests so far.
---@return integer?, string?, Code?
function ScratchEtcd:revision()
	local ok, message, code = drain(self)
	if not ok then return nil, message, code end
	return gauge(self, REVISION) -- in a request of its own, because etcd does not collect its metrics atomically
end

---(waits) Applies the remaining requests and stops etcd. Returns the path of the database, which has not been synced.
---A compaction that needs more than another minute is left for the next etcd to complete.
---@return string?, string?, Code?
function ScratchEtcd:finish()
	local path = datadir.at(self.dir).database
	local ok, message, code = drain(self)
	if not ok then return nil, message, code end
	local deadline = task.now() + COMPACTION_TIMEOUT
	ok, message, code = await(self, "compact", function()
		return not database.compacting(path) or task.now() > deadline
	end)
	if not ok then return nil, message, code end
	append(self, CONF_CHANGE, protobuf.encode(0, REMOVE_NODE, MEMBER))
	ok, message, code = flush(self)
	if not ok then return nil, message, code end
	ok, message, code = await(self, "commit its database", function() return database.removed(path, MEMBER_IDS[2]) end)
	if not ok then return nil, message, code end
	fail(self, "usage", "has already finished")
	self.child:wait()
	return self.workspace:reword(path)
end

---(waits) Frees the unused pages of the finished database. This needs room for a copy of the rest; after a failure the
---database is as it was.
---@return true?, string?, Code?
function ScratchEtcd:defragment()
	local place = datadir.at(self.dir)
	installer.remove_tree(place.wal)
	local output, message, code = run_etcdutl("defrag", place.database, "defrag", "--data-dir=" .. self.dir)
	return output and true, self.workspace:reword(message), code
end

---(waits) Starts etcd on a copy of a database. etcdutl makes the copy. `dir` also needs room for the
---requests of 30 s, which is how often etcd purges its WAL.
---@param source string  a snapshot or a database; it is only read, and its checksum is not verified
---@param dir string  to work in; it must not exist, and the caller removes it, also after a failure
---@param binary string  the path of etcd
---@param environment table<string, string>?  see etcd_version.environment
---@return ScratchEtcd?, string?, Code?
function scratch_etcd.start(source, dir, binary, environment)
	if fs.stat(dir) then return nil, ("cannot start a scratch etcd in %s: it already exists"):format(dir), "conflict" end
	local space, message, code = workspace.create(dir)
	if not space then return nil, message, code end
	local self, revision, ok
	local _ <close> = setmetatable({}, { __close = function()
		local _ <close> = not revision and (self or space)
	end })
	dir = space.path
	ok, message, code = run_etcdutl("snapshot restore", source, "snapshot", "restore", source, "--skip-hash-check",
		"--data-dir=" .. dir, "--name=" .. NAME, "--initial-cluster=" .. CLUSTER, "--initial-cluster-token=" .. NAME,
		"--initial-advertise-peer-urls=unix://" .. PEER)
	if not ok then return nil, space:reword(message), code end
	ok, message, code = fs.write(dir .. "/etcd.json", configuration(etcd_version.of(binary, environment), source))
	if not ok then return nil, message, code end
	local env = tables.copy(environment or {})
	env.NOTIFY_SOCKET = false
	binary = binary:find "^[^/]+/" and fs.cwd() .. "/" .. binary or binary -- it runs in another directory
	-- With a configuration file, etcd ignores inherited variables and the flags of a wrapper script.
	local child, spawn_error, spawn_code = proc.spawn { binary, "--config-file=etcd.json", dir = dir, kept = true,
		stdout = "null", stderr = "memory", env = env }
	if not child then return nil, spawn_error, spawn_code end
	self = setmetatable({ binary = binary, dir = dir, workspace = space, child = child, batch = {}, batch_bytes = 0,
		last = RESTORED_INDEX, sent = RESTORED_INDEX, applied = RESTORED_INDEX }, ScratchEtcd)
	revision, message, code = self:revision()
	return revision and self, message, code
end

---(waits) Checks the integrity of a database that no etcd has open, and returns the revision that etcdutl finds in it.
---@param path string
---@return integer?, string?, Code?
function scratch_etcd.verify(path)
	local output, message, code = run_etcdutl("snapshot status", path, "snapshot", "status", path, "--write-out=json")
	if not output then return nil, message, code end
	return math.max(1, math.tointeger(tonumber(output:match '"revision":%s*(%d+)')) or 0)
end

return scratch_etcd
