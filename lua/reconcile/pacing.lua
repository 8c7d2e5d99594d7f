-- The pause between two reconcile passes.
--
-- Regular passes are `interval` apart. Shortly after progress, a node also polls the addresses that it has probed, and
-- makes an early pass if a response changes. A poll is no evidence: that pass probes again, and passes the gate.
--
-- Invariant: an early pass does not move the next regular one, and has the number and the instance list of the last.
-- It adds and removes no member. If it would, it is discarded.
-- SPDX-License-Identifier: MIT
local actions = require "reconcile.apply.actions"
local clusters = require "facts.clusters"
local discovery = require "reconcile.observe.discovery"
local observers = require "reconcile.observers"
local private = require "util.private"
local probes = require "reconcile.observe.probes"
local tables = require "util.tables"
local task = require "core.task"
local tasks = require "util.task"

local pacing = {}

local WINDOW = 10 -- seconds after progress in which a node polls
local MIN_DELAY = 0.02 -- seconds between two polls
local BACKOFF = 0.125 -- of the time since progress, between two polls
local FREE_PASSES = 3 -- after so many early passes, each doubles MIN_DELAY: a peer may be in a crash loop

---@class Progress
---@field at number?  on the monotonic clock
---@field early_passes integer  since then

local progress_of = private() -- by State, so that a supervisor's restart of etcd is no progress
local schedule_of = private() -- `due`: the time of the next regular pass, and `after`: the number of the last one

---Notes that a step has succeeded, to which the other nodes or etcd are about to react.
---@param run Run
function pacing.progress(run)
	local progress = progress_of(run.state)
	progress.at, progress.early_passes = task.now(), 0
end

---Returns whether a pass concerns a place in the cluster. Such a decision needs a current instance list, and the jitter
---that keeps two nodes from making it together.
---@param run Run
---@param f Facts
---@param turn Turn?
---@return boolean?
local function concerns_membership(run, f, turn)
	local action = turn and (turn.eviction or turn.plan).action
	local joins = run.acts and f.cluster and action ~= "start"
	return joins or next(f.journal.dead_since) ~= nil or action and actions[action].changes and action ~= "promote"
end

---Returns the parts of a response that a node can be waiting for.
---@param probe Probe
---@param answer Answer?  to the roll call
---@return string
local function digest(probe, answer)
	local parts = { ("%s %s"):format(probe.verdict, probe.cluster_id) }
	for _, member in ipairs(probe.members or {}) do
		table.insert(parts, ("%s %s %s"):format(member.id, member.started, member.learner))
	end
	if answer then
		table.insert(parts, ("%s %s %s"):format(answer.cluster_id, answer.ready, table.concat(answer.counts, ",")))
	end
	table.sort(parts)
	return table.concat(parts, "\n")
end

---(waits) Returns whether an address responds otherwise than in this pass.
---@param run Run
---@param f Facts
---@return boolean
local function has_changed(run, f)
	local targets, before = {}, {}
	for _, probe in pairs(f.probes) do
		local heard = probe.answer and f.roll_call.heard[probe.name] -- which is newer than the probe
		before[probe.key] = digest(probe, heard and heard.last or probe.answer)
		if probe.code ~= "timeout" and probe.code ~= "unreachable" then table.insert(targets, probe) end
	end
	return tables.any(probes.again(run, targets), function(probe)
		return digest(probe, probe.answer) ~= before[probe.key]
	end)
end

---(waits) Returns whether another pass may get further. A booting node waits for its peers, and any other for its etcd.
---@param run Run
---@param f Facts
---@return boolean?
local function poll(run, f)
	if run.acts then return has_changed(run, f) end
	local own = clusters.probe_at(f, f.me.peer_urls[1])
	if own and own.verdict == "learner" then return true end -- only a promotion shows whether it has caught up
	return own and not clusters.proves_quorum(own) and clusters.proves_quorum(probes.again(run, { own })[1])
end

---(waits) Polls with a backoff, until that succeeds.
---@param run Run
---@param turn Turn
---@param progress Progress
---@return true
local function await_change(run, turn, progress)
	local least = MIN_DELAY * 2 ^ math.max(0, progress.early_passes - FREE_PASSES)
	repeat task.sleep(math.max(least, BACKOFF * (task.now() - progress.at))) until poll(run, turn.facts)
	return true
end

---Returns until when a pass can be repeated early, if at all. A policy that waits by itself has its own reasons.
---@param run Run
---@param turn Turn?
---@param progress Progress
---@return number?
local function early_until(run, turn, progress)
	if not progress.at or not turn or turn.final or run.acts and not turn.plan.row then return nil end
	local f = turn.facts
	local awaits_majority = run.acts and f.cluster and not f.cluster.strong -- as after probes that span an election
	if not f.inventory or concerns_membership(run, f, turn) and not awaits_majority then return nil end
	return math.min(progress.at + WINDOW, f.inventory.read + discovery.REUSE)
end

---(waits) Sleeps until that time, or until `approve` has returned.
local function sleep_until(run, time)
	local seconds = math.max(0, time - task.now())
	if run.approvals then run.approvals:sleep(seconds) else task.sleep(seconds) end
end

---(waits) Waits for the next pass. Regular passes have jitter, so that the nodes do not act in step.
---@param run Run
---@param turn Turn?  of the pass that has just ended; without it, the next pass is a regular one
function pacing.pause(run, turn)
	local began, memory, schedule, progress = task.now(), run.memory, schedule_of(run), progress_of(run.state)
	if not progress.at and not run.launch then pacing.progress(run) end -- the command has just started
	if schedule.after ~= memory.turn then
		schedule.after, schedule.due = memory.turn, began + run.policy.interval * (0.5 + math.random())
	end
	local due = math.min(schedule.due, run.deadline)
	local seconds = math.min(due, early_until(run, turn, progress) or began) - began
	if seconds > 0 and tasks.within(seconds, await_change, run, turn, progress) then
		progress.early_passes, memory.early = progress.early_passes + 1, true
	else
		schedule.after = nil
		sleep_until(run, due)
	end
	observers.notify(run.observers, "acted", "wait", began)
end

---(waits) Returns whether another pass must replace this early one, and then pauses before that pass. The only node
---that waits to join, such as the successor of a leader, repeats its pass at once and under the same number.
---@param run Run
---@param f Facts
---@param turn Turn?
---@return boolean
function pacing.discard(run, f, turn)
	if not concerns_membership(run, f, turn) then return false end
	local sees_others = f.found == "rollcall" and f.data_dir.state == "empty" -- otherwise, waiting nodes may not respond
	local joins_alone = run.acts and f.cluster and f.cluster.strong and sees_others
	for _, probe in pairs(f.probes) do joins_alone = joins_alone and probe.verdict ~= "waiting" end
	if joins_alone then run.memory.turn = run.memory.turn - 1 else pacing.pause(run, turn) end
	return true
end

return pacing
