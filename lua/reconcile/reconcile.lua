-- The reconcile loop, in the order of a pass: observe and decide, log the plan, take at most one step, and pause.
-- `settle` repeats that until a plan is final or the time is up. A supervisor calls the same stages one by one.
-- SPDX-License-Identifier: MIT
local etcd = require "core.etcd"
local log = require "core.log"
local states = require "etcd.storage.state"
local task = require "core.task"
local later = require "util.lazy"
local actions = later "reconcile.apply.actions"
local alarms = later "report.alarms"
local amendments = require "reconcile.amendments"
local health = later "report.health"
local look = require "reconcile.observe.observe"
local attribution = later "report.attribution"
local marker = later "standing.marker"
local observers = require "reconcile.observers"
local once = require "util.once"
local pacing = later "reconcile.pacing"
local report = later "report.plan"
local rules = require "script.rule"
local steps = later "reconcile.apply.history"
local private = require "util.private"
local tables = require "util.tables"

local turns = {}

---@class Judge  What turns facts into a plan and a permit. Every run is one.
---@field propose fun(f: Facts): Plan?, string?
---@field needs_approval boolean?  it proposes the removals of a policy that has the key `approve`
---@field overrides table<string, boolean>?  the safety rules that are disabled
---@field observers Observer[]?
---@field unkept string?  why the state directory is unusable; then nothing is done that must be remembered
---@field clock (fun(): number)?  replaces the monotonic clock

---@class Extension  How a higher layer takes part in the passes of a run.
---@field listed fun(run: Run, f: Facts, list: StoreListing): table?  (waits) see observe/previous_cluster.lua
---@field step fun(turn: Turn, perform: function?, name: string): function?, string  may replace the action's `perform`
---(see apply/actions.lua) and its name in errors

local state_of = private()

local GC_PAUSE = 130 -- percent to which memory grows between collections, in a run that may wait for months

-- What is to be done about these facts: `judge.propose` proposes, the gate has the last word.  Nothing is asked and
-- nothing changed, and no run is needed: recorded facts are judged like those of a look.
---@param judge Judge
---@param f Facts  its clock is set to the present
---@return Turn|nil, string?, Code?  "usage": no plan came, and there is no intact data to be started all the same
function turns.judge(judge, f)
	observers.notify(judge.observers, "deciding", f)
	local rows, plan, failure = rules.collect(judge.propose, f)
	local turn = amendments.apply(judge, f, { plan = plan, error = failure, rows = rows })
	observers.notify(judge.observers, "decided", { facts = f, rows = rows, overrides = judge.overrides or {},
		turn = turn, error = not turn and failure or nil })
	if not turn then return nil, failure, "usage" end
	return turn
end

-- The marker learns that the founding is over when what runs is what it is reserved for; when it is not, a person does.
local function confirm(run, f)
	local known, cluster = f.marker, f.cluster
	if not known or not cluster or known.confirmed then return end
	local ok, why = marker.confirm(run.policy.marker, cluster.id, { facts = f })
	if ok then log.info(("recorded in the bootstrap marker that cluster %s has quorum"):format(etcd.hex(cluster.id))) end
	if once.per_policy(run, "unconfirmed", not ok and why or nil) then
		log.warn(marker.is_named(why) and why or "cannot update the bootstrap marker (policy key marker): " .. why)
	end
end

---(waits) Observes and decides. It does so again in full if the plan needs more than a quick or an early pass has seen.
---@param run Run
---@return Turn|nil, string?, Code?  as of turns.judge
function turns.take(run)
	local approvals, began, early = run.approvals, task.now(), run.memory.early
	local f = look.look(run)
	run.memory.early = nil
	if run.acts then confirm(run, f) end
	if approvals then approvals:observe(f, began, task.now()) end
	local turn, why, code = turns.judge(run, f)
	if early and pacing.discard(run, f, turn) then return turns.take(run) end
	if approvals and not f.quick then approvals:update(f, turn) end
	local enough = not f.quick or turn and turn.permit and turn.plan.action == "start"
	if enough then return turn, why, code end
	run.memory.insufficient = true
	return turns.take(run)
end

-- A supervisor begins a new run whenever etcd exits, so recent warnings are remembered across runs.
local function log_plan(run, turn, lines)
	local node, plan = state_of(run.state or run), turn.plan
	local warns = plan.action == "fail" or plan.warn or turn.refusal
	node.level_of = node.level_of or once.levels()
	for _, line in ipairs(lines) do
		log[warns and node.level_of(attribution.without_durations(line), task.now()) or "info"](line)
	end
end

-- An alarm is known to be gone only if a cluster with quorum does not list it.
local function log_alarms(run, f)
	local node, raised = state_of(run.state or run), alarms.told(f.clusters)
	for _, line in ipairs(raised) do
		if not tables.contains(node.alarms or {}, line) then log.warn(line) end
	end
	if raised[1] or tables.find(f.clusters, "quorum", true) then node.alarms = raised end
end

-- A node that lists only some members of its cluster has too small a desired size.
local function log_size(run, f)
	if not f.desired or not (run.acts or run.launch) or f.cluster and #f.cluster.members > f.desired then return end
	local note = f.desired % 2 == 0 and health.even_size(f.desired) or nil
	if once.per_policy(run, "even size", note) then log.info(assert(note)) end
end

-- (waits) Says what is planned, or waited for, and which alarms etcd has raised, when it is something new.
---@param run Run
---@param turn Turn
function turns.tell(run, turn)
	log_alarms(run, turn.facts)
	log_size(run, turn.facts)
	local plan, refusal = turn.plan, turn.refusal
	local text = report.telling(turn)
	local varies = plan.cause == "policy-invalid" -- a script's error may have another text in every pass
	local key = varies and plan.cause or attribution.without_durations(table.concat(text, "\n"))
	if not run.once("plan", key) then return end
	log_plan(run, turn, text)
	steps.event(run, refusal and "refusal" or "plan", plan, refusal and { rule = refusal.rule, message = refusal.message })
end

-- (waits) Before the first step for a machine without data: whether it could use what the step prepares.  A member that
-- cannot be started is one that the others wait for.
local function rehearse(run, turn)
	local rehearsal = turn.permit and actions[turn.action].rehearse
	if not rehearsal or not run.acts or state_of(run).rehearsed or turn.facts.data_dir.state == "member" then
		return true
	end
	local ok, why = rehearsal(run, turn.facts)
	state_of(run).rehearsed = ok
	return ok, why
end

-- (waits) A turn up to its step: looked, judged, told, and what the first step needs tried.
---@param run Run
---@return Turn|nil, string?, Code?  nil: as of turns.judge, or without a code where a rehearsal failed.  With the code
---"displaced", the caller must open the state again
function turns.next(run)
	local turn, why, code = turns.take(run)
	if not turn then return nil, why, code end
	if run.acts and states.is_displaced(run.state) then return nil, "the state directory was replaced", "displaced" end
	if run.acts then run.state.waiting = turn.facts.data_dir.state ~= "member" end
	turns.tell(run, turn)
	local fit, unfit = rehearse(run, turn)
	if not fit then return nil, unfit end
	if turn.permit and turn.action ~= "wait" then -- the rehearsal and the policy's listener may have taken their time
		turn.facts.clock = task.now()
		turn = amendments.submit(run, turn.facts, turn.plan, turn.action)
	end
	if turn.final and run.acts and turn.facts.inventory_why then
		log.warn(("continuing without the instance list, because discovery failed: %s"):format(turn.facts.inventory_why))
	end
	return turn
end

-- How an error names the actions whose own names mean nothing to an operator.
local STEPS <const> = {
	claim = "preparing the bootstrap", aside = "moving the old data aside", remove = "removing a member",
	leave = "leaving the cluster", retire = "leaving the cluster",
}

-- (waits) The step that a turn allows.  A turn whose plan waits, is final or was refused has none.
---@param run Run
---@param turn Turn
---@return true|nil  whether the next look should come at once
function turns.step(run, turn)
	local before, since = run.memory.stepped, task.now()
	run.memory.stepped = nil
	if turn.refusal then
		steps.note(run, turn.plan, { ok = false, rule = turn.refusal.rule, message = turn.refusal.message })
		return nil
	end
	local perform, name = actions[turn.action].perform, STEPS[turn.action] or turn.action
	if run.extension then perform, name = run.extension.step(turn, perform, name) end
	if not perform then return nil end
	local ok, why = perform(run, turn)
	if ok then steps.free(run) end
	if why then steps.hold_up(run, turn.action, ("%s failed: %s"):format(name, why)) end
	if not ok then return nil end
	-- What went through in the turn before as well has had no effect yet, and may never have one.
	run.memory.stepped = turn.action .. " " .. (turn.plan.member or "")
	if run.memory.stepped == before then return nil end
	pacing.progress(run)
	observers.notify(run.observers, "acted", turn.action, since)
	return true
end

---(waits) Saves the state, and waits for the next pass; see pacing.lua.
---@param run Run
---@param turn Turn?  of the pass that has just ended; without it, the pause is never cut short
function turns.pause(run, turn)
	run.state:save()
	-- A new setting takes effect only after a collection, which the initial one may put off for tens of megabytes.
	if collectgarbage("setpause", GC_PAUSE) ~= GC_PAUSE then collectgarbage() end
	pacing.pause(run, turn)
end

-- (waits) Turns until a plan is final and permitted, or time is up.
---@param run Run
---@return Turn|nil, string?, Code?  the last turn; nil: as of turns.next
function turns.settle(run)
	while true do
		local turn, why, code = turns.next(run)
		if not turn then return nil, why, code end
		if turn.final or look.left(run) <= 0 then return turn end
		if not turns.step(run, turn) then turns.pause(run, turn) end
	end
end

return turns
