-- Holds back an eviction until the policy's `approve` function has granted it.
--
-- Invariant: if `decide` proposes to remove another node's member, a pass gets the permit only if `approve` returned
-- true for that member ID before the pass observed anything, and that approval has neither expired nor been withdrawn.
-- No other plan is affected, and no pass waits for `approve`.
--
-- The function runs in a task of its own. Its results enter a later pass as `facts.approvals`, so that they are
-- recorded and replayed like any other fact.
-- SPDX-License-Identifier: MIT
local actions = require "reconcile.apply.actions"
local backoff = require "util.backoff"
local check = require "script.check"
local facts = require "sdk.facts"
local guarded = require "script.guarded"
local plans = require "sdk.plan"
local report = require "report.plan"
local secrets = require "util.secrets"
local tables = require "util.tables"
local task = require "util.task"

local approval = {}

approval.TIMEOUT = 30 -- seconds for one call

local CPU_LIMIT = 0.5 -- seconds between two waits; nothing else runs meanwhile, and keep.lease may be only 2 s
local BACKOFF = { base = 2, cap = 60, jitter = 0 } -- the passes have jitter already
local LIFETIME = 300 -- seconds
local LIFETIME_PASSES = 3 -- are added, because under NOSPACE a removal must be permitted in consecutive passes
local MAX_REASON = 500 -- bytes

-- A reason may quote a URL or a response, with secrets that nobody has registered.
local function shown(text)
	text = report.one_line((secrets.text(text:sub(1, secrets.longest_body)):gsub("%*%*%*", "[secret]")))
	return #text > MAX_REASON and text:sub(1, utf8.offset(text, 0, MAX_REASON) - 1) .. " ..." or text
end

-- Returns why the results of task.guard are no approval.
local function denial(approve, ok, result, reason)
	local name = ("approve (%s)"):format(guarded.where(approve))
	if ok == nil then return ("%s %s"):format(name, result) end
	if not ok then return ("Lua error in %s: %s"):format(name, guarded.raised(result)) end
	local text = result or reason
	if type(text) == "string" and text:find "%S" then return text end
	return ("%s returned %s%s instead of true"):format(name, result and check.shown(result) or tostring(result),
		reason == nil and "" or " and " .. check.shown(reason))
end

---(waits) Calls a policy's `approve` with copies of its arguments. Returns true, or false and the reason.
---@param approve function
---@param plan Plan
---@param f Facts
---@return boolean, string?
function approval.call(approve, plan, f)
	local ok, result, reason = task.within(approval.TIMEOUT, task.guard, CPU_LIMIT, approve, guarded.copy(plan),
		guarded.copy(f))
	if ok and result == true then return true end
	return false, shown(denial(approve, ok, result, reason))
end

---Returns the ID of this node's member according to the facts. A plan's field `own` is only the policy's claim.
---@param f Facts
---@return Id?
function approval.own_member(f)
	if f.me.running then return f.me.running.member_id end
	if f.data_dir.state == "member" then return f.data_dir.member_id end
	local member = facts.own_member(f)
	return member and not facts.responds(f, member) and member.id or nil
end

---Returns the wait that replaces an eviction, or nil if the facts have its approval.
---@param f Facts
---@param plan Plan
---@return Plan?
function approval.wait(f, plan)
	local known = tables.find(f.approvals, "member", plan.member) or {}
	if known.granted then return nil end
	local member = f.cluster and facts.find(f.cluster.members, plan.member)
	local who = member and plans.who(member) or plans.hex(plan.member)
	if not known.reason then
		return plans.wait(("waiting for the policy's approve function to allow the removal of %s: %s"):format(who,
			plan.reason), { row = plan.row })
	end
	return plans.wait(("the removal of %s is not approved: %s"):format(who, known.reason), {
		row = plan.row, warn = true,
		advice = { "the policy's approve function is asked again", ("To remove the member without it, run "
			.. "`etcd-bootstrap evict --member %s` on a healthy voter"):format(plans.hex(plan.member)) },
	})
end

---@class ApprovalRequest  The calls for one member. Times are on the clock of the facts.
---@field calls integer
---@field ended number  when the last call returned or was cancelled; math.huge while it runs
---@field granted boolean?
---@field reason string?  why the last call denied it
---@field shown string?  the last such reason that a pass has seen
---@field task Task?

---@class Approvals  The requests of one run.
---@field granted_at number  when a call last returned true
---@field private answered Event  set if a call has returned whose result no pass has used
---@field private approve function
---@field private lifetime number
---@field private requests table<Id, ApprovalRequest>
---@field private simulate ApprovalSimulator?
local Approvals = {}
Approvals.__index = Approvals

---Makes a call in virtual time. Returns the seconds that it took, and its results.
---@alias ApprovalSimulator fun(call: function, ...: any): number, boolean, string?

---@param policy Policy  has the key `approve`
---@param simulate ApprovalSimulator?
---@return Approvals
function approval.new(policy, simulate)
	return setmetatable({
		approve = policy.approve, simulate = simulate, requests = {}, answered = task.event(), granted_at = -math.huge,
		lifetime = LIFETIME + LIFETIME_PASSES * math.max(policy.interval, policy.keep.interval),
	}, Approvals)
end

-- Returns when an approval expires, or else when the backoff ends.
---@private
function Approvals:due(request)
	return request.ended + (request.granted and self.lifetime or backoff.delay(request.calls, BACKOFF))
end

---Sets `f.approvals`.
---@param f Facts
---@param began number  when the pass began to observe
---@param now number
function Approvals:observe(f, began, now)
	local oldest = math.min(began, f.inventory and f.inventory.read or began) -- a slow discovery spans passes
	if self.granted_at <= began then self.answered = task.event() end
	f.approvals = {}
	for _, id in ipairs(tables.sorted(self.requests)) do
		local request = self.requests[id]
		if request.ended <= now then request.shown = request.reason end
		table.insert(f.approvals, { member = id, reason = request.shown,
			granted = request.granted == true and request.ended <= oldest and began < self:due(request) })
	end
end

---@private
function Approvals:ask(request, plan, f)
	request.calls, request.ended, request.granted = request.calls + 1, math.huge, nil
	if self.simulate then
		local seconds, granted, reason = self.simulate(approval.call, self.approve, plan, f)
		request.ended, request.granted, request.reason = f.clock + seconds, granted, reason
		return
	end
	request.task = task.spawn(function()
		request.granted, request.reason = approval.call(self.approve, plan, f)
		request.ended, request.task = task.now(), nil
		if request.granted then self.granted_at = request.ended end
		self.answered:set()
	end)
end

-- The backoff remains, so that a flapping member does not cause a call in every other pass.
local function withdraw(request, now)
	if request.task then request.task:cancel() end
	request.task, request.granted, request.reason, request.ended = nil, nil, nil, math.min(request.ended, now)
end

-- Returns whether a pass that does not evict this member has only put that off. Passes that try a promotion, or that
-- a slow provider has not answered, may alternate with the others indefinitely.
local function is_deferred(turn, id)
	local f = turn.facts
	local member = f.cluster and facts.find(f.cluster.members, id)
	if not member or f.paused or facts.responds(f, member) then return false end
	return not f.inventory or turn.permit and actions[turn.action].changes
end

---Withdraws the requests that a pass no longer needs, and starts the one that it waits for, if that is due.
---@param f Facts
---@param turn Turn?  nil if the policy failed
function Approvals:update(f, turn)
	local plan = turn and turn.eviction
	for id, request in pairs(self.requests) do
		if not (plan and plan.member == id or turn and is_deferred(turn, id)) then
			withdraw(request, f.clock)
			if f.clock >= request.ended + LIFETIME then self.requests[id] = nil end
		end
	end
	if not turn or not plan or turn.action ~= "wait" then return end
	local request = self.requests[plan.member] or { calls = 0, ended = -math.huge }
	self.requests[plan.member] = request
	if f.clock >= self:due(request) then self:ask(request, plan, f) end
end

---Returns when time alone next changes a request.
---@param now number  the clock of the last pass
---@return number
function Approvals:next_change(now)
	local first = math.huge
	for _, request in pairs(self.requests) do
		for _, time in ipairs { request.ended, self:due(request), request.ended + LIFETIME } do
			if time >= now then first = math.min(first, time) end
		end
	end
	return first
end

---(waits) Sleeps, but only until a call has returned whose result no pass has used.
---@param seconds number
function Approvals:sleep(seconds)
	task.within(seconds, self.answered.wait, self.answered)
	self.answered = task.event() -- the next pass may fail before it observes
end

---Cancels the calls in progress, and withdraws every approval.
function Approvals:stop()
	for _, request in pairs(self.requests) do withdraw(request, task.now()) end
end

return approval
