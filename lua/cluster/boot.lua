-- boot.lua - the stories of the verbs.  `run` takes turns (look, judge, one change: cluster/reconcile.lua) until a plan
-- is final or time is up; then it writes etcd's configuration and hands over.  It knows none of the clouds.
-- SPDX-License-Identifier: MIT
local log = require "core.log"
local task = require "core.task"
local later = require "util.lazy"
local calling = later "cluster.observe.rollcall"
local certificates = require "etcd.certificates"
local config = later "cluster.launch.config"
local claims = later "etcd.storage.claims"
local datadir = require "etcd.storage.datadir"
local diagnose = later "cli.diagnose.findings"
local diagnosis = later "cli.diagnose.report"
local finish = later "cluster.finish"
local handover = later "cluster.launch.handover"
local leave = later "cluster.leave"
local look = require "cluster.observe.observe"
local marker = later "cluster.marker"
local overview = later "cluster.report.status"
local policies = require "config.load"
local program = later "cluster.launch.program"
local register = later "cluster.registration"
local replacing = later "cluster.replacement"
local report = later "cluster.report.plan"
local rollcall = later "sdk.facts.rollcall"
local states = require "etcd.storage.state"
local steps = later "cluster.apply.history"
local turns = require "cluster.reconcile"
local upgrade = later "supervisor.upgrade"

local boot = {}

local STATUS_PATIENCE = 5 -- seconds that status waits for what is registered
local HEARING = 10 -- seconds that a founder which starts no etcd itself answers the others, once it could start one

-- Exit statuses of the contract.
local DONE, FAILED, USAGE, DEADLINE, REFUSED, RIVALS = 0, 1, 2, 3, 4, 5

local function failed(why, code)
	log.error(why)
	return code == "usage" and USAGE or FAILED
end

-- What the verbs share ------------------------------------------------------------------------

-- A run as this verb and these options want it -> Run, what is wrong with a file that etcd's TLS needs
---@param policy Policy
---@param options table  of the command line
---@param state State
---@param mode table  what of Mode the verb itself says
---@return Run, string?
function boot.begin(policy, options, state, mode)
	mode.timeout, mode.no_exec = options.timeout or policy.timeout, options.no_exec
	mode.overrides = options.overrides or {}
	mode.words = function(of) return program.expected(of) end
	mode.propose = mode.propose or function(f) return policies.decide(policy, f) end
	for rule in pairs(mode.overrides) do
		log.warn(("the rule %s is overridden: nothing in this run protects from what it would refuse"):format(rule))
	end
	return look.begin(policy, state, mode), certificates.tell(policy.etcd, task.time())
end

-- A run that changes nothing.
local function watch(policy, options, mode)
	return boot.begin(policy, options, states.open(policy.state_dir, { readonly = true }), mode)
end

-- An empty machine whose files for TLS cannot be used gets nowhere, and a file may yet be put there: no
-- usage error.  Intact data starts all the same.
local function unfit(run, broken)
	return broken and datadir.read(run.place).state == "empty"
end

-- The exit status of a turn that gets no further; nil where nothing is in its way.
local function status_of(turn)
	local plan = turn.plan
	if turn.refusal then return REFUSED end
	if plan.action == "fail" then return plan.exit or REFUSED end
	if plan.action == "wait" then return plan.exit or DEADLINE end
end

-- The last words of a run, and its exit status.  Where others refused a step and none has gone through since, that is
-- why the rest waits, and the plan alone does not tell it.
local function ended(run, turn)
	if turn.final then return status_of(turn) end
	local held, refused = run.memory.held, run.memory.refused
	if turn.refusal or held and held.action ~= turn.action then held = nil end
	local why = { held and held.text or turn.plan.reason }
	if refused and not held then table.insert(why, refused) end
	if turn.refusal then table.insert(why, report.refusal(turn.refusal)) end
	log.error(("gave up after %g s: %s"):format(math.floor(run.mode.timeout * 10 + 0.5) / 10, table.concat(why, "; ")))
	return held and FAILED or status_of(turn) or DEADLINE
end

-- Run -----------------------------------------------------------------------------------------

-- The memory of a run -> State | nil, message.  Where it cannot be kept, intact data starts without:
-- then -> State that keeps nothing, message.
function boot.memory_for(policy)
	local state, why, code = states.open(policy.state_dir)
	if state or code == "conflict" then return state, why end
	if datadir.read(datadir.of(policy)).state ~= "member" then return nil, why end
	return states.open(policy.state_dir, { readonly = true }), why
end

-- What an earlier version, or a power cut, has left in the data directory.
local function put_in_order(place)
	local moved, unmoved = claims.move_claim(place)
	if not moved then log.warn("a claim that is out of place could not be put in order: " .. unmoved) end
	local doubt = datadir.doubt(place)
	if doubt then log.warn(doubt) end
end

-- (waits) Writes the configuration, tells the policy's listener and starts etcd.  Does not return where something is
-- executed -> true | nil, message, code; with the code "missing", what is missing may still turn up.
function boot.hand_over(run, turn)
	look.stop(run)
	local made, why, code = handover.write(run, turn)
	if not made then return nil, why, code end
	if run.policy.register then register.remind(run.policy) end
	steps.event(run, "output", turn.plan, { register = function() return register.now(run) end })
	return handover.become(run, turn, made)
end

-- (waits) The beginning of a run that is to make a member of this machine
-- -> Run | nil, exit status, and what is wrong with a file that etcd's TLS needs, where that is in the way
---@param policy Policy
---@param options table
---@param state State
---@param mode table  as of boot.begin
function boot.enter(policy, options, state, mode)
	handover.resume(policy, state)
	mode.acts = true
	local run, broken = boot.begin(policy, options, state, mode)
	put_in_order(run.place)
	if unfit(run, broken) then return nil, FAILED, broken end
	local wrong = not options.no_exec and program.unfit(policy)
	if wrong and datadir.read(run.place).state ~= "member" then return nil, failed(wrong) end
	return run
end

-- (waits) As turns.settle, for a run that starts no etcd.  Somebody may wait for the runs of all founders before he
-- starts the first, so each goes on answering until the others know that it is ready.
local function settle_together(run)
	local turn, why, code = turns.settle(run)
	local ready = task.now()
	local last = ready + math.min(HEARING, look.left(run))
	while turn and turn.final and turn.action == "new" and task.now() < last
		and rollcall.unheard(turn.facts, task.now() < ready + calling.PATIENCE) do
		task.sleep(HEARING / 20)
		turn, why, code = turns.settle(run)
	end
	return turn, why, code
end

---@return integer exit status, or never when exec succeeds
function boot.run(policy, options)
	local state <close>, unkept = boot.memory_for(policy)
	if not state then return failed(unkept) end
	local run <close>, unable = boot.enter(policy, options, state, { unkept = unkept })
	if not run then return unable end
	local settle = policy.exec and not options.no_exec and turns.settle or settle_together
	while true do
		local turn, why, code = settle(run)
		if not turn then return failed(why, code) end
		if not turn.final or turn.plan.action == "fail" then return ended(run, turn) end
		local done
		done, why, code = boot.hand_over(run, turn)
		if done then return DONE end
		if code ~= "missing" then return failed(why) end
		turn = { facts = turn.facts, plan = { action = "wait", reason = why }, action = "wait" }
		turns.tell(run, turn)
		if look.left(run) <= 0 then return ended(run, turn) end
		turns.pause(run)
	end
end

-- The other verbs that change something -----------------------------------------------------------

-- Whoever calls `finish` after etcd's start would stop a healthy etcd for a failure: a marker that cannot be confirmed
-- now is a warning.
local function confirm(policy, f)
	if not policy.marker or not f.cluster then return end
	local ok, why = marker.confirm(policy.marker, f.cluster.id, f)
	if not ok then log.warn("the marker is not confirmed: " .. why) end
end

-- (waits) Until the next machine may be replaced, nobody being upgraded and the members being registered besides
-- -> exit status
local function wait_for_others(own)
	local function propose(f)
		local plan = replacing.decide(f)
		if plan.action ~= "start" then return plan end
		local why = upgrade.under_way(own, f.cluster) or select(2, register.once(own, f))
		return why and { action = "wait", reason = "the next machine must not be replaced: " .. why } or plan
	end
	local run <close> = look.begin(own.policy, own.state, { thorough = true, timeout = look.left(own), propose = propose })
	local turn, why, code = turns.settle(run)
	if not turn then return failed(why, code) end
	return turn.final and turn.plan.action == "start" and DONE or ended(run, turn)
end

-- After etcd's start: wait for it, promote it, confirm the marker, register.  Without the lock, since
-- `run` may still be on its way to that start.  With options.gate it ends when the next machine may be replaced.
---@return integer exit status
function boot.finish(policy, options)
	local run <close> = watch(policy, options, { thorough = true, propose = finish.decide })
	local turn, why, code = turns.settle(run)
	if not turn then return failed(why, code) end
	if not turn.final or turn.plan.action ~= "start" then return ended(run, turn) end
	confirm(policy, turn.facts)
	register.finish(run, turn.facts)
	return options.gate and wait_for_others(run) or DONE
end

-- Tells the person who asked for it what has become of this machine, and what the next `run` would do.
local function farewell(f)
	local path = f.data_dir.path
	log.info(("this machine is out of the cluster%s; run would join again: keep etcd's service from starting, or take "
		.. "the machine out of the provider's list"):format(path and f.data_dir.state == "member"
		and (", and its etcd ends by itself; its data stays in %s, where the next run moves it aside"):format(path) or ""))
end

-- This machine's member leaves its cluster.  Its etcd may run, and ends by itself then.
---@return integer exit status
function boot.leave(policy, options)
	local state <close>, unopened = states.open(policy.state_dir)
	if not state then return failed(unopened) end
	local run <close> = boot.begin(policy, options, state, { thorough = true, propose = leave.decide })
	local turn, why, code = turns.settle(run)
	if not turn then return failed(why, code) end
	if not turn.final or turn.plan.action ~= "standby" then return ended(run, turn) end
	farewell(turn.facts)
	return DONE
end

-- Those that only look ----------------------------------------------------------------------------

---@return integer exit status, as run would end now
function boot.plan(policy, options)
	local run, broken = watch(policy, options, { thorough = options.facts })
	if unfit(run, broken) then return FAILED end
	local turn, why, code = turns.take(run)
	if not turn then return failed(why, code) end
	local made
	if turn.permit and (turn.action == "new" or turn.action == "start") then
		made = config.make(turn.permit, turn.action, turn.facts, policy, run.state)
	end
	io.stdout:write(options.json and report.plan_json(turn, made) or report.plan_text(turn, made))
	local status = status_of(turn)
	if status then return status end
	local broken_output = handover.preview(run, turn, made)
	if broken_output and turn.facts.data_dir.state ~= "member" then return failed(broken_output) end
	if broken_output then log.warn(broken_output .. "; run starts this machine's intact data all the same") end
	return DONE
end

-- (waits) What is seen, where nothing is to be done -> run, facts, registrations, exit status.  With `patient` it looks
-- again as long as a cluster may be electing a leader.
local function survey(policy, options, patient)
	local run = watch(policy, options, { thorough = true })
	local f = look.look(run)
	while patient and f.electing and look.left(run) > 0 do
		task.sleep(0.5)
		f = look.look(run)
	end
	local registered = register.all(policy, f, {
		dry = true, deadline = task.now() + STATUS_PATIENCE,
	})
	local status = f.cluster and DONE or f.clusters[2] and f.clusters[2].quorum and RIVALS or DEADLINE
	if not f.inventory and next(f.probes) == nil then
		status = failed(f.inventory_why or "there is nobody to ask: no machine and no member is known")
	end
	return run, f, registered, status
end

---@return integer exit status: 0 one cluster with quorum, 3 none, 5 two, 1 nothing could be seen
function boot.status(policy, options)
	local _, f, registered, status = survey(policy, options)
	io.stdout:write(options.json and overview.json(f, registered) or overview.text(f, registered))
	return status
end

---@return integer exit status  as of status
function boot.diagnose(policy, options)
	local run, f, registered, status = survey(policy, options, true)
	local turn, why = turns.judge(run.mode, f)
	turn = turn or { facts = f, plan = { action = "fail", reason = why }, action = "fail" }
	local found = diagnose.examine(run, turn, registered)
	io.stdout:write(options.json and diagnosis.json(found) or diagnosis.text(found))
	return status
end

return boot
