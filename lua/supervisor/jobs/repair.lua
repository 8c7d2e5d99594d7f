-- repair.lua - keep.repair: rebuilds the local member when its data is wrong. operations/repair.lua has the procedure.
--
-- Beside a running etcd the job takes the lock and has etcd stopped. The state "boot" calls `prepare`, which moves the
-- data, and then joins as on any empty node. The lock is held until the new member is a voter, or another
-- member fails.
-- SPDX-License-Identifier: MIT
local log = require "core.log"
local task = require "core.task"
local backoff = require "util.backoff"
local clusters = require "facts.clusters"
local follower = require "restore.order.follower"
local job = require "supervisor.job"
local observe = require "reconcile.observe.observe"
local pending_launch = require "launch.pending"
local procedure = require "operations.repair"
local reprobe = require "reconcile.observe.reprobe"
local runs = require "reconcile.runs"
local supervised = require "reconcile.supervised"
local tables = require "util.tables"

---@class RepairJob : Job
---@field private tracker Tracker
---@field private pending {request: RepairRequest, member_id: Id?}?  what only the last etcd process could show
---@field private moved boolean?  the current operation has moved the data
---@field private refused boolean?  the rule leaves it to an operator
---@field private retry_at number  on the monotonic clock
---@field private backup BackupJob
---@field private backed_up number?  when the backup before the next repair was complete, on the monotonic clock
local repair = job.class(function(services, earlier_jobs)
	return { tracker = services.operations:track("repair", "repair the local member"), retry_at = 0,
		backup = earlier_jobs.backup }
end)
function repair.needs_policy(policy) return policy.keep.repair end

local START_TIMEOUT, RETRY_AFTER_ABORT, BACKUP_VALID = 10, 30, 3600 -- seconds
local IDLE_FACTOR = 10 -- a refused review may have hashed every member's keyspace; it is repeated this much later

local function thorough_run(services)
	return runs.observing(services.policy, services.state_dir.store,
		{ overrides = services.run.overrides, words = services.run.words })
end

---@private
function repair:permitted(run, f, request)
	local decision = procedure.review(run, f, request)
	self.refused, self.moved = decision.action == "refuse", nil
	return decision.action == "repair" or self.tracker:wait(decision.reason, "warn", decision.cause)
end

---@private
---@return Operation?
function repair:lock(f, request)
	return self.tracker:begin(f, request.reason, { member = (procedure.member(f) or {}).id })
end

-- Beside a running etcd ---------------------------------------------------------------------------

---(waits) Tries the command that would start the new member, and takes a backup. Returns whether both worked.
---@private
function repair:take_precautions(f)
	local _, launch, failure = pending_launch.of(self.services.run, f)
	if launch and not self.services.fallback:rejection(launch) then failure = self.services.rolling:try(launch) end
	local corrupt = tables.find(f.cluster.alarms, "alarm", "CORRUPT") -- rules out backups until this repair has ended
	if not failure and not corrupt and not (self.backed_up and task.now() < self.backed_up + BACKUP_VALID) then
		failure = self.backup:before_repair(f)
		self.backed_up = not failure and task.now() or nil
	end
	if not failure then return true end
	self.retry_at = math.max(self.retry_at, task.now() + RETRY_AFTER_ABORT)
	self.tracker:wait(failure, "warn")
end

---(waits) Probes again. Returns the request and the facts, if a repair is still needed and may begin.
---@private
---@return RepairRequest?, Facts
function repair:confirm(seen)
	local run = self.services.run
	local f = reprobe(run, seen)
	local request, began = procedure.needed(run, f), task.now()
	local permitted = request and self:permitted(run, f, request)
	self.retry_at = task.now() + IDLE_FACTOR * (task.now() - began)
	return permitted and request or nil, f
end

---@private
function repair:stop_etcd(seen)
	local run, request, f = self.services.run, self:confirm(seen)
	if not request or request.irreversible and not self:take_precautions(f) then return end
	local operation = self:lock(f, request)
	if not operation then return end
	local _ <close> = setmetatable({}, { __close = function() return self.pending or operation:cancel() end })
	if request.irreversible then request, f = self:confirm(self.services.history.facts) end
	if not request then return end
	local obstacle = procedure.hand_over(run, f, request, operation.lock)
	if obstacle then return self.tracker:wait(obstacle, "warn") end
	log.warn("stopping etcd to repair the local member: " .. request.reason)
	request.stopped, self.backed_up = true, nil
	self.pending = { request = request, member_id = f.data_dir.member_id }
	self.services.etcd:restart()
end

-- This also concludes a repair that the command or an earlier supervisor began, so it ignores keep.repair.
---@private
function repair:conclude(f)
	local run, operation = self.services.run, self.tracker:current()
	local record, own = procedure.last(run.state), f.me.running and f.me.running.member_id
	if not record or record.done or not own or own == record.member_id then return end
	if not f.cluster or f.paused or not supervised.healthy(f) then return end
	if clusters.divergence({ id = own }, f.probes) then return end
	f = reprobe(run, f)
	if not f.cluster then return end
	local ok, message = procedure.conclude(run, f, record)
	message = message or "the local member was rebuilt from the other members, and is a healthy voter"
	if operation then operation:finish(ok, message) else self.tracker:record(ok, message) end
end

function repair:step(f)
	self:conclude(f)
	local operation = self.tracker:current()
	self.pending = nil
	if operation and not self.moved then
		operation:cancel() -- a reload or a command came between the request and the stop
	elseif operation and not operation.lock:held() then
		operation:finish(false, "the new member did not become a healthy voter in time; the node keeps trying to join")
	end
	if self.tracker:current() then return end
	local inspected = f.me.running or f.data_dir.state == "member"
	if not self.services.policy.keep.repair or not inspected or not procedure.needed(self.services.run, f) then
		self.refused, self.backed_up = nil, nil
		return self.tracker:wait(nil)
	end
	if task.now() >= self.retry_at then self:stop_etcd(f) end
end

---@return RepairRequest?
local function request_after(exit)
	if exit.class == "data" then return { cause = "damaged", reason = "the local data is damaged: " .. exit.cause } end
	if exit.class ~= "inconsistent" then return nil end
	return { cause = "outvoted", unanimous = true,
		reason = "the local data failed etcd's initial corruption check, and all other members agree" }
end

function repair:exited(exit)
	local f, request = self.services.history.facts, request_after(exit)
	if not request or not self.services.policy.keep.repair or not f or not f.data_dir.member_id then return end
	self.pending = { request = request, member_id = f.data_dir.member_id }
	return true
end

-- While etcd is down ------------------------------------------------------------------------------

---@private
---@return RepairRequest?
function repair:request_for(f)
	local pending = self.pending
	if not self.services.policy.keep.repair then return nil end
	if pending and pending.member_id == f.data_dir.member_id then return pending.request end
	return procedure.damaged(self.services.run, f)
end

-- After a power cut the other members may need a moment. Returns the operation, or nil and what is still requested.
---@private
function repair:await_turn(run)
	return backoff.retry(task.now() + START_TIMEOUT, function()
		local f = observe.look(run)
		local request = self:request_for(f)
		local operation = request and self:permitted(run, f, request) and self:lock(f, request)
		local waits = request and not operation and not self.refused and not request.unanimous -- etcd's next start retries
		if waits and follower.learn(run, f) then return false end -- the issuer of an order waits for this node
		return waits and self.services.policy.interval, operation, request
	end)
end

---(waits) Moves wrong data aside. Called before etcd starts.
---@param f Facts
---@return Preparation?  with an obstacle if the data is damaged and cannot be repaired now
function repair:prepare(f)
	local request, operation = self:request_for(f), self.tracker:current()
	if not request then
		if operation and not self.moved then operation:cancel() end
		self.pending = nil
		return nil
	end
	if operation and self.moved then operation = operation:finish(false, "the new copy of the data is damaged too") end
	if request.cause == "damaged" then self.services.rolling:finish(false, request.reason) end -- it would hold the lock
	local run <close> = thorough_run(self.services)
	if not operation then operation, request = self:await_turn(run) end
	local moved, obstacle = nil, self.tracker.waiting
	if operation and request then moved, obstacle = procedure.move(run, request, operation.lock) end
	if operation and not moved then operation:finish(false, obstacle or "the data was left in place") end
	self.pending, self.moved = nil, moved ~= nil
	self.retry_at = moved and 0 or task.now() + RETRY_AFTER_ABORT * (1 + math.random())
	if moved or not request or request.cause ~= "damaged" then return {} end
	local function gone()
		local later <close> = thorough_run(self.services)
		local now = observe.look(later)
		return now.data_dir.state ~= f.data_dir.state or now.data_dir.incomplete ~= f.data_dir.incomplete
			or procedure.review(later, now, request).action == "repair"
	end
	return { obstacle = ("%s. It cannot be repaired automatically: %s"):format(request.reason, obstacle), gone = gone }
end

function repair:report()
	local report = self.tracker:report "run `etcd-bootstrap repair` on this node to see what prevents the repair"
	if self.refused and report.condition == "waiting" then report.condition, report.error = "failed", report.detail end
	return report
end

return repair
