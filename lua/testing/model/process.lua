-- process.lua - etcd-bootstrap on a simulated node. The real policy, supervisor rules and safety gate decide each
-- pass; this file schedules the passes and applies their plans to the model.
-- SPDX-License-Identifier: MIT
local actions = require "reconcile.apply.actions"
local approval = require "reconcile.approval"
local clusters = require "facts.clusters"
local etcd = require "testing.model.etcd"
local finish = require "reconcile.finish"
local guarded = require "script.guarded"
local history = require "testing.model.history"
local idle = require "testing.model.idle"
local journal = require "facts.journal"
local observe = require "testing.model.observe"
local policies = require "config.load"
local reconcile = require "reconcile.reconcile"
local rollcall = require "facts.rollcall"
local steps = require "reconcile.apply.history"
local supervised = require "reconcile.supervised"
local system_clock = require "testing.model.system_clock"
local tables = require "util.tables"
local virtual_time = require "testing.model.virtual_time"

---@class model.Process  The memory of one run. Starting or stopping etcd begins another.
---@field began number
---@field interval integer  seconds between passes
---@field last number?  the time of the last pass
---@field next number  the earliest time of the next pass
---@field revision integer?  of the world, as the last pass saw it
---@field wake number?  when to check the node again
---@field deadline number?  when it needs a pass even if the world stays the same
---@field idle model.Idle?  set if the last pass consulted the policy
---@field failures integer  steps that were refused since the world last changed
---@field turn integer
---@field history Step[]
---@field roll_call RollCall
---@field answer Answer?  its response to the roll call
---@field me Me?
---@field approvals Approvals?
---@field track table  for clusters.track
---@field refusals table  for `found = "refused"`
---@field leaderless_since number?
---@field logged table<string, string>  for history.add

local process = {}

local INTERVENTION_RECHECK = 30 -- seconds

-- A node's passes fall on its own fraction of a second, so their order never depends on which ones are skipped.
local function begin(world, node)
	node.process = {
		began = world.now, interval = math.ceil(world.policy.interval), turn = 0, history = {}, track = {}, refusals = {},
		next = math.floor(world.now) + 1 + node.index / 1024, roll_call = rollcall.new(), logged = {}, failures = 0,
		approvals = world.needs_approval and approval.new(world.policy, virtual_time.call) or nil,
	}
end

local function log_turn(world, node, turn)
	local refusal, logged = turn.refusal or {}, node.process.logged
	local cluster = turn.facts.cluster
	local member = cluster and clusters.find(cluster.members, turn.plan.member)
	logged[turn.refusal and "plan" or "refusal"] = nil
	history.add(world, {
		kind = turn.refusal and "refusal" or "plan", node = node.name, action = turn.action, reason = turn.plan.reason,
		member = member and etcd.name(world, member), rule = refusal.rule, message = refusal.message,
	}, logged)
end

local function note_step(world, node, step)
	step.clock, step.turn = world.now, node.process.turn
	steps.append(node.process.history, step)
	node.process.failures = step.ok and 0 or node.process.failures + 1
end

-- Each action returns true if it changed something.
local perform = {}

function perform.claim(world, node, turn)
	local allowed = turn.permit:take "claim"
	if node.claim and node.claim.cluster_id == allowed.cluster_id then return nil end
	journal.forget_unfinished(node.state.journal, turn.facts.data_dir)
	node.claimed, node.claim = world.now, {
		kind = "founding", cluster_id = allowed.cluster_id, member_id = allowed.member_id, token = allowed.token,
		list = allowed.members,
	}
	return true
end

function perform.reserve(world, node, turn)
	local allowed = turn.permit:take "reserve"
	world.marker = {
		cluster_id = allowed.cluster_id, token = allowed.token, list = allowed.members, founder = node.name,
		time = turn.facts.now, confirmed = false,
	}
	world.revision = world.revision + 1
	return true
end

function perform.aside(_, node, turn)
	journal.forget_unfinished(node.state.journal, turn.facts.data_dir)
	node.wal, node.removed = nil, true
	return true
end

function perform.start(world, node, turn)
	if node.etcd or node.wal and etcd.rejected(world, node) then return nil end
	local allowed, state = turn.permit:take(turn.action), node.state
	etcd.start(world, node, allowed)
	state.members = turn.facts.cluster and turn.facts.cluster.members or node.wal.members
	if not tables.contains(state.journal.clusters, allowed.cluster_id) then
		table.insert(state.journal.clusters, allowed.cluster_id)
	end
	begin(world, node)
	node.finished = not world.policy.finish
	return true
end

perform.new = perform.start

-- The permit is not taken: the gate counts a process's changes, and all simulated nodes share one process.
local function change(world, node, turn)
	local plan, cluster_id, remembered = turn.plan, turn.facts.cluster.id, node.state.journal
	local removes = plan.action == "remove" or plan.action == "retire"
	if removes and not journal.asked_remove(remembered, cluster_id, plan.member) then
		table.insert(remembered.asked_remove, { cluster_id = cluster_id, member_id = plan.member })
	end
	local id, message = etcd.change(world, node, plan)
	if not node.process then return true end -- it has removed its own running member
	note_step(world, node, { action = plan.action, member = id or plan.member, ok = id ~= nil, message = message })
	if not id then
		history.add(world, { kind = "etcd", node = node.name, reason = message }, node.process.logged)
		return nil
	end
	if plan.action == "add" and not node.wal then
		node.claimed, node.claim = world.now, { kind = "join", cluster_id = cluster_id, member_id = id }
	end
	return plan.action ~= "update" or nil
end

-- A supervisor stops an etcd that is out of place and decides again. The same result twice needs an operator.
local function restart_misplaced(world, node, reason)
	if node.misplaced == reason then
		node.misplaced, node.process.next = nil, world.now + INTERVENTION_RECHECK
		return
	end
	node.misplaced, node.etcd, node.process = reason, false, nil
	etcd.update(world)
end

local function confirm_marker(world, f)
	local marker = world.marker
	if not marker or marker.confirmed or not f.cluster or f.cluster.id ~= marker.cluster_id then return end
	marker.confirmed, world.revision = true, world.revision + 1
end

-- A pass on a node with data reduces the policy's error to a warning, so the policy is asked again.
local function log_error(world, node, f)
	local began = os.clock()
	local _, message = policies.decide(world.policy, f)
	if not message then return end
	history.add(world, { kind = "error", node = node.name, reason = message }, node.process.logged)
	-- An endless loop would cost the CPU limit again in each of thousands of passes.
	if os.clock() - began >= guarded.CPU_LIMIT then world.violation, world.timed_out = message, true end
end

-- Returns the pass, unless the policy fails on an empty node, and whether the policy was consulted.
local function judge(world, node, f)
	local _ <close> = system_clock.follow(world.system_clock, f)
	local policy, approvals = world.policy, node.process.approvals
	local function propose()
		if not node.etcd then return policies.decide(policy, f) end
		if not world.supervised then return finish.decide(f) end
		return supervised.propose(policy, f, { coordinator = policy.keep.house and node.wal.cluster.leader == node })
	end
	if approvals then approvals:observe(f, world.now, world.now) end
	local turn = reconcile.judge({
		propose = propose, overrides = world.overrides, observers = world.observers, timeout = math.huge,
		clock = function() return world.now end, needs_approval = world.needs_approval,
	}, f)
	if approvals then approvals:update(f, turn) end
	local consulted = not node.etcd or f.keeps or f.supervised and supervised.resize_state(f) == "leaving"
	if consulted and (not turn or turn.plan.warn) then log_error(world, node, f) end
	return turn, consulted
end

-- Carries out a pass. Returns true if it changed something.
local function step(world, node, turn)
	local plan, action, refusal = turn.plan, turn.action, turn.refusal
	local own = clusters.myself(turn.facts.inventory)
	if world.supervised and node.removed and not node.wal and own and own.state == "leaving" then
		node.stopped, node.process = true, nil
		etcd.update(world)
	elseif refusal then
		note_step(world, node,
			{ action = plan.action, member = plan.member, ok = false, rule = refusal.rule, message = refusal.message })
	elseif node.etcd and turn.final and not world.supervised then
		node.finished = true
	elseif node.etcd and action == "fail" then
		restart_misplaced(world, node, plan.reason)
		return true
	elseif node.etcd and action == "start" then
		node.misplaced, node.process.interval = nil, math.ceil(world.policy.keep.interval)
	elseif actions[action].changes then
		return change(world, node, turn)
	elseif perform[action] then
		return perform[action](world, node, turn)
	end
end

local function pass(world, node)
	local run, revision = node.process, world.revision
	run.turn = run.turn + math.max(1, math.floor((world.now - (run.last or world.now)) / run.interval)) -- skipped ones too
	run.last = world.now
	local f, deadline = observe.facts(world, node)
	confirm_marker(world, f)
	local turn, consulted = judge(world, node, f)
	if run.approvals then deadline = math.min(deadline, run.approvals:next_change(world.now)) end
	run.failures, run.next = run.revision == revision and run.failures or 0, world.now
	if turn then log_turn(world, node, turn) end
	local changed = turn and step(world, node, turn)
	if changed then run.logged = {} end
	run.next = math.max(run.next, world.now + (changed and 1 or run.interval))
	-- A refused step is retried until it fills the history: etcd may only need a moment, and a policy may count tries.
	local last = run.history[#run.history]
	local retries = last and last.turn == run.turn and run.failures < steps.KEPT
	run.revision, run.deadline = revision, (changed or retries) and world.now or deadline
	run.idle = consulted and { facts = f, refused = turn and turn.refusal and turn, interval = run.interval } or nil
	run.wake = run.idle and run.next or run.deadline
end

---Makes a node consult its policy again, which may read a file that has changed.
---@param node model.Node
function process.wake(node)
	if node.process and node.process.idle then node.process.revision = nil end
end

---Returns when a node next needs process.tick, which may be never. A process that has exited is restarted.
---@param world model.World
---@param node model.Node
---@return number
function process.due(world, node)
	if node.stopped then return math.huge end
	if not node.process then begin(world, node) end
	local run = assert(node.process)
	if node.etcd and not world.supervised and (node.finished or run.next > run.began + world.policy.timeout) then
		return math.huge
	end
	local wake = world.skip_idle and run.revision == world.revision and run.wake or world.now
	if wake == math.huge then return wake end
	return run.next + math.max(0, math.ceil((wake - run.next) / run.interval)) * run.interval
end

---Runs a node's pass, unless it is known to repeat the last one.
---@param world model.World
---@param node model.Node
function process.tick(world, node)
	local run = assert(node.process)
	local unchanged = world.skip_idle and run.revision == world.revision and world.now < run.deadline
	local wake = unchanged and run.idle and idle.skip_until(world, run.idle)
	if not wake then return pass(world, node) end
	run.next, run.wake = world.now + run.interval, math.min(wake, run.deadline)
end

return process
