-- termination.lua - on a termination notice, hands over leadership and has the member leave in time. A node that is
-- stopped without a notice stays a member.
-- SPDX-License-Identifier: MIT
local log = require "core.log"
local lazy = require "util.lazy"
local aws = lazy "cloud.aws.notices"
local clouds = lazy "cloud.rest.notices"
local clusters = require "facts.clusters"
local disruption = require "operations.disruption"
local guarded = require "script.guarded"
local job = require "supervisor.job"
local needed_voter = require "supervisor.needed_voter"
local runs = require "reconcile.runs"
local supervised = require "reconcile.supervised"
local task = require "util.task"
local throttle = require "util.throttle"

---@class TerminationJob : Job
---@field notice Notice?
---@field private source function?  the provider's own source of notices
---@field private leads boolean?  the local member is the leader
---@field private voter NeededVoter?  from the first pass on
---@field private held_at number?  when a pass last chose to extend the lifecycle hook, unless it was released since
---@field private error string?  why the last check failed
local termination = job.class()

local AHEAD = 600 -- seconds before the termination at which the member leaves; until then it may be called off
local HANDOVER = 10 -- seconds for the leadership to move
local DEADLINE_MARGIN, TIMEOUT, BOOT_TIMEOUT = 30, 30, 2 -- seconds
local HEARTBEAT_PERIOD = 10 -- seconds between extra heartbeats, at most; the first may take twice that
local UNATTENDED = 2 * runs.LONG_PASS_TIMEOUT -- seconds without a pass, after which a lifecycle hook may time out

---Seconds for which a lifecycle hook is held if the member cannot leave, and quorum does not need it. keep.resize may
---spend half of that waiting for a successor.
termination.HOLD = 600

-- By the first word of the inventory's source.
local SOURCES = {
	aws = function() return aws.look() end,
	azure = function() return clouds.azure() end,
	gcp = function() return clouds.google() end,
}

function termination.needs_policy(policy, f)
	if policy.notice ~= nil then return policy.notice ~= false end
	return SOURCES[f.inventory and f.inventory.source:match "^%a+"] ~= nil
end

local function validate(value)
	local valid = type(value) == "table" and type(value.why) == "string" and (value.at == nil or math.type(value.at))
		and (value.deadline == nil or math.type(value.deadline)) and (value.done == nil or type(value.done) == "function")
	if valid then return value end
	return nil, "expected the function to return nil or a table such as { at = UNIX_TIME, why = \"node drained\" }"
end

---@private
---@return Notice?, string?
function termination:query(f)
	local source = self.services.policy.notice
	if source == nil then
		self.source = SOURCES[f.inventory and f.inventory.source:match "^%a+"] or self.source -- discovery may have failed
		source = self.source
	end
	if not source then return nil end
	local notice, message = task.within(TIMEOUT, function()
		throttle.enter { retries = 0, delay = 1 } -- the next poll is soon enough
		return guarded.call("notice", source)
	end)
	if not notice then return nil, message end
	return guarded.read("notice", source, validate, notice)
end

---Returns whether the termination is near, and the leadership has had time to move.
---@return boolean
function termination:due()
	local since = self.notice and self.notice.since
	return since ~= nil and (not self.leads or task.now() - since > HANDOVER)
end

---Returns whether the member must leave now. With keep.resize it first waits for a successor, if there is time.
---@param f Facts
---@return boolean
function termination:must_leave(f)
	local notice = self.notice
	if not notice or not self:due() or not f.resize then return self:due() end
	local deadline = notice.deadline or not notice.busy and notice.at
	if deadline and deadline - task.time() <= DEADLINE_MARGIN + self.services.policy.keep.interval then return true end
	if notice.busy then return task.now() - notice.since >= termination.HOLD / 2 end -- the list may lag behind a hook
	return supervised.resize_state(f) ~= "leaving"
end

---Tells the provider, once, that the instance may be terminated. Returns true if it is too early for that. After a
---failure, a lifecycle hook stays in this job's care, because quorum may come to need the member.
---@return boolean?
function termination:release()
	local notice = self.notice
	if not notice or not notice.done or notice.finished then return end
	notice.finished, self.held_at = true, nil
	local ok, message = task.within(TIMEOUT, guarded.call, "notice.done", notice.done)
	if ok and message == "early" then
		if self.once("early", true) then log.info "waiting for the termination lifecycle hook to open" end
		notice.finished = nil
		return true
	end
	if not ok and notice.quorum_hold then notice.finished = nil end
	if self.once("done", not ok and message or nil) then
		log.warn("cannot acknowledge the termination notice, so the instance may be terminated late: " .. message)
	end
end

---Releases the instance, whose member may have retired before the notice. If it is only being parked, as in a warm
---pool, also waits until its notice changes. Returns whether it is back.
---@param f Facts
---@return boolean
function termination:await_return(f)
	local leaving = (clusters.myself(f.inventory) or {}).state == "leaving"
	while leaving and not self.notice and task.within(TIMEOUT, aws.is_imminent) do
		task.sleep(self.services.policy.keep.interval)
		self:step(f)
	end
	if not self.notice then return false end
	while self.notice and (self:release() or self.notice.returns) do
		task.sleep(self.services.policy.keep.interval)
		self:step(f)
	end
	return not self.notice
end

---@private
---@param notice Notice?
function termination:update(notice)
	local previous = self.notice
	self.notice = notice
	if self.once("notice", notice and notice.why) and notice then
		log.warn((notice.at and "%s; this node will try to leave the etcd cluster shortly before the instance stops"
			or "%s; this node stays an etcd member, and hands over leadership if it is the leader"):format(notice.why))
	elseif previous and not notice then
		log.info "the termination notice was withdrawn: this instance is no longer due to be interrupted or terminated"
	end
	if not notice then return end
	local same = previous and previous.returns == notice.returns and previous or {} -- a parked instance may be terminated
	notice.since = notice.at and notice.at - task.time() < AHEAD and (same.since or task.now()) or nil
	notice.finished, notice.handed = same.finished, same.why == notice.why and same.handed or nil
	notice.needed = notice.quorum_hold and same.needed
end

---(waits) A member that quorum needs is held for longer, unless its cluster is being deleted. That is asked from the
---start, so that a brief denial later is not taken for a role without the permission.
---@private
function termination:is_hold_over(notice, f)
	local is_wanted, now = notice.quorum_hold and not self.voter:is_disbanded(notice.quorum_hold, f), task.now()
	return now - math.max(notice.since or now, is_wanted and notice.needed or -math.huge) > termination.HOLD
end

---Extends the lifecycle hook, or gives up.
---@private
function termination:hold(notice, f)
	local is_needed = notice.quorum_hold and self.voter:is_needed(notice.quorum_hold, f)
	if is_needed then notice.needed = task.now() end
	local is_overdue = is_needed and notice.since and task.now() - notice.since > termination.HOLD
	if not notice.finished and self:is_hold_over(notice, f) then return self:release() end
	if notice.finished or not notice.busy then return end
	self.held_at = task.now()
	local held, hold_error = notice.busy()
	if self.once("hold", not held and hold_error or nil) then
		log.warn("cannot delay the termination of this instance: " .. hold_error)
	end
	local command = held and is_overdue and notice.quorum_hold.command()
	if command and self.once("overdue", command) then
		log.warn(("this node cannot confirm that the cluster has quorum without it, so it keeps delaying the "
			.. "termination of its instance. Start, reconnect or replace the other voters. To terminate it anyway, "
			.. "which can lose quorum and its newest writes, run `%s`"):format(command))
	end
end

local function heartbeat_period(policy)
	return math.min(policy.keep.interval, HEARTBEAT_PERIOD)
end

---(waits) Repeats the last pass's heartbeat if that is a period old. The next pass reports any failure.
function termination:extend()
	local notice, age = self.notice, task.now() - (self.held_at or -math.huge)
	local is_late = age > heartbeat_period(self.services.policy) and age < UNATTENDED
	if is_late and notice and notice.quorum_hold then task.within(TIMEOUT, guarded.call, "notice.busy", notice.busy) end
end

---Keeps the lifecycle hook from timing out between passes. Runs until it is cancelled.
function termination:keep_alive()
	while true do
		task.sleep(heartbeat_period(self.services.policy))
		self:extend()
	end
end

-- Lets a restart begin early if the cluster can do without this member.
local function approve(notice, f)
	if type(notice.approve) ~= "function" or not f.cluster then return end
	if not clusters.strong(f.cluster, f.probes, f.me) then return end
	return select(2, task.within(TIMEOUT, guarded.call, "notice.approve", notice.approve))
end

-- If the check fails, the last notice stands. Leadership is handed over once per notice, or two nodes with distant
-- notices would pass it back and forth.
function termination:step(f)
	self.voter = self.voter or needed_voter.new()
	self.voter:observe(f)
	local notice, message = self:query(f)
	self.error = message
	if self.once("query", message) then
		log.warn("etcd keeps running, but this node cannot check for a termination notice: " .. message)
	end
	if message then return self.notice and self:hold(self.notice, f) end
	local was_due = self:due()
	self:update(notice)
	local own = f.me.running and f.me.running.member_id
	self.leads = f.cluster ~= nil and own ~= nil and f.cluster.leader == own
	if not notice then return end
	if self.leads and not notice.handed then
		notice.handed, message = disruption.hand_over(self.services.run, f, own, "because of the termination notice")
		if message then log.warn("this instance may stop soon, but " .. message) end
		if notice.handed then self.services.progress:set() end
	end
	if self:due() and not was_due then self.services.progress:set() end -- a notice may leave only 30 s
	message = not self.leads and approve(notice, f) or nil
	if self.once("approve", message) then log.warn("cannot approve the restart, so it will begin late: " .. message) end
	return self:hold(notice, f)
end

-- A notice may be withdrawn while etcd is down. An empty node is released at once: it has no member to remove, and
-- holding it would block a bootstrap.
function termination:prepare(f)
	local own, empty = clusters.myself(f.inventory), f.data_dir.state == "empty"
	if not self.notice and not (empty and own and own.state == "leaving") then return end
	task.within(BOOT_TIMEOUT, self.step, self, f)
	if empty and self:due() then self:release() end
end

-- The operator's fix may be to terminate this instance, so its lifecycle hook must not hold that up.
function termination:idle(f)
	self:step(f)
	if self:due() and not self.services.etcd.child then self:release() end
end

function termination:retirement()
	return self:due() and "the instance is being terminated" or nil
end

function termination:report()
	if self.error then
		return { condition = "failed", error = "cannot check for a termination notice: " .. self.error,
			advice = "check the policy key `notice`, or this node's access to the provider's metadata service" }
	end
	return { condition = self.notice and "running" or "ok", detail = self.notice and self.notice.why }
end

return termination
