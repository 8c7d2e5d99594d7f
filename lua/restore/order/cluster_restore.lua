-- `restore --cluster`: builds a cluster of one member beside the running etcd, orders the old cluster to stop, and has
-- the supervisor start the new one. The other nodes then join it. A dry run takes the same path, up to the takeover.
--
-- Invariant: nothing but this node's temporary files changes before the order, and nothing reaches the store or the
-- marker before the old cluster has stopped.
-- SPDX-License-Identifier: MIT
local checks = require "restore.checks"
local crypto = require "core.crypto"
local etcd = require "core.etcd"
local exit = require "reconcile.exit"
local fs = require "core.fs"
local installer = require "etcd.storage.installer"
local issuer = require "restore.order.issuer"
local log = require "core.log"
local manual_restore = require "restore.manual_restore"
local name_takeover = require "standing.name_takeover"
local observe = require "reconcile.observe.observe"
local old_data = require "restore.old_data"
local origin = require "standing.origin"
local ownership = require "etcd.storage.ownership"
local replacement = require "restore.order.replacement"
local request = require "restore.request"
local restore = require "restore.restore"
local runs = require "reconcile.runs"
local scope = require "restore.order.scope"
local takeover = require "operations.takeover"
local task = require "core.task"

local cluster_restore = {}

local WORK, WORK_LOCK = "/restoring.cluster", "/restore-cluster.lock" -- in the data and the state directory

local abort = exit.aborter "cannot restore: "

local function members(f)
	return { { name = f.me.name, peer_urls = { f.me.peer_urls[1] } } }
end

---@return ManualRestore?, string?
local function build(job, furthest)
	local run, f, options = job.run, job.facts, job.options
	local staged <close> = job.staged
	local plan = manual_restore.plan(run, f, job.choice.history, staged, {
		members = members(f), nonce = crypto.hex(crypto.random(4)), drill = options.drill, backup_at_once = true,
		min_revision = math.max(options.min_revision or 0, furthest and furthest.revision or 0),
	})
	local ok, message = ownership.prepare(run.policy)
	if ok then ok, message = manual_restore.stage(run, f, staged, plan) end
	if not ok then return nil, ("%s: %s"):format(staged.source.name, message) end
	log.info(("the data of the new cluster %s is ready, from revision %d"):format(plan.record.cluster_id, plan.revision))
	return plan
end

-- Preparing the data may have taken hours.
---@return string?, integer? status
local function check_again(job)
	local run, before = job.run, job.scope
	run.deadline = task.now() + run.timeout
	job.facts = observe.after_election(run)
	job.scope = scope.of(run, job.facts)
	if job.scope.cluster_id ~= before.cluster_id or job.scope.cluster and not before.cluster then
		return "the cluster has changed while the data was prepared; run this command again", exit.REFUSED
	end
	return checks.refusal(job, "observed", "chosen")
end

---@return integer status, Id? started
local function replace(job, node, query, furthest)
	local run, plan, failure = job.run, build(job, furthest)
	if not plan then return abort(exit.FAILED, failure) end
	local record, id = plan.record, assert(etcd.decimal(plan.record.cluster_id))
	local alive = name_takeover.decide(run, job.facts, record, query, job.choice.history, job.scope.cluster_id)
	local ok, message, status = nil, check_again(job)
	if not message then ok, message, status = replacement.stop_cluster(job, node, record) end
	if not ok then return abort(status, message) end
	ok, message = origin.begin(run, record)
	if ok and alive then manual_restore.take_marker(run, job.facts, plan, alive) end
	if ok then ok, message = installer.install(run.place, id, job.facts.now) end
	if not ok then return abort(exit.FAILED, scope.unfinished(run.policy, message)) end
	if message then log.info("the old data is kept in " .. message) end
	return exit.OK, id
end

---@return integer status, Id? started
local function take_over(job, query, furthest)
	local policy = job.run.policy
	local node <close>, message = takeover.begin(policy, "restore")
	local ok
	if node then ok, message = installer.repair(job.run.place) end
	if not node or not ok then return abort(exit.FAILED, message) end
	local run <close> = runs.command(policy, job.options, { state = node.state, restores = true })
	local _ <close> = issuer.alert(run, job.scope.cluster, job.facts.data_dir.member_id)
	job.run, job.facts = run, observe.after_election(run)
	local status, id = replace(job, node, query, furthest)
	installer.discard(run.place)
	return status, id
end

local function finish_dry_run(job, dir)
	local me = job.facts.me
	local ok, message = restore.build(job.staged,
		{ data_dir = dir .. "/data", members = members(job.facts), name = me.name, token = me.token })
	if not ok then return abort(exit.FAILED, ("%s: %s"):format(job.staged.source.name, message)) end
	log.warn "restore was a dry run and nothing was changed; to proceed, run this again with --yes"
	return exit.REFUSED
end

-- The supervisor keeps working during the download and the replay, so these need a directory and a lock of their own.
---@return integer status, Id? started
local function stage(job, furthest)
	local run, options, dir = job.run, job.options, job.run.place.path .. WORK
	local lock <close>, lock_error, code = fs.lock(run.policy.state_dir .. WORK_LOCK)
	if code == "conflict" then lock_error = "another `restore --cluster` is already running on this node" end
	if not lock then return abort(exit.FAILED, lock_error) end
	installer.remove_tree(dir)
	if fs.stat(dir) then return abort(exit.FAILED, ("an earlier run has left %s; delete it as root"):format(dir)) end
	fs.mkdir(run.place.path, { mode = "0700", inherit = true }) -- the download reports a failure
	local _ <close> = setmetatable({}, { __close = function() installer.remove_tree(dir) end })
	local query <close> = options.yes and name_takeover.begin(run) or nil
	local message, status
	job.staged, message, status = request.stage(job, dir)
	if job.staged then message, status = checks.refusal(job, "staged") end
	if message then return abort(status, message) end
	if not options.yes then return finish_dry_run(job, dir) end
	return take_over(job, query, furthest)
end

---(waits) Carries out the command, up to the start of the new cluster. Logs why it has failed.
---@param job Restore  with a read-only state
---@param show fun(job: Restore, furthest: OldData?)  tells the operator what will be lost
---@return integer status, Id? started
function cluster_restore.run(job, show)
	local run, f, options = job.run, job.facts, assert(job.options)
	local later = options.yes and replacement.overtaken(run, options)
	if later then
		return abort(exit.REFUSED, ("since this restore was interrupted, `%s --cluster` on node %s has replaced the cluster. "
			.. "To replace that one too, run this command again"):format(later.command, later.node))
	end
	job.scope = scope.of(run, f)
	local message, status = checks.refusal(job, "observed")
	if not message then job.choice, message, status = request.resolve(run, f, options) end
	if job.choice then message, status = checks.refusal(job, "chosen") end
	if message then return abort(status, message) end
	local _ <close> = issuer.alert(run, options.yes and job.scope.cluster or nil)
	local old = job.scope.cluster_id and etcd.decimal(job.scope.cluster_id)
	local furthest = old and old_data.furthest(run, f, old, job.scope.nodes)
	show(job, furthest)
	return stage(job, furthest)
end

return cluster_restore
