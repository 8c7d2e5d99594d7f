-- defrag.lua - the `defrag` command: defragments every member once, the leader last, and clears NOSPACE.
-- SPDX-License-Identifier: MIT
local log = require "core.log"
local task = require "core.task"
local backend = require "etcd.backend"
local defrag = require "operations.defrag"
local exit = require "reconcile.exit"
local gateway = require "etcd.gateway"
local observe = require "reconcile.observe.observe"
local operation_lock = require "operations.operation_lock"
local plans = require "sdk.plan"
local runs = require "reconcile.runs"
local terminal = require "util.terminal"

local RETRY_INTERVAL = 0.5 -- seconds

local function report(line)
	io.stdout:write(terminal.escape(line), "\n")
	io.stdout:flush()
end

local give_up = exit.aborter "defrag: "

local function defragment(run, f, plan, state)
	local lock <close>, reason, code = operation_lock.acquire(run, f, "defrag",
		{ manual = true, member = plan.member, timeout = defrag.TIMEOUT })
	if not lock then return code == "auth" and give_up(exit.FAILED, reason) or nil, reason end
	if run.once("disk space", not state.disk_free or nil) then
		log.warn("cannot check free disk space, because no etcd data directory is accessible on this node. Defragmenting "
			.. "anyway: each member needs room for a second copy of its database")
	end
	local attempt, message = defrag.apply(run, f, plan, state, lock)
	if not attempt then return nil, message end
	if attempt.error then return give_up(exit.FAILED, message) end
	report(message)
	state.done[plan.member] = true
	run.deadline = task.now() + run.timeout
end

-- Returns the exit status, or nil and a reason to wait, or nothing after one more member.
local function step(run, state)
	local f = observe.look(run)
	local split_brain = plans.split_brain(f)
	if split_brain then return give_up(exit.SPLIT_BRAIN, split_brain.reason) end
	if not f.cluster then return nil, plans.no_cluster(f) end
	local plan = defrag.decide(run, f, state)
	if not plan then return exit.OK end
	if plan.action == "wait" then return nil, plan.reason end
	if plan.action == "refuse" then return give_up(exit.REFUSED, plan.reason) end
	if plan.action == "defrag" then return defragment(run, f, plan, state) end
	local cleared, message = backend.clear_nospace(gateway.via(run, f.cluster))
	if cleared == nil then return give_up(exit.FAILED, message) end
	report("cleared alarm NOSPACE: " .. plan.reason)
	return exit.OK
end

---@param policy Policy
---@param options cli.Options
---@return integer status
return function(policy, options)
	local run <close> = runs.command(policy, options, { client = true })
	local state = { done = {} }
	while true do
		local status, reason = step(run, state)
		if status then return status end
		if reason and observe.left(run) <= RETRY_INTERVAL then
			return give_up(exit.TIMEOUT, ("timed out after %g s: %s"):format(run.timeout, reason))
		end
		if run.once("defrag", reason) then log.info("waiting to defragment etcd: " .. reason) end
		task.sleep(RETRY_INTERVAL)
	end
end
