-- Runs `restore --cluster`, `recover --cluster` and `restore --cancel`, also with a fault at any step of an order.
-- ordered.lua checks what the nodes make of it.
-- SPDX-License-Identifier: MIT
local client = require "tools.chaos.client"
local commands = require "tools.chaos.scenarios.disaster.commands"
local fleet = require "tools.chaos.fleet"
local fs = require "core.fs"
local invariants = require "tools.chaos.scenarios.disaster.invariants"
local lists = require "tools.chaos.lists"
local ordered = require "tools.chaos.scenarios.disaster.ordered"
local task = require "util.task"
local world = require "spec.integration.world"

local orders = {}

local any = lists.any

orders.FAULTS = { "abort", "interrupt", "crash", "cut", "peer" }
orders.STAGES = { "staged", "ordered", "accepted", "stopped", "recorded", "installed", "serving", "joining" }

local DONE, FAILED, TIMED_OUT, REFUSED = 0, 1, 3, 4
local TIMEOUT, SHORT_TIMEOUT = 90, 12 -- seconds; the short one if a node is known to be missing
local RESUME_TIMEOUT = 120 -- seconds

local function others(trial, node)
	return trial.fleet:select(function(other) return other.listed and other ~= node end)
end

-- Returns whether nothing keeps a node from taking part.
local function is_calm(trial)
	return not next(trial.fleet.network.cuts) and not any(trial.fleet.nodes, function(node)
		if node.paused then return true end
		if not node.listed then return fleet.running(node) or node.spare end
		return not fleet.running(node) or not trial.fleet:has_store(node) or node.clock or node.diverged
	end)
end

local function awaits_rejoin(node)
	return node.superseded[node.holds] and not node.cluster and not ordered.has_order(node)
end

-- Each takes the command, and returns whether it has come that far.
local STAGES = {
	staged = function(_, order) return fs.stat(order.node.data .. "/member.staged") end,
	ordered = function(trial, order) return any(trial.fleet.nodes, order.is_held) end,
	accepted = function(trial, order) return any(others(trial, order.node), order.is_held) end,
	stopped = function(trial, order)
		local function stopped(node) return order.is_held(node) and not client.cluster(node) end
		return 2 * #trial.fleet:select(stopped) > #trial.fleet:select(function(node) return node.listed and node.holds end)
	end,
	recorded = function(_, order) return ordered.last_record(order.node) ~= order.last_record end,
	installed = function(trial, order) return #trial.world:asides(order.node.name) > order.asides[order.node] end,
	serving = function(_, order)
		local id = client.cluster(order.node)
		return id and not order.known[id]
	end,
	written = function(trial, order)
		local timeline = trial.history.timelines[order.node.cluster]
		return timeline and not order.known[timeline.id] and timeline.served_at
	end,
	joining = function(trial, order)
		return any(others(trial, order.node), function(node)
			return #trial.world:asides(node.name) > order.asides[node]
		end)
	end,
}

-- The successor has taken a write, and a second node runs it, at least as a learner.
function STAGES.learner(trial, order)
	return STAGES.written(trial, order)
		and any(others(trial, order.node), function(node) return client.cluster(node) == order.node.cluster end)
end

function STAGES.promoted(trial, order)
	local list = STAGES.learner(trial, order) and client.call(order.node, "cluster/member/list", {})
	return list and lists.filter(list.members, function(member) return not member.isLearner end)[2]
end

local FAULTS = {
	abort = function(_, _, run) run:kill "KILL" end,
	interrupt = function(_, _, run) run:kill "INT" end,
	crash = function(trial, node) trial:stop { node } end,
	cut = function(trial, node) trial:inject({ node }, function() trial.fleet:partition(node) end) end,
	peer = function(trial, node)
		local peers = trial.fleet:select(function(other) return other.listed and other ~= node and fleet.running(other) end)
		local chosen = peers[1]
		for _, peer in ipairs(peers) do chosen = ordered.has_order(peer) and peer or chosen end
		trial:stop { chosen }
	end,
}

-- Returns whether the command is still running once a condition holds.
local function outlasts(run, condition)
	while not run.done and not condition() do task.sleep(0.02) end
	return not run.done
end

-- Pauses the last of the other nodes as soon as it has stopped for the order, and returns it.
local function hold_back(trial, order, run)
	local node = table.remove(others(trial, order.node))
	if not node or not outlasts(run, function() return order.is_held(node) and not fleet.etcd(node) end) then return end
	trial.fleet:pause(node, "service")
	return node
end

local function strike(trial, order, run, how)
	local reached = assert(STAGES[how.stage], "unknown stage: " .. how.stage)
	local slow = how.slow and hold_back(trial, order, run)
	if outlasts(run, function() return reached(trial, order) end) then
		trial:log("%s: %s at the stage %s", order.node.name, how.fault, how.stage)
		trial:count("orders struck at", how.stage)
		run:kill "STOP"
		assert(FAULTS[how.fault], "unknown fault: " .. how.fault)(trial, order.node, run)
		run:kill "CONT"
	end
	if slow then trial.fleet:resume(slow) end
	return true
end

local function check_status(trial, status, output)
	local documented = status == DONE or status == FAILED or status == TIMED_OUT or status == REFUSED
	if documented and not output:find "%.lua:%d+:" then return end
	trial:report(invariants.violation("5 (order: command broken)", "exit status %d: %s", status, output))
end

local function check_voters(trial, order)
	local list = trial:await(function() return client.call(order.node, "cluster/member/list", {}) end, 20)
	for _, node in ipairs(list and trial:listed() or {}) do
		local voter = any(list.members, function(member) return member.name == node.name and not member.isLearner end)
		if not voter and fleet.running(node) and trial.fleet:reaches(order.node, node) then
			trial:report(invariants.violation("5 (order done without a node)",
				"the command exited with status 0, but node %s is no voter", node.name))
		end
	end
end

-- Runs the command once. Returns its exit status and output.
local function attempt(trial, order, how)
	local node, fault = order.node, how and how.stage and how.fault
	local missing = fault == "cut" or fault == "peer" or not is_calm(trial) or any(trial:listed(), awaits_rejoin)
	local timeout = missing and SHORT_TIMEOUT or TIMEOUT
	local arguments = commands.with(commands.with(order.arguments, "--timeout", tostring(timeout)), "--yes")
	node.order, node.commanded, order.open = order, true, true
	local run = trial.fleet:spawn(node, table.unpack(arguments))
	local striking = fault and task.spawn(strike, trial, order, run, how)
	local status, _, output = trial:await_command(run, table.concat(arguments, " "), 50)
	if striking then assert(striking:join()) end
	node.commanded = nil
	order.begun = order.begun or status ~= REFUSED
	ordered.note_record(trial, order)
	if not fault or status < 128 then check_status(trial, status, output) end
	if status == DONE and not fault then check_voters(trial, order) end
	order.open, order.done = order.begun and status ~= DONE, order.done or status == DONE
	return status, output
end

local function arguments_for(trial, node, wanted)
	if wanted == "recover" then return { "recover", "--cluster" } end
	local name, file = wanted:match "^file (.*)", node.data .. ".snapshot"
	if name then world.succeed("cp", ("%s/%s.db"):format(trial.store.directory, name), file) end
	local arguments = { "restore" }
	for word in (name and file or wanted):gmatch "%S+" do table.insert(arguments, word) end
	return commands.with(arguments, "--cluster")
end

local function new_order(trial, node, wanted, how)
	local recovers, source = wanted == "recover", wanted:match "(%x+)%-%d+%-%w+"
	local origin = commands.origin(trial, node, recovers and "recover" or wanted == "latest" and "restore latest"
		or "restore NAME")
	if origin.cause == "restore NAME" and not how.printed then origin.backups = {} end
	origin.parent = trial.history.timelines[recovers and node.holds or source]
	origin.survivors = recovers and commands.survivors(trial, node) or {}
	if how.printed and source then commands.note_advised(trial, origin, node) end
	return ordered.new(trial, node, how.arguments or arguments_for(trial, node, wanted), origin)
end

local function check_outcome(trial, order, before, status, output)
	local last = output:match "([^\n]*)\n*$"
	local named = order.origin.cause == "restore NAME"
	if before.healthy and not named and status ~= REFUSED and before.steady.served_at > before.at then
		trial:report(invariants.violation("1 (order without a point beside quorum)", "exit status %d: %s", status, last))
	end
	if before.healthy and named and before.current and status ~= DONE then
		trial:report(invariants.violation("5 (order fails without a fault)", "exit status %d: %s", status, last))
	end
end

---(waits) Runs `restore --cluster` or `recover --cluster`. Returns its exit status and its output.
---@param trial DisasterTrial
---@param node DisasterNode
---@param wanted string  "recover", "file NAME", or as for commands.restore
---@param how {fault: string?, stage: string?, slow: boolean?, arguments: string[]?, printed: boolean?}  one of FAULTS
---strikes at one of STAGES; the fault "rival" means that another operator is at work. `slow`: one node stops for the
---order, and then does nothing until the fault. `printed`: the arguments come from `diagnose`
---@return integer, string
function orders.issue(trial, node, wanted, how)
	local fault = how.fault
	local previous, order = node.order, new_order(trial, node, wanted, how)
	local cannot_commit = fault == "crash" and node.serving and is_calm(trial) and (client.alarms(node) or {})[1]
	local before = { healthy = not fault and node.steady and not orders.open(trial) and is_calm(trial) and trial:healthy(),
		steady = node.steady, at = task.now(), current = order.origin.parent ~= nil and not order.origin.parent.corrupt }
	local status, output = attempt(trial, order, how)
	if before.healthy and order.origin.cause == "restore NAME" and status ~= DONE then -- the machine may be overloaded
		status, output = attempt(trial, order)
	end
	check_outcome(trial, order, before, status, output)
	if cannot_commit and not fleet.running(node) then
		trial:settle()
		ordered.note_orphan(trial, order)
	end
	if not order.begun then
		node.order = previous
		ordered.refused(trial, order, { alone = not fault and not orders.open(trial) })
	end
	return status, output
end

---(waits) Runs a node's last command again. Returns its exit status and its output.
---@param trial DisasterTrial
---@param node DisasterNode
---@return integer, string
function orders.rerun(trial, node)
	return attempt(trial, node.order)
end

---Returns a node whose command has neither finished nor been cancelled.
---@param trial DisasterTrial
---@return DisasterNode?
function orders.open(trial)
	return trial.fleet:select(function(node) return node.order and node.order.open end)[1]
end

local function can_resume(trial, timeline)
	local function holds(node) return node.listed and node.holds == timeline.id and not node.blank end
	return is_calm(trial) and #trial.fleet:select(holds) == trial.size and not timeline.abandoned
		and not timeline.rolled_back and not timeline.corrupt and not orders.open(trial)
end

---(waits) Runs `restore --cancel`. Returns whether it succeeded, and its output.
---@param trial DisasterTrial
---@param node DisasterNode
---@return boolean, string
function orders.cancel(trial, node)
	local held, own = ordered.held(node), node.order
	for _, other in ipairs(held and {} or others(trial, node)) do
		held = held or ordered.has_order(other) and trial.fleet:reaches(node, other) and ordered.held(other) or nil
	end
	-- Only the node that built the successor can know that it never served.
	local unused = held and ordered.last_record(node) == held.successor and not trial.history.timelines[held.successor]
	local recorded = held and not unused and trial.fleet:has_store(node) and trial.store:first_revision(held.successor)
	local status, _, output = trial:command(node, "restore", "--cancel", "--timeout", tostring(SHORT_TIMEOUT))
	check_status(trial, status, output)
	if status ~= DONE and status ~= TIMED_OUT then
		if held and recorded then trial.uncancelled = { successor = held.successor, revision = recorded } end
		return false, output
	end
	held = not output:find "nothing to cancel" and held or nil
	if held and recorded then
		trial:report(invariants.violation("2 (order cancelled after its timeline was recorded)",
			"the old cluster may start again, although the store records %s at revision %d", held.successor, recorded))
	end
	ordered.cancelled(trial, held, own)
	local old, since = trial.history.timelines[held and held.old], task.now()
	local function resumed() return not can_resume(trial, old) or (old.served_at or 0) > since or old.alarmed end
	if old and not trial:await(resumed, RESUME_TIMEOUT) then
		trial:report(invariants.violation("5 (cancelled order: cluster stays down)", "cluster %s does not serve", old.id))
	end
	return true, output
end

return orders
