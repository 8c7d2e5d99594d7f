-- operation_lock.lua - the cluster-wide lock that lets one disruptive operation run at a time.
--
-- The lock is a leased key. It is called "upgrade" because earlier releases take that key to upgrade etcd. They revoke
-- it unless its `name` is a member's, so a holder that is not a member borrows the name of one.
--
-- Under NOSPACE etcd grants no lease. The members then take turns by the clock of one of them: an operation may start
-- only early in its member's time slot, and only if no member reports a defragmentation. That needs no write, and a
-- holder that dies leaves nothing behind.
--
-- A repair takes neither a lease nor a slot under an alarm, CORRUPT included: the safety gate keeps two repairs apart.
--
-- Once a member only has to come back, the lock is released if any other member stops working. The operation may depend
-- on that member, and whatever restores it must not wait. No other operation starts, since all need it healthy.
-- SPDX-License-Identifier: MIT
local tables = require "util.tables"
local task = require "core.task"
local backend = require "etcd.backend"
local cleanup = require "util.cleanup"
local clusters = require "facts.clusters"
local gateway = require "etcd.gateway"
local plans = require "sdk.plan"
local lease = require "etcd.lease"
local tasks = require "util.task"

---@alias OperationKind "defrag"|"upgrade"|"resize"|"restart"|"repair"|"rollout"

---@class LockRequest
---@field timeout number?  seconds after which the lock is no longer renewed; default 600
---@field manual boolean?  the holder is a command, not the node's supervisor
---@field member Id?  the member to be disrupted; without it the lock is unavailable under NOSPACE

---@class OperationLock
---@field package seat Lease
---@field package via Via
---@field package deadline number
---@field package start_by number?  under NOSPACE
---@field package renewal Task?  nil if the lock has no lease
---@field package others string[]  the client URLs of the members that the operation leaves alone
---@field relaxed boolean?  the member only has to come back
local Lock = {}
Lock.__index = Lock

local operation_lock = {}

local KEY = "upgrade"
local TTL, RENEW_INTERVAL, REQUEST_TIMEOUT, DEFAULT_TIMEOUT = 15, 3, 2, 600 -- seconds
local SLOT, START_WITHIN, CLOCK_INTERVAL = 4, 2.5, 0.25 -- seconds; a slot is entered during its first second
local ACTIVITY = {
	defrag = "defragmenting etcd", upgrade = "upgrading etcd", resize = "resizing the cluster",
	restart = "restarting etcd", repair = "repairing its member", rollout = "restarting etcd",
}

local function through(via, endpoint)
	return setmetatable({ endpoints = { endpoint } }, { __index = via })
end

-- Tries each member in turn, because the operation itself blocks, stops or removes one.
local function on_any_member(via, request)
	for _, endpoint in ipairs(via.endpoints) do
		if tasks.within(REQUEST_TIMEOUT, request, through(via, endpoint)) ~= nil then return end
	end
end

local function revoke(lock)
	local id = lock.seat.id
	lock.seat.id = nil
	if not id then return end
	cleanup.task(function()
		on_any_member(lock.via, function(via) return gateway.call(via, "/lease/revoke", { ID = id }) end)
	end)
end

local function others_serve(lock)
	return tasks.map(lock.others, function(endpoint)
		local value, message = tasks.within(REQUEST_TIMEOUT, lease.read, through(lock.via, endpoint), lock.seat.key)
		return value ~= nil or nil, message
	end) ~= nil
end

-- One failed read may be a leader election.
local function keep_alive(lock)
	local failures = 0
	while lock.seat.id and task.now() < lock.deadline do
		task.sleep(RENEW_INTERVAL)
		on_any_member(lock.via, function(via) return lease.renew(lock.seat, via) end)
		failures = lock.relaxed and not others_serve(lock) and failures + 1 or 0
		if failures > 1 then return revoke(lock) end
	end
end

---Returns whether the operation may continue: the lock is still held, judging by the local clock, or no longer needed.
---@return boolean
function Lock:held()
	return task.now() < self.deadline and (not self.renewal or self.relaxed or lease.held(self.seat))
end

---Notes that the member only has to come back. From now on the lock is released if another member stops working.
function Lock:relax()
	self.relaxed = true
end

---Lets other nodes take the lock while the member has yet to come back. Does not wait.
function Lock:yield()
	self.relaxed = true
	if self.renewal then self.renewal:cancel() end
	revoke(self)
end

---Returns whether a defragmentation may be requested now. Under NOSPACE it must be visible before the next time slot.
---@return boolean
function Lock:may_start()
	return self:held() and task.now() < (self.start_by or math.huge)
end

---Releases the lock in the background, so it can be called from a task that is being cancelled.
function Lock:release()
	self.deadline = 0
	self:yield()
end
Lock.__close = Lock.release

local function describe(holder)
	return ("%s is %s, and only one maintenance operation runs at a time"):format(holder.node or holder.name,
		ACTIVITY[holder.operation or "upgrade"] or "doing maintenance")
end

local function member_name(f, kind, request)
	local members = f.cluster.members
	for _, member in ipairs(kind == "repair" and members or {}) do -- a repair removes its own member
		if member.id ~= request.member then return member.name end
	end
	local own = f.me.running and clusters.find(members, f.me.running.member_id)
	return (own or clusters.find(members, f.cluster.leader) or members[1]).name
end

-- A supervisor never requests the lock while it holds it, so one in its name was left by an earlier attempt or process.
-- The command `repair` suspends its node's supervisor, which then cannot continue a repair of its own.
local function is_abandoned(holder, f, kind, request)
	if not tables.find(f.cluster.members, "name", holder.name) then return true end
	return (holder.node or holder.name) == f.me.name and not holder.manual
		and (not request.manual or kind == "repair" and holder.operation == kind)
end

-- A defragmentation outlives a holder that dies, has no lease under NOSPACE, or may have been started with etcdctl.
local function defragmenting(via)
	for endpoint, metrics in pairs(backend.metrics(via)) do
		if metrics.defragmenting then return ("the etcd member at %s is being defragmented"):format(endpoint) end
		if metrics.timed_out then
			return ("%s/metrics timed out, which can mean that the member is being defragmented; waiting "
				.. "until it responds"):format(endpoint)
		end
	end
end

-- Returns the second of the day on the member with the lowest URL, so that clock skew between nodes does not matter.
local function shared_clock(via)
	local endpoint = via.endpoints[1]
	for _, other in ipairs(via.endpoints) do endpoint = other < endpoint and other or endpoint end
	local response, message = gateway.request(via, endpoint, { url = endpoint .. "/version", method = "GET" })
	local hour, minute, second = (response and response.headers.date or ""):match "(%d+):(%d+):(%d+)"
	if not hour then
		return nil, message or ("cannot read etcd's clock: the response from %s/version has no Date header; check for a "
			.. "proxy that removes the header"):format(endpoint)
	end
	return 3600 * tonumber(hour) + 60 * tonumber(minute) + tonumber(second)
end

-- Waits for a member's time slot. Returns the time by which its operation must have started.
local function await_slot(via, members, id)
	if #members == 1 then return math.huge end
	local cycle, offset = SLOT * #members, 0
	for _, member in ipairs(members) do offset = offset + (member.id < id and SLOT or 0) end
	local deadline = task.now() + 2 * cycle
	while task.now() < deadline do
		local requested, second, message = task.now(), shared_clock(via)
		if not second then return nil, message end
		local remaining = (offset - second) % cycle
		if remaining == 0 then return requested + START_WITHIN end
		task.sleep(math.max(remaining - 1, CLOCK_INTERVAL))
	end
	return nil, ("etcd responds too slowly to coordinate maintenance during the NOSPACE alarm (tried for %d s); check the "
		.. "load on the members"):format(2 * cycle)
end

---@return string?
local function blocking_alarm(cluster, request)
	for _, alarm in ipairs(cluster.alarms) do
		if alarm.alarm ~= "NOSPACE" or not request.member then
			return ("etcd alarm %s is active; run etcd-bootstrap diagnose to see how to clear it"):format(alarm.alarm)
		end
	end
end

---Returns a lock that excludes nobody, for an operation that needs only its timeout.
---@param request LockRequest
---@return OperationLock
function operation_lock.none(request)
	return setmetatable({ seat = {}, deadline = task.now() + (request.timeout or DEFAULT_TIMEOUT) }, Lock)
end

---@return OperationLock?, string?, Code?
local function without_lease(via, request)
	local obstacle = defragmenting(via)
	if obstacle then return nil, obstacle, "conflict" end
	return (operation_lock.none(request))
end

---Takes the lock if it is free, and renews it in the background. The caller need not be a member.
---@param run Run
---@param f Facts
---@param kind OperationKind
---@param request LockRequest
---@return OperationLock?, string?, Code?  "conflict" if another operation or an alarm is in the way
function operation_lock.acquire(run, f, kind, request)
	if not f.cluster then return nil, plans.no_cluster(f), "quorum" end
	local via, seat = gateway.via(run, f.cluster), lease.new(run.policy.keep, KEY)
	if kind == "repair" and f.cluster.alarms[1] then return without_lease(via, request) end
	local holder, lease_id, read_code = lease.read(via, seat.key)
	if holder == nil then return nil, lease_id, read_code end
	if holder and not is_abandoned(holder, f, kind, request) then return nil, describe(holder), "conflict" end
	local obstacle, start_by = blocking_alarm(f.cluster, request), nil
	if not obstacle and f.cluster.alarms[1] then
		start_by, obstacle = await_slot(via, f.cluster.members, request.member)
		-- The alarm may have been cleared meanwhile, and the key taken.
		obstacle = obstacle or not holder and operation_lock.in_progress(run, f.cluster) or nil
	end
	obstacle = obstacle or defragmenting(via)
	if obstacle then return nil, obstacle, "conflict" end
	if holder then gateway.call(via, "/lease/revoke", { ID = lease_id }) end

	local deadline = task.now() + (request.timeout or DEFAULT_TIMEOUT)
	local lock = setmetatable({ seat = seat, via = via, deadline = deadline, start_by = start_by }, Lock)
	if start_by then return lock end
	seat.name, seat.seconds = member_name(f, kind, request), TTL
	local taken, message, code = lease.take(seat, via,
		{ name = seat.name, node = f.me.name, operation = kind, manual = request.manual })
	if not taken then return nil, message or "another node started a maintenance operation first", code or "conflict" end
	lock.others = {}
	for _, probe in pairs(f.probes) do
		local other = probe.verdict == "quorum" and probe.member_id ~= request.member
		if other then table.insert(lock.others, probe.client_url) end
	end
	lock.renewal = task.spawn(keep_alive, lock)
	return lock
end

---Describes the operation that holds the lock, or why that is unknown. Returns nil if the lock is free.
---@param run Run
---@param cluster Cluster
---@return string?
function operation_lock.in_progress(run, cluster)
	local holder, message = lease.read(gateway.via(run, cluster), lease.key(run.policy.keep, KEY))
	if holder == nil then return "cannot check whether another node is doing maintenance: " .. message end
	return holder and tables.find(cluster.members, "name", holder.name) and describe(holder) or nil
end

---(waits) Sets `f.maintenance`, which tells a planned restart from a failure. A healthy cluster is not asked.
---@param run Run
---@param f Facts
function operation_lock.observe(run, f)
	local down = f.cluster and tables.any(clusters.voters(f.cluster), function(member)
		return not clusters.answered(member, f.probes, "quorum")
	end)
	f.maintenance = down and tasks.within(REQUEST_TIMEOUT, operation_lock.in_progress, run, f.cluster) or nil
end

return operation_lock
