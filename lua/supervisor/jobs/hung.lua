-- hung.lua - keep.restart_hung: detects a local etcd that has stopped responding.
--
-- A timeout justifies killing etcd only if this process ran WAKEUPS times while the request was waiting. On a starved
-- node, the timeout grows until that is so. Load therefore delays the restart of a hung etcd, but cannot prevent it.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local task = require "core.task"
local clusters = require "facts.clusters"
local disruption = require "operations.disruption"
local job = require "supervisor.job"
local maintenance = require "config.maintenance"
local reprobe = require "reconcile.observe.reprobe"
local supervised = require "reconcile.supervised"

---@class HungJob : Job
---@field private tracker Tracker
---@field private cluster_id Id?  set once the current etcd process has been healthy
---@field private since number?  when it became unresponsive, on the monotonic clock
---@field private timeout number?  seconds for the next final probe, if the last one was too short for the load
local hung = job.class(function(services)
	return { tracker = services.operations:track("restart", "restart etcd") }
end)
function hung.needs_policy(policy) return policy.keep.restart_hung end

local STALE_AFTER = 900 -- seconds without a write after which a temporary file is a leftover
local MIN_TIMEOUT = 2 -- seconds; timeouts in the wrong unit must not make a healthy etcd look hung
local TICK, WAKEUPS = 0.1, 10 -- seconds between wake-ups, and how many a request must outlast
local MAX_GROWTH = 4 -- of the timeout per probe, so that a single long stall does not cause an equally long probe

-- The files that etcd keeps in member/snap during these activities, whoever requested them.
local TEMPORARY_FILES = {
	["^db%.tmp"] = "defragmentation", ["^tmp"] = "snapshot transfer", ["%.snap%.db$"] = "snapshot transfer",
}

-- An error response or a rejected TLS handshake is a response too.
local function is_unresponsive(f)
	local probe = clusters.probe_at(f, f.me.peer_urls[1])
	if not probe or probe.cluster_id or probe.version then return false end
	return probe.verdict == "refused" or probe.verdict == "unknown" and probe.code == "timeout"
end

local function is_refused(f)
	return clusters.probe_at(f, f.me.peer_urls[1]).verdict == "refused"
end

local function activity(services)
	local operation, dir = services.operations.current, services.run.place.snap
	local requested = operation and operation.tracker.kind == "defrag" and not operation.lock.relaxed
	if requested and not services.etcd:is_suspended() then return "defragmentation" end
	for _, name in ipairs(dir and fs.list(dir) or {}) do
		for pattern, what in pairs(TEMPORARY_FILES) do
			local stat = name:find(pattern) and fs.stat(dir .. "/" .. name)
			if stat and task.time() - stat.mtime < STALE_AFTER then return what end
		end
	end
end

---(waits) Returns what killing etcd would cost; see precondition.cost_of_remedy. A refused connection may mean that
---this node probes the wrong port, so then the other members must confirm it.
---@private
function hung:cost(f)
	local services = self.services
	if f.cluster and self.cluster_id and f.cluster.id ~= self.cluster_id then return nil end
	if not f.cluster and is_refused(f) then return nil end
	return disruption.cost_of_remedy(services.run, f, f.data_dir.member_id or services.history.member)
end

---(waits) Returns the reason for a restart, if one is due, and its cost.
---@private
function hung:restart_reason(f)
	if not is_unresponsive(f) then
		self.since, self.timeout = nil, nil
		return self.tracker:wait(nil)
	end
	local services = self.services
	local busy = not self.cluster_id and not services.etcd:is_suspended() and "start-up" or activity(services)
	local cost = not busy and self:cost(f) or nil
	self.since = cost and (self.since or f.clock)
	local plan, message = maintenance.decide(services.policy, "restart_hung", f,
		{ unresponsive_for = f.clock - (self.since or f.clock), activity = busy, needed = not busy and not cost })
	if plan and plan.action == "restart" then
		local obstacle, cause = services.rolling:start_obstacle(f, { remedy = true })
		if obstacle then return self.tracker:wait(obstacle, "warn", cause) end
		return cost and plan.reason, cost
	end
	self.tracker:wait(message or plan and plan.reason, "warn", plan and plan.cause)
end

---(waits) Probes again. Also returns the longest time that WAKEUPS consecutive wake-ups of this process took meanwhile.
---A shorter timeout can expire however healthy etcd is, as on a host that is swapping.
---@return Facts, number
local function last_probe(run, f, timeout)
	local times, longest = { task.now() }, 0
	local function record_wakeup()
		times[#times + 1] = task.now()
		longest = math.max(longest, times[#times] - times[math.max(1, #times - WAKEUPS)])
	end
	local ticker = task.spawn(function()
		while task.sleep(TICK) do record_wakeup() end
	end)
	local _ <close> = setmetatable({}, { __close = function() ticker:cancel() end })
	local fresh = reprobe(run, f, { min_timeout = timeout })
	record_wakeup()
	return fresh, longest
end

local function finish_restart(operation, healthy)
	if operation and healthy then
		operation:finish(true, "the hung etcd was restarted and is healthy")
	elseif operation and not operation.lock:held() then
		operation:finish(false, "the hung etcd was killed, but the new process did not become healthy in time; look for "
			.. "etcd's errors earlier in this log")
	end
end

-- The lock is needed only for an etcd that refuses connections, but is still connected to the other members.
function hung:step(f)
	local services, healthy = self.services, supervised.healthy(f)
	if not services.policy.keep.restart_hung then
		self.cluster_id, self.since = nil, nil
		return self.tracker:reset()
	end
	if healthy then
		self.cluster_id = f.me.running.cluster_id
		self.tracker:forget()
	end
	finish_restart(self.tracker:current(), healthy)
	local reason, cost = self:restart_reason(f)
	local begin = reason and (cost == "nothing" or not is_refused(f)) and self.tracker.begin_remedy or self.tracker.begin
	local operation = reason and begin(self.tracker, f, reason, { member = services.history.member })
	if not operation then return end
	local confirmed
	local _ <close> = setmetatable({}, { __close = function() return confirmed or operation:cancel() end })
	local timeout = self.timeout or MIN_TIMEOUT
	local fresh, needed = last_probe(services.run, f, timeout)
	if not self:restart_reason(fresh) or not operation.lock:held() then return end
	if needed >= timeout then
		self.timeout = math.min(2 * needed, MAX_GROWTH * timeout)
		return self.tracker:wait("this node is overloaded, so a timeout does not show that etcd is hung; check its CPU "
			.. "load and free memory", "warn")
	end
	confirmed = true
	operation.lock:relax()
	services.etcd:restart(reason)
end

function hung:launch()
	self.cluster_id, self.since, self.timeout = nil, nil, nil
end

function hung:report()
	return self.tracker:report "look for etcd's errors in the service's log"
end

return hung
