-- The fifth invariant: a mechanical operator ends the faults, then follows the first advice of `diagnose` until there
-- is one healthy cluster, which has the name. It does nothing that was not printed.
-- SPDX-License-Identifier: MIT
local advice = require "tools.chaos.scenarios.disaster.advice"
local commands = require "tools.chaos.scenarios.disaster.commands"
local faults = require "tools.chaos.scenarios.disaster.faults"
local fleet = require "tools.chaos.fleet"
local follow = require "tools.chaos.scenarios.disaster.follow"
local history = require "tools.chaos.scenarios.disaster.history"
local invariants = require "tools.chaos.scenarios.disaster.invariants"
local inventory = require "tools.chaos.scenarios.disaster.inventory"
local lists = require "tools.chaos.lists"
local ordered = require "tools.chaos.scenarios.disaster.ordered"
local orders = require "tools.chaos.scenarios.disaster.orders"
local shared = require "tools.chaos.operator"
local staging = require "tools.chaos.scenarios.disaster.staging"
local task = require "util.task"

local operator = {}

local TIMED_OUT, REFUSED = 3, 4 -- exit statuses
local MAX_ACTIONS = 15
local STALL_TIMEOUT = 90 -- seconds without applicable advice
local AUTO_RESTORE_TIMEOUT = 90 -- seconds
local NAME_TIMEOUT, ADOPT_AFTER = 75, 5 -- seconds

local function restart(trial, nodes, ...)
	trial:stop(nodes)
	trial:start(nodes, ...)
	return true
end

local function has_had_clone(trial)
	return trial.fleet:select(function(node) return node.clone end)[1] ~= nil
end

-- With a single cluster in the history and no data left, nothing justifies waiting for an operator.
local function automatic_restore_is_due(trial)
	local _, timeline = next(trial.history.timelines)
	local survivors = trial.fleet:select(function(node) return node.listed and node.holds and not node.blank end)
	local second = next(trial.origins, (next(trial.origins)))
	return trial.setup.restore == "auto" and not second and not timeline.corrupt and not has_had_clone(trial)
		and not next(trial.history.excused) and not survivors[1] and #trial:listed() == trial.size
end

local function await_automatic_restore(trial, line)
	if trial:await(function() return trial.history.count > 1 end, AUTO_RESTORE_TIMEOUT) then return true end
	error(invariants.violation("5 (automatic restore blocked)", "no node has data, but none restores: %s", line), 0)
end

-- Checks advice that has a node give up its data for the cluster that serves.
local function check_discard(trial, node)
	local past = trial.history
	local other = lists.filter(trial:serving(), function(one) return one.cluster ~= node.holds end)[1]
	local own, kept = past.timelines[node.holds], past.timelines[other and other.cluster]
	trial:report(kept and invariants.keeps_restore(past, node, trial.origins[node.holds], kept))
	if own and kept and node.serving and not own.abandoned then
		trial:report(invariants.keeps_more_writes(past, own, kept))
	end
	trial:check()
end

local function check_follower(trial, node)
	if not (trial.followers or {})[node] then return end
	trial:report(invariants.violation("5 (stopped node left behind)",
		"node %s has stopped for an order, but does not join the cluster that replaced its successor", node.name))
end

local function run_command(trial, node, arguments)
	local status, _, output = trial:command(node, table.unpack(arguments))
	return true, status ~= 0 and status ~= TIMED_OUT and output or nil
end

local acts = {}

function acts.start(trial, step)
	local stopped = lists.filter(step.targets, function(node) return not fleet.running(node) end)
	return stopped[1] and restart(trial, stopped)
end

function acts.restart(trial, step)
	return restart(trial, step.targets)
end

function acts.launch(trial)
	return #trial:listed() < trial.size and restart(trial, inventory.fill(trial))
end

function acts.discard(trial, step)
	for _, node in ipairs(step.targets) do
		check_discard(trial, node)
		trial:stop { node }
		commands.discard(node)
	end
	return restart(trial, step.targets)
end

-- Under `run`, only the log shows etcd's "tocommit is out of range" panic. The node must then rejoin.
acts["read log"] = function(trial, step)
	local service = step.adviser.service
	return service and service:log():find "is out of range" and trial:serving()[1] and acts.discard(trial, step)
end

function acts.override(trial, step)
	local node = step.adviser
	for _, successor in pairs(node.superseded) do successor.abandoned = true end
	for _, other in ipairs(trial.fleet.nodes) do other.superseded[node.holds or ""] = nil end
	return restart(trial, { node }, "--override", "superseded")
end

function acts.unmark(trial)
	return os.remove(trial.fleet.share.directory .. "/marker.json") ~= nil
end

function acts.disarm(trial, step)
	faults.disarm(trial, step.adviser)
	return true
end

function acts.rerun(trial, step)
	local node = step.targets[1]
	if not node.order then return false end
	local status, output = orders.rerun(trial, node)
	return true, status == REFUSED and output or nil
end

function acts.recover(trial, step)
	local chosen = step.clause:find "pass its name" ~= nil
	local command = advice.parse(chosen and step.line .. " " .. follow.own_choice(trial) or step.line)
	if not command then return false end
	command.chosen = chosen
	local node = step.targets[1]
	if command.wanted == "rejoin" then
		check_follower(trial, node)
		check_discard(trial, node)
	else
		trial.followers = ordered.followers(trial, node.holds)
	end
	return true, follow.printed(trial, step, command)
end

function acts.restore(trial, step)
	if automatic_restore_is_due(trial) then return await_automatic_restore(trial, step.line) end
	return acts.recover(trial, step)
end

-- Repeats the operator's own `restore --aside` on the nodes that lack it.
function acts.complete(trial, step)
	local id, backup = step.paragraph:match "cluster (%x+)", step.paragraph:match "%x+%-%d+%-%d+T%w+"
	local pending = lists.filter(step.targets, function(node) return node.holds ~= id end)
	if not backup or not pending[1] then return false end
	if step.stops then trial:stop(trial:listed()) end
	local wanted = backup .. (step.paragraph:match " %-%-to%-index %d+" or "")
	local ok, output = commands.restore(trial, wanted, { nodes = pending, printed = true })
	trial:start(trial:listed())
	return true, not ok and output or nil
end

-- Under `run`, the dry run says to stop etcd, and the command to start it again.
function acts.repair(trial, step)
	local node, refusal = step.targets[1], nil
	if trial.setup.command == "run" then trial:stop { node } end
	node.commanded = true
	trial:inject({ node }, function()
		refusal = select(2, run_command(trial, node, commands.with(shared.arguments(step.line), "--yes")))
	end)
	node.commanded = nil
	if not refusal then node.holds, node.diverged, node.damaged, node.rolled_back = nil, nil, nil, nil end
	trial:start { node }
	return true, refusal
end

function acts.finish(trial, step)
	return run_command(trial, step.targets[1], commands.with(shared.arguments(step.line), "--timeout", "20"))
end

acts.evict, acts.defrag = acts.finish, acts.finish

local function most_data_is_lost(trial)
	local intact = {}
	for _, node in ipairs(trial:listed()) do
		local id = not node.damaged and not node.blank and node.holds
		if id then intact[id] = (intact[id] or 0) + 1 end
		if id and 2 * intact[id] > trial.size then return false end
	end
	return true
end

-- The operator knows what happened to the disks, and can compare hashes.
local function holds(trial, step)
	local function mentions(pattern) return step.condition:find(pattern) end
	if mentions "instead" then return false end
	if mentions "under `supervise`" then return trial.setup.command == "supervise" end
	if mentions "volume snapshot" then return step.adviser.rolled_back == true end
	if mentions "is a copy" then return step.adviser.clone ~= nil end
	if mentions "hashes match" then return not lists.any(trial:listed(), function(node) return node.diverged end) end
	if mentions "not just restored" and not trial.history.timelines[step.adviser.holds] then return false end
	if mentions "was interrupted" then return true end
	if mentions "members have quorum" or mentions "^then, " then return trial:serving()[1] ~= nil end
	if step.kind == "launch" or not (mentions "lost" or mentions "no quorum" or step.kind == "restore") then return nil end
	if trial:serving()[1] then return false end
	return step.kind ~= "override" and most_data_is_lost(trial) or nil
end

-- The operator's first node differs between sequences, but not between replays.
local function in_visiting_order(trial)
	local nodes = trial:listed()
	for _ = 1, #trial.played do table.insert(nodes, table.remove(nodes, 1)) end
	return nodes
end

local function end_faults(trial)
	local skewed = trial.fleet:select(function(node) return node.clock end)
	staging.retire(trial, trial.fleet:select(function(node) return node.staging end))
	trial:heal()
	trial:stop(trial.fleet:select(function(node) return not node.listed or node.clock end))
	trial.fleet:set_clock(skewed, nil)
	trial:start(trial:listed())
end

local function give_up(self, why)
	error(invariants.violation("5 (no way out)", "%s%s", why, shared.last_advice(self)), 0)
end

-- The name needs no operator if each cluster replaced one that had stopped, and could use the store.
local function name_must_follow(trial, timeline)
	for _, other in pairs(trial.history.timelines) do
		local parent = other.parent
		local forked = parent and (parent.served_at or 0) > other.origin.created
		if other.origin.blind or other.origin.staging or forked then return false end
	end
	local owner = trial.history.timelines[trial.owners.name]
	return not has_had_clone(trial) and (owner == timeline or history.descends(timeline, owner))
end

local function has_name(trial)
	local addresses, nodes = trial.entries:addresses(), trial:listed()
	for _, node in ipairs(nodes) do
		if not addresses[node.address] and not node.diverged then return false end
		addresses[node.address] = nil
	end
	return not next(addresses)
end

-- Under `run` nothing registers the members again unless the operator runs `finish`.
local function repair_name(trial)
	local node = trial:listed()[1]
	local function await(seconds)
		return trial:await(function()
			if trial.setup.command == "run" and not has_name(trial) then trial:command(node, "finish") end
			return has_name(trial)
		end, seconds)
	end
	local automatic = name_must_follow(trial, trial.history.timelines[node.cluster])
	if await(automatic and NAME_TIMEOUT or ADOPT_AFTER) then return end
	if not automatic then
		trial.entries.adopt = true
		if trial:await(function() return trial:command(node, "finish") and has_name(trial) end, NAME_TIMEOUT) then return end
	end
	error(invariants.violation("5 (the name does not follow)", "cluster %s is healthy, but the name belongs to %s",
		node.cluster, trial.owners.name), 0)
end

---(waits) Ends the faults and repairs the cluster. Raises a violation if the advice does not lead to a healthy one.
---@param trial DisasterTrial
function operator.repair(trial)
	end_faults(trial)
	local actions = 0
	local self = { trial = trial, acts = acts, holds = holds, nodes = function() return in_visiting_order(trial) end }
	trial:settle()
	while not trial:healthy() do
		if actions == MAX_ACTIONS then give_up(self, ("no healthy cluster after %d actions"):format(actions)) end
		if shared.step(self) then
			actions = actions + 1
		elseif task.now() - self.acted > STALL_TIMEOUT and not trial:healthy() then
			give_up(self, "no advice can be followed")
		end
		trial:settle()
	end
	trial:settle()
	if trial.setup.name then repair_name(trial) end
	trial:check()
end

return operator
