-- The cluster that is archived: its clients, its faults, and a record of what it held.
-- SPDX-License-Identifier: MIT
local archived = require "spec.integration.archived"
local base64 = require "core.crypto".base64
local fs = require "core.fs"
local kept = require "spec.integration.kept"
local oracle = require "tools.chaos.scenarios.point_in_time.oracle"
local session = require "tools.chaos.archive.session"
local task = require "core.task"
local workload = require "tools.chaos.scenarios.point_in_time.workload"
local world = require "spec.integration.world"

local source = {}

local WRITERS, PAUSE = 2, 0.01 -- seconds between the requests of each
local QUOTA, BALLAST = 3 << 20, 300 << 10 -- bytes
local KEEP = '{ interval = 0.5, lease = 2, stop_timeout = 20, restart = { 0.2, 2 }, listen = "%s:2382" }'
local ETCD_SETTINGS = [[{ ETCD_HEARTBEAT_INTERVAL = "50", ETCD_ELECTION_TIMEOUT = "500", ETCD_BCRYPT_COST = "4",
	ETCD_STRICT_RECONFIG_CHECK = "false", ETCD_LOG_LEVEL = "error", ETCD_QUOTA_BACKEND_BYTES = "]] .. QUOTA .. '" }'

---A moment at which no client was writing.
---@class QuietPoint
---@field revision integer
---@field index integer
---@field time number
---@field accounts string[]

---@class ArchiveSource
---@field fleet ChaosFleet
---@field world table
---@field names string[]  of the current nodes
---@field root ArchiveSession
---@field keys table<integer, string[]>  by revision
---@field revisions integer[]  those in `keys`, in the order in which they were read
---@field quiet QuietPoint[]
---@field requests {succeeded: integer, denied: integer, failed: integer}
---@field private users any
---@field private passwords table<string, string>  by user
---@field private created integer  nodes
---@field private writers Task[]?
local Source = {}
Source.__index = Source

---Starts a node's supervisor, with its status pages.
---@param fleet ChaosFleet
---@param name string
---@param policy table  Lua source of further keys
function source.supervise(fleet, name, policy)
	local node = fleet:node(name)
	policy.keep, node.options = KEEP:format(node.address), { policy = policy }
	fleet:start(node)
end

local function revision_of(response)
	return math.tointeger(tonumber(response.header.revision))
end

function Source:record(revision)
	local lines = not self.keys[revision] and oracle.keys(self.root, revision)
	if lines and not self.keys[revision] then
		self.keys[revision] = lines
		table.insert(self.revisions, revision)
	end
	return self.keys[revision]
end

---@param user ArchiveSession?  without one, the request changes users or roles
function Source:request(user)
	local kind = user and math.random(10) or 1
	local client = kind > 6 and user or self.root
	local path, body = (kind == 1 and workload.account or workload.data)(client.user)
	if body.password and not self.users then return end
	local response, message = client:call(path, body)
	local outcome = response and "succeeded" or message:find "permission denied" and "denied" or "failed"
	self.requests[outcome] = self.requests[outcome] + 1
	if response and body.password then self.passwords[body.name] = body.password end
	if not response or not path:find "^kv/" then return end
	if math.random(3) == 1 then self:record(revision_of(response)) end
	if math.random(80) == 1 then
		self.root:call("kv/compaction", { revision = tostring(revision_of(response) - math.random(0, 60)) })
	end
end

function Source:resume()
	local writers = {}
	self.writers = writers
	for i = 1, WRITERS do
		writers[i] = task.spawn(function()
			while self.writers == writers do
				local name = workload.user()
				local user = self.passwords[name] and self.root:as(name, self.passwords[name]) or self.root
				for _ = 1, 10 do
					if self.writers == writers then self:request(user) end
					task.sleep(PAUSE)
				end
			end
			return true
		end)
	end
end

function Source:pause()
	local writers = self.writers
	self.writers = nil
	for _, writer in ipairs(writers or {}) do assert(writer:join()) end
end

---(waits) Lets the clients send this many more requests.
function Source:work(count)
	local function sent() return self.requests.succeeded + self.requests.denied + self.requests.failed end
	local target = sent() + count
	world.wait(function() return sent() >= target end, 30, "the clients make progress")
end

---(waits) Returns the revision of a write that follows all earlier ones.
function Source:write(key)
	return revision_of(self.root:must("kv/put", { key = base64(key), value = base64 "x" }))
end

-- A status is not atomic, and an expiring lease can still add a revision.
local function quiet_point(self)
	local url = self.root.urls[1]
	local member = session.new { url }
	local revision = self:write "quiet"
	archived.await(self.world, nil, revision)
	member:must("kv/range", { key = base64 "quiet" })
	local point = { revision = revision, time = task.time(),
		index = math.tointeger(tonumber(member:must("maintenance/status", {}).raftAppliedIndex)) }
	return revision_of(member:must("kv/range", { key = base64 "quiet" })) == revision and self:record(revision) and point
end

---(waits) Stops the clients until the archive has all their writes, and records everything.
function Source:rest()
	self:pause()
	local point = world.wait(function() return quiet_point(self) end, 30, "the revision stands still")
	point.accounts = oracle.accounts(self.root)
	table.insert(self.quiet, point)
	self:resume()
end

function Source:enable_auth()
	self.root:must("auth/user/add", { name = "root", password = session.ROOT_PASSWORD }, "already exists")
	self.root:must("auth/role/add", { name = "root" }, "already exists")
	self.root:must("auth/user/grant", { user = "root", role = "root" })
	self.root:must("auth/enable", {})
end

---(waits) Returns once every node is a voter that serves.
function Source:await_members()
	for i, name in ipairs(self.names) do
		local member = session.new { self.world:client(name) }
		world.wait(function() return kept.ready(self.world, name) end, 40, name .. " is ready")
		member:must("kv/range", { key = base64 "quiet" })
		self.root.urls[i] = member.urls[1]
	end
end

function Source:leader()
	return world.wait(function()
		for _, name in ipairs(self.names) do
			local status = session.new { self.world:client(name) }:call("maintenance/status", {})
			if status and status.leader == status.header.member_id then return name end
		end
	end, 20, "a member leads")
end

function Source:coordinator()
	return kept.keeper(self.world, table.concat(self.names, " "))
end

---(waits) Cuts the power of a node, and starts it again once the others have taken writes without it.
function Source:crash(name)
	self.fleet:power_off(name)
	self:write "crashed"
	self:work(60)
	source.supervise(self.fleet, name, {})
	self:await_members()
end

---(waits) Stops the services, the coordinator's first, and checks that the archive has the writes that followed that.
function Source:restart()
	local coordinator = self:coordinator()
	self.fleet:stop(coordinator)
	local revision = self:write "stopped"
	self.fleet:stop(table.concat(kept.others(table.concat(self.names, " "), coordinator), " "))
	archived.await(self.world, nil, revision)
	for _, name in ipairs(self.names) do source.supervise(self.fleet, name, {}) end
	self:await_members()
end

---(waits) Revokes every lease, including that of the cluster's life, and takes a backup on any node.
function Source:revoke_leases()
	archived.await(self.world, nil, self:write "revoked")
	for _, lease in ipairs(self.root:must("lease/leases", {}).leases) do
		self.root:must("lease/revoke", { ID = lease.ID }, "not found")
	end
	source.back_up(self.world, self.names[math.random(#self.names)])
end

---(waits) Replaces a node with a new one.
function Source:replace(old)
	self.created = self.created + 1
	local new, listed = "n" .. self.created, { { old, state = "dead" } }
	self.fleet:power_off(old)
	for i, name in ipairs(self.names) do
		self.names[i] = name == old and new or name
		table.insert(listed, self.names[i])
	end
	self.world:list(listed)
	source.supervise(self.fleet, new, {})
	self:await_members()
	self.fleet:wipe(self.fleet:node(old))
	self:make_room() -- the new member has applied the whole log, including what filled the others
end

---(waits) Exceeds the quota, takes a backup under the alarm, and follows etcd's procedure to clear it.
function Source:fill()
	local ballast = { key = base64 "ballast", value = base64(("x"):rep(BALLAST)) }
	world.wait(function()
		return select(2, self.root:call("kv/put", ballast)):find "database space exceeded"
	end, 30, "the quota is exceeded", 0.01)
	self:work(40)
	source.back_up(self.world, self.names[1])
	self:work(40)
	local revision = revision_of(self.root:must("kv/deleterange", { key = ballast.key }))
	self.root:must("kv/compaction", { revision = tostring(revision), physical = true }, "compacted")
	self:make_room()
	source.back_up(self.world, self.names[1])
end

---(waits) Defragments every member that is near the quota, and clears the alarms.
function Source:make_room()
	self:pause() -- or a request that has just exceeded the quota could raise the alarm again
	for _, url in ipairs(self.root.urls) do
		local member = session.new { url }
		world.wait(function()
			if tonumber(member:must("maintenance/status", {}).dbSize) < QUOTA // 2 then return true end
			member:must("maintenance/defragment", {})
		end, 20, url .. " has space again")
	end
	world.wait(function()
		local alarms = self.root:must("maintenance/alarm", { action = "GET" }).alarms or {}
		for _, alarm in ipairs(alarms) do
			self.root:must("maintenance/alarm", { action = "DEACTIVATE", memberID = alarm.memberID, alarm = alarm.alarm })
		end
		return not alarms[1]
	end, 20, "no alarm is left")
	self:resume()
end

---(waits) Takes a backup on a node, with retries.
---@param w table
---@param name string
function source.back_up(w, name)
	world.wait(function()
		local run = w:beside(name, "backup")
		return run:exit() == 0, run:log()
	end, 20, "a backup succeeds")
end

---(waits) Bootstraps three nodes, and starts the clients once the archive has begun.
---@param fleet ChaosFleet
---@param backup string  further fields of the policy key `backup`
---@param options {users: any}  whether the clients create users
---@return ArchiveSource
function source.start(fleet, backup, options)
	local w = fleet.world
	assert(fs.write(w.root .. "/password", session.ROOT_PASSWORD, { mode = "0600" }))
	w.etcd = { probe_timeout = "1", extra = ETCD_SETTINGS, user = '"root"',
		password_file = ("%q"):format(w.root .. "/password") }
	w.policy.backup = ("{ to = directory { path = %q }, continuous = 0.3, every = 4, keep = 1000, %s }")
		:format(w.root .. "/store", backup)
	local self = setmetatable({ fleet = fleet, world = w, names = { "n1", "n2", "n3" }, created = 3, root = session.new {},
		keys = {}, revisions = {}, quiet = {}, requests = { succeeded = 0, denied = 0, failed = 0 },
		users = options.users, passwords = {} }, Source)
	w:list(self.names)
	for _, name in ipairs(self.names) do source.supervise(self.fleet, name, {}) end
	self:await_members()
	archived.await_base(w, self:coordinator())
	for _ = 1, 60 do self:request() end
	self:resume()
	return self
end

return source
