-- repair.lua - the `repair` command: moves this node's wrong data aside, so that it rejoins with a copy of the others'.
-- SPDX-License-Identifier: MIT
local log = require "core.log"
local task = require "core.task"
local backoff = require "util.backoff"
local clusters = require "facts.clusters"
local comparison = require "reconcile.observe.comparison"
local datadir = require "etcd.storage.datadir"
local divergence = require "report.divergence"
local exit = require "reconcile.exit"
local installer = require "etcd.storage.installer"
local observe = require "reconcile.observe.observe"
local operation_lock = require "operations.operation_lock"
local generated_job = require "launch.generated_job"
local repair = require "operations.repair"
local runs = require "reconcile.runs"
local states = require "etcd.storage.state"
local takeover = require "operations.takeover"
local tables = require "util.tables"
local terminal = require "util.terminal"

local POLL_INTERVAL = 0.5 -- seconds
local LOCK_BACKOFF = { base = 1, cap = 15, jitter = 0.5 } -- each attempt hashes the keyspace
local RUNNING = "etcd is running on this node; stop its service, then run this command again"
local MAY_BE_COPIED = "a member that joined later may only have copied another's data, so this node may hold the last "
	.. "copy of some writes. Copy its data directory first, because the leader can overwrite it. Then start etcd here, "
	.. "without its initial corruption check, and run `etcd-bootstrap diagnose`. To give up this node's data instead, "
	.. "pass `--override survivors`"
local NOT_COMPARED = "no damage was found, and a stopped member is not compared with the others, so its data may be "
	.. "the right one. Go on only if you know that it is wrong"
local NOT_DAMAGE = tables.set "flag certificate permission port disk-full version" -- classes of etcd's exit

local abort = exit.aborter "cannot repair: "

-- Returns how the supervisor's etcd last exited, or an empty table.
local function last_exit(run)
	local report = takeover.offered(run.policy.state_dir) and run.state:recall "supervise"
	local last = type(report) == "table" and report.last_exit
	return type(last) == "table" and last or {}
end

-- Returns why the supervisor's etcd is down, if the new member would fail in the same way.
local function other_fault(run, f)
	if f.me.running or repair.needed(run, f) or run.overrides["repair-needed"] then return nil end
	local last = last_exit(run)
	return NOT_DAMAGE[last.class] and tostring(last.reason) or nil
end

-- A member that does not serve cannot be compared, so the safety gate sees only that the others agree.
local function may_be_last_copy(run, f)
	local member = repair.member(f)
	if not member or clusters.answered(member, f.probes, "quorum") or run.overrides.survivors then return false end
	return not repair.damaged(run, f) and last_exit(run).class ~= "data" and comparison.may_be_copied(run, f)
end

-- Returns the request and the facts, or logs the refusal.
local function review(run)
	local f = observe.look(run)
	local running = f.me.running ~= nil
	local fault = other_fault(run, f)
	if fault then
		return log.error(("cannot repair: etcd is down for another reason than its data: %s. To rebuild the data anyway, "
			.. "pass `--override repair-needed`"):format(fault))
	end
	local request = repair.needed(run, f)
		or { cause = "operator", reason = "an operator requested a rebuild of the local data", stopped = running }
	request.manual = true
	local decision = repair.review(run, f, request)
	local last_copy = decision.action == "repair" and may_be_last_copy(run, f)
	if last_copy or decision.action ~= "repair" then
		local dispute = divergence.dispute(f)
		if dispute then log.warn(dispute) end
		if dispute or last_copy then comparison.save_doubts(run, f) end
		return log.error("cannot repair: " .. (last_copy and MAY_BE_COPIED or decision.reason))
	end
	request = repair.needed(run, f) or request -- the hashes may have shown the cause
	request.manual = true
	return request, f
end

local function preview(policy, options)
	local run <close> = runs.command(policy, options)
	local request, f = review(run)
	if not request or not f then return exit.REFUSED end
	io.stdout:write(terminal.escape(("Would move %s/member aside and rejoin as a new member, because %s."):format(
		run.place.path, request.reason)), "\n"):flush()
	if request.cause == "operator" and not f.me.running and last_exit(run).class ~= "data" then log.warn(NOT_COMPARED) end
	local stop_first = f.data_dir.locked and not takeover.offered(policy.state_dir)
	log.warn(("repair was a dry run and nothing was changed; to proceed, %srun this again with --yes")
		:format(stop_first and "stop etcd on this node and " or ""))
	return exit.REFUSED
end

-- Returns nil and the exit status, or the lock, the request and the facts. Every attempt is reviewed anew.
local function await_lock(run, supervised)
	local taken, result, facts, obstacle = backoff.retry(run.deadline, function(attempt)
		local request, f = review(run)
		if not request or not f then return nil, nil, exit.REFUSED end
		if f.data_dir.locked and not supervised then return nil, nil, abort(exit.REFUSED, RUNNING) end
		local member = repair.member(f)
		local lock, reason, code = operation_lock.acquire(run, f, "repair", { manual = true, member = member and member.id })
		if lock then return nil, lock, request, f end
		if code == "auth" then return nil, nil, abort(exit.FAILED, reason) end
		if run.once("lock", reason) then log.info("waiting to repair the local member: " .. reason) end
		return backoff.delay(attempt, LOCK_BACKOFF), nil, nil, nil, reason
	end)
	return taken, obstacle and abort(exit.TIMEOUT, obstacle) or result, facts
end

local function await_rejoin(policy, timeout)
	local done = backoff.retry(task.now() + timeout, function()
		local record = repair.last(assert(states.open(policy.state_dir, { readonly = true }))) or {}
		return not record.done and POLL_INTERVAL, record.done
	end)
	if done then
		log.info "the local member was repaired, and is a healthy voter again"
		return exit.OK
	end
	log.error(("the old data was moved aside, but this node has not rejoined after %g s. The supervisor keeps trying; "
		.. "see its log"):format(timeout))
	return exit.TIMEOUT
end

-- Nothing would clear the alarm later, and the member that it names can no longer run.
local function finish_unsupervised(run, f)
	local ok, message = repair.conclude(run, f, assert(repair.last(run.state)))
	log.info(("now %s on this node, which then rejoins the cluster"):format(generated_job.advise_start(run)))
	return ok and exit.OK or exit.failed(message)
end

local function act(policy, options)
	local node <close>, message = takeover.begin(policy, "repair")
	local ok
	if node then ok, message = installer.repair(datadir.of(policy)) end
	if not node or not ok then return abort(exit.FAILED, message) end
	local run <close> = runs.command(policy, options, { state = node.state })
	local lock <close>, request, f = await_lock(run, node.supervised)
	if not lock then return request end
	local obstacle = repair.hand_over(run, f, request, lock)
	if obstacle then return abort(exit.REFUSED, obstacle) end
	ok, message = node:stop_etcd()
	if not ok then return abort(exit.FAILED, message) end
	local moved, move_error, code = repair.move(run, request, lock)
	if not moved then return abort(code == "conflict" and exit.REFUSED or exit.FAILED, move_error) end
	if not node.supervised then return finish_unsupervised(run, moved) end
	node:close()
	return await_rejoin(policy, run.timeout)
end

---@param policy Policy
---@param options cli.Options
---@return integer status
return function(policy, options)
	return (options.yes and act or preview)(policy, options)
end
