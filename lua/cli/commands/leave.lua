-- leave.lua - the `leave` command: removes this node's member from the cluster.
-- SPDX-License-Identifier: MIT
local discovery = require "reconcile.observe.discovery"
local disruption = require "operations.disruption"
local exit = require "reconcile.exit"
local leave = require "reconcile.leave"
local log = require "core.log"
local plans = require "sdk.plan"
local precondition = require "facts.precondition"
local reconcile = require "reconcile.reconcile"
local runs = require "reconcile.runs"
local surplus = require "reconcile.surplus"
local tables = require "util.tables"
local takeover = require "operations.takeover"
local task = require "util.task"

local LAST_ATTEMPT = 30 -- seconds before the timeout at which `--if-surplus` stops waiting for the supervisor
local EXIT_TIMEOUT, POLL_INTERVAL = 20, 0.1 -- seconds
local NO_RESPONSE = tables.set "timeout refused unreachable dns throttled http"

local function log_departure(f)
	local data = f.data_dir.state == "member" and (", but its data remains in " .. f.data_dir.path) or ""
	log.info(("this node has left the cluster%s. Disable the service, or its next start will rejoin the cluster")
		:format(data))
end

-- A leader stays while the other members depend on it. If only the transfer fails, it leaves anyway.
local function propose(run, f)
	local plan, id = leave.decide(f), f.me.running and f.me.running.member_id
	local leads = plan.action == "leave" and precondition.leads(f, id)
	if not leads or not precondition.next_leader(f, id) then return plan end
	local obstacle, failed = disruption.step_down(run, f, id, "before leaving the cluster")
	return failed and plan or plans.wait(obstacle or "the leadership has moved; checking the cluster again")
end

-- `decide` is given for --if-surplus.
local function remove_member(policy, options, decide)
	local node <close>, lock_error = takeover.begin(policy, "leave")
	if not node then return exit.failed(lock_error) end
	local run <close> = runs.command(policy, options, { state = node.state })
	-- A surplus leader cannot stay, so it does not wait for a better successor.
	run.propose = decide or function(f) return propose(run, f) end
	local turn, why, code = reconcile.settle(run)
	if not turn then return exit.failed(why, code) end
	if not turn.final or turn.plan.action ~= "standby" then return exit.give_up(run, turn) end
	if decide then return exit.OK end -- the supervisor retires by itself
	log_departure(turn.facts)
	local stopped, stop_error = node:stop_supervisor()
	return stopped and exit.OK or exit.failed(stop_error)
end

-- Returns the list, without the delay of probing etcd. A provider that does not respond has not said that this node
-- stays, so it is tried again.
local function read_list(run)
	return task.retry({ deadline = run.deadline, cap = 2, when = function(code) return NO_RESPONSE[code] end }, function()
		local _ <close> = setmetatable({}, { __close = function() discovery.stop(run) end })
		return task.within(discovery.PATIENCE, function() return discovery.ask(run):join() end)
	end)
end

-- Returns the exit status, or nil if this command must remove the member itself.
local function await_retirement(policy, options, decide)
	local run <close> = runs.command(policy, options)
	local list, why, code = read_list(run)
	if not list and NO_RESPONSE[code] then return exit.failed("the member is kept, because discovery failed: " .. why) end
	if not list or not surplus.is(list, policy.size or list.desired) then
		log.info(list and surplus.STAYS or "the member is kept, because discovery failed: " .. why)
		return exit.OK
	end
	run.deadline = run.deadline - math.min(LAST_ATTEMPT, run.timeout / 2)
	local done = false
	function run.propose(f)
		local plan = decide(f)
		done = plan.action == "standby"
		if done or plan.action == "wait" then return plan end
		if f.resize and f.me.running and takeover.offered(policy.state_dir) then
			return plans.wait "waiting for the supervisor to retire the local member"
		end
		return plans.of("standby", "no supervisor can retire the local member, so this command removes it")
	end
	reconcile.settle(run)
	return done and exit.OK or nil
end

-- A supervisor moves a removed member's data aside, and then exits. Left in place, that data would keep the node from
-- joining a cluster that has been restored since.
local function await_supervisor(policy, deadline)
	deadline = math.min(deadline, task.now() + EXIT_TIMEOUT)
	while takeover.offered(policy.state_dir) and task.now() < deadline do task.sleep(POLL_INTERVAL) end
end

-- The instance stops after this command in any case. A member that it leaves behind would count against quorum.
local function leave_if_surplus(policy, options)
	local deadline, removed = task.now() + (options.timeout or policy.timeout), false
	local function decide(f)
		removed = surplus.is_removed(f)
		return surplus.decide(f)
	end
	local status = await_retirement(policy, options, decide)
	if not status then
		options.timeout = math.max(0, deadline - task.now())
		status = remove_member(policy, options, decide)
	end
	if removed then await_supervisor(policy, deadline) end
	return status
end

---@param policy Policy
---@param options cli.Options
---@return integer status
return function(policy, options)
	if options.if_surplus then return leave_if_surplus(policy, options) end
	return remove_member(policy, options)
end
