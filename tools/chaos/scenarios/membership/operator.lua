-- The acts of an operator, as in faults.lua: adopting a cluster, rebooting it, scaling it in, and running `evict`. When
-- the faults have stopped, it follows the first advice of `diagnose`.
-- SPDX-License-Identifier: MIT
local fleet = require "tools.chaos.fleet"
local invariants = require "tools.chaos.scenarios.membership.invariants"
local lists = require "tools.chaos.lists"
local shared = require "tools.chaos.operator"
local task = require "core.task"
local world = require "spec.integration.world"

local operator = {}

local TIMEOUT = 60 -- seconds for each step of an adoption
local DIAGNOSE_INTERVAL = 3 -- seconds
local TIMED_OUT = 3 -- exit status
local EVICT_TIMEOUT, TIMER_INTERVAL = "8", 1 -- seconds

local function start_by_hand(trial)
	local peers, runs = {}, {}
	for i, node in ipairs(trial.slots) do peers[i] = node.name .. "=" .. trial.world:peer(node.name) end
	for i, node in ipairs(trial.slots) do
		local peer, client = trial.world:peer(node.name), trial.world:client(node.name)
		runs[i] = trial.world:process(node.name, { world.etcd, "--logger=zap", "--name=" .. node.name,
			"--data-dir=" .. node.data, "--initial-cluster=" .. table.concat(peers, ","),
			"--listen-peer-urls=" .. peer, "--initial-advertise-peer-urls=" .. peer,
			"--listen-client-urls=" .. client, "--advertise-client-urls=" .. client })
	end
	return runs
end

local function await_health(trial, situation)
	local healthy, reason = trial:await(function() return trial.fleet:is_converged(trial.slots) end, TIMEOUT)
	if not healthy then trial:fail("stuck", "%s: %s", situation, reason) end
end

---(waits) Builds a cluster by hand, and adopts it as docs/guides/adoption.md describes.
---@param trial MembershipTrial
---@return true
function operator.adopt(trial)
	local old_services = start_by_hand(trial)
	await_health(trial, "before the adoption")
	for _, node in ipairs(trial.slots) do
		local plan = trial.fleet:spawn(node, "plan")
		if plan:exit() ~= 0 or not plan:stdout():find "^start: " then
			trial:fail("stuck", "%s cannot be adopted: %s%s", node.name, plan:stdout(), plan:log())
		end
	end
	for i, node in ipairs(trial.slots) do
		old_services[i]:kill "TERM"
		old_services[i]:exit()
		node.off_until = 0
		await_health(trial, "after the adoption of " .. node.name)
	end
	return true
end

---(waits) Reboots all nodes at once, when their `finish` has ended.
---@param trial MembershipTrial
---@param act {stateless: boolean?}  the state directories are lost, as in a container without a volume
---@return true
function operator.reboot(trial, _, act)
	trial:await(function()
		return lists.all(trial.slots, function(node) return not node.finish or node.finish.done end)
	end, TIMEOUT)
	for _, node in ipairs(trial.slots) do node.off_until = math.huge end
	trial.fleet:power_off(trial.slots)
	for _, node in ipairs(trial.slots) do
		if act.stateless then world.succeed("rm", "-rf", node.data .. ".state") end
		node.off_until = 0
	end
	return true
end

local function evict(trial, node, ...)
	local run = trial.fleet:spawn(node, "evict", "--timeout", EVICT_TIMEOUT, ...)
	table.insert(trial.evictions, run)
	trial:log("%s: evict exited with status %d", node.name, run:exit())
	trial:count("operations", "removal by evict", select(2, run:log():gsub("membership changed: removed", "")))
	invariants.check_removals(trial) -- while it is still known which nodes were live
	return run
end

---(waits) Runs `evict` for one attempt, as a timer may.
---@param trial MembershipTrial
---@param node MembershipNode
function operator.evict_once(trial, node)
	evict(trial, node, "--timeout", "0")
end

---Starts `evict` on a node that has power. With `act.member`, it names the live node in that slot by mistake.
---@param trial MembershipTrial
---@param node MembershipNode
---@param act {member: integer?}
---@return boolean
function operator.evict(trial, node, act)
	if not fleet.running(node) then return false end
	-- Only the waiting time, which --member skips, protects a node that a stale list lacks.
	local arguments = act.member and not node.stale and { "--member", trial.slots[act.member].name } or {}
	trial:background(evict, trial, node, table.unpack(arguments))
	return true
end

local function refusal(run)
	return run:exit() ~= 0 and run:exit() ~= TIMED_OUT and run:exit() < 128 and run:log() or nil
end

-- The service manager starts what is stopped, and the provider launches what is missing.
local acts = {}

function acts.evict(trial, step)
	if step.line:find " ID%f[%W]" then return false end
	return true, refusal(evict(trial, step.targets[1], table.unpack(shared.arguments(step.line), 2)))
end

function acts.finish(trial, step)
	return true, refusal(trial.fleet:spawn(step.targets[1], "finish", "--timeout", EVICT_TIMEOUT))
end

function acts.restart(trial, step)
	for _, node in ipairs(step.targets) do trial:power_off(node, 0) end
	return true
end

function acts.discard(trial, step)
	local node = step.targets[1]
	return trial:while_off(node, 0, function()
		return world.succeed("rm", "-rf", node.data .. "/member", node.wal or node.data .. "/member/wal")
	end)
end

function acts.recover(trial, step)
	trial:fail("lost", "%s advises a rollback, although most disks are intact: %s", step.adviser.name, step.clause)
end

acts.restore = acts.recover

-- Most disks are intact, and none is damaged, moved, a copy or an earlier image.
local function holds(trial, step)
	if acts[step.kind] == acts.recover or step.kind == "discard" then return false end
	if step.condition:find "cannot fetch cluster info" then
		return lists.any(trial.world.runs, function(run)
			return run.name == step.adviser.name and run:log():find "cannot fetch cluster info from"
		end)
	end
	return step.condition:find "already waiting" and true
end

---(waits) Follows the first advice of `diagnose` until it is cancelled.
---@param trial MembershipTrial
function operator.follow_advice(trial)
	local self = { trial = trial, acts = acts, holds = holds, nodes = function() return trial.slots end,
		acted = task.now() }
	while true do
		task.sleep(DIAGNOSE_INTERVAL)
		shared.step(self)
	end
end

local function run_timer(trial, node)
	local step = #trial.played
	while #trial.played == step and not trial.fleet:is_converged(trial.slots) do
		if fleet.running(node) then evict(trial, node) end
		task.sleep(TIMER_INTERVAL)
	end
end

---(waits) Lowers the desired size, and terminates the surplus nodes. A timer runs `evict` on this node, or on all.
---@param trial MembershipTrial
---@param node MembershipNode
---@param act {to: integer, everywhere: boolean, listed: boolean}
---@return true
function operator.scale_in(trial, node, act)
	trial.listed = act.to
	while #trial.slots > act.to do trial:terminate(table.remove(trial.slots), act) end
	trial:publish()
	for _, one in ipairs(act.everywhere and trial.slots or { node }) do trial:background(run_timer, trial, one) end
	return true
end

return operator
