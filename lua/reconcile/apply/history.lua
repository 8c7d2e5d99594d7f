-- history.lua - what is remembered and told of the steps of a run: its history, what holds it up, and the events that
-- the policy's listener gets.
-- SPDX-License-Identifier: MIT
local log = require "core.log"
local task = require "core.task"
local tasks = require "util.task"
local guarded = require "script.guarded"
local observers = require "reconcile.observers"
local once = require "util.once"
local private = require "util.private"

local steps = {}

local state_of = private() -- `held`, `refused` and its log `level`

local HOOK_PATIENCE = 15 -- seconds for one event: etcd's start waits for it
-- Failures that may pass without an operator.
local TRANSIENT = {
	timeout = true, refused = true, unreachable = true, dns = true, throttled = true, quorum = true, conflict = true,
	http = true,
}

-- Entries of the history that are kept: a policy and the gate ask what this run has done of late, and a run may last
-- for months.
steps.KEPT = 24

-- What goes first is the oldest step that failed: the gate looks for the additions that went through.
local function oldest(history)
	for i, step in ipairs(history) do
		if not step.ok then return i end
	end
	return 1
end

---Adds a step to a history, which keeps at most steps.KEPT.
---@param history Step[]
---@param step Step
function steps.append(history, step)
	table.insert(history, step)
	if #history > steps.KEPT then table.remove(history, oldest(history)) end
end

-- Notes what came of a step.
---@param run Run
---@param plan Plan
---@param came {ok: boolean, member: Id?, rule: string?, message: string?}  member: where the plan names none
function steps.note(run, plan, came)
	local step = {
		action = plan.action, member = came.member or plan.member, ok = came.ok, message = came.message, rule = came.rule,
		clock = task.now(), turn = run.memory.turn,
	}
	steps.append(run.memory.history, step)
	observers.notify(run.observers, "stepped", step)
end

-- Notes what on this machine keeps it from a step; the run's last words tell it, and it ends as one that failed.
---@param run Run
---@param action string
---@param text string
function steps.hold_up(run, action, text)
	if run.once("held up", text) then log.error(text) end
	state_of(run).held = { action = action, text = text }
end

-- Notes what others had against a step, which is tried again; the run's last words tell it.
---@param run Run
---@param text string
---@param code Code?
function steps.refused(run, text, code)
	local state = state_of(run)
	state.refused, state.level = text, state.level or once.levels()
	if run.once("refused", text) then
		log[state.level(text, task.now())](TRANSIENT[code] and text .. "; retrying" or text)
	end
end

---Returns what stands in the way of the next step, if the last one failed.
---@param run Run
---@param turn Turn?  if given, a failure on this node counts only if that pass was permitted the same action
---@return string? text, boolean? local_failure
function steps.obstacle(run, turn)
	local held = state_of(run).held
	if held and (not turn or not turn.refusal and held.action == turn.action) then return held.text, true end
	return state_of(run).refused
end

-- A step went through: nothing is in its way any more.
function steps.free(run)
	run.once("held up", nil)
	run.once("refused", nil)
	state_of(run).held, state_of(run).refused = nil, nil
end

-- (waits) Tells the policy's own listener.  Its failure is a warning, and so is a wait without end.
---@param run Run
---@param kind string  see Event
---@param plan Plan
---@param more table?  other fields of the event
function steps.event(run, kind, plan, more)
	if not run.policy.on then return end
	local e = more or {}
	e.kind, e.action, e.reason, e.member = kind, plan.action, plan.reason, plan.member
	local ok, why = tasks.within(HOOK_PATIENCE, guarded.call, "on", run.policy.on, e)
	if ok == nil and why then
		log.warn(("ignoring an error in the policy's `on` hook (%s event): %s"):format(kind, why))
	end
end

return steps
