-- The `restore` command. Without --cluster, --cancel or --prefix, it rebuilds this node's data directory from a backup
-- or a snapshot file, and never starts etcd.
-- SPDX-License-Identifier: MIT
local backups = require "history.backups"
local common = require "cli.backup_common"
local datadir = require "etcd.storage.datadir"
local etcd = require "core.etcd"
local exit = require "reconcile.exit"
local fs = require "core.fs"
local installer = require "etcd.storage.installer"
local locator = require "launch.locator"
local log = require "core.log"
local manual_restore = require "restore.manual_restore"
local name_takeover = require "reconcile.name_takeover"
local origin = require "history.origin"
local ownership = require "restore.ownership"
local points = require "history.points"
local preconditions = require "restore.preconditions"
local restore_cancel = require "cli.restore_cancel"
local restore_cluster = require "cli.restore_cluster"
local restore_prefix = require "cli.restore_prefix"
local request = require "restore.request"
local selection = require "history.selection"
local states = require "etcd.storage.state"
local timelines = require "history.timelines"

local EXCLUDED = { cancel = "prefix to-time to-revision to-index token aside owner drill", cluster = "token owner" }

local abort = exit.aborter "cannot restore: "

-- Returns the message for a missing operand, offering only what exists.
local function none_named(store)
	if not store then return "restore: no backup was named; pass the path of a snapshot file" end
	local list, message = backups.list(store)
	if not list then return "restore: no backup was named, and the stored ones cannot be listed: " .. message end
	list = backups.complete(list)
	if not list[1] then
		return ("restore: no backup was named, and the backup store %s has no backup. Pass the path of a snapshot file")
			:format(store.what)
	end
	return ("restore: no backup was named. Pass `latest`, a backup name or a snapshot file. The newest backups in %s: %s")
		:format(store.what, selection.summary(list))
end

local function conflicting_option(options)
	local flag = options.cancel and "cancel" or options.cluster and "cluster"
	for name in (flag and EXCLUDED[flag] or ""):gmatch "%S+" do
		if options[name:gsub("-", "_")] then return ("restore: --%s cannot be combined with --%s"):format(flag, name) end
	end
end

local function misuse(policy, options)
	if not policy.backup and options.backup == "latest" then return common.no_store(policy) end
	if options.cancel or conflicting_option(options) then return conflicting_option(options) end
	if not options.backup then return none_named(policy.backup and policy.backup.to) end
	local target, conflict = request.target(options)
	if conflict then return "restore: " .. conflict end
	if target and request.is_path(policy, options.backup) then
		return "restore: a snapshot file has no WAL archive; the --to-* options need `latest` or a backup's name"
	end
	if not options.owner then return nil end
	local valid, known = pcall(fs.fits, "/", { owner = options.owner })
	return (not valid or known == nil) and ("restore: --owner %s: no such user or group"):format(options.owner) or nil
end

local function install(run, f, staged, plan)
	local ok, message = manual_restore.stage(run, f, staged, plan)
	if ok then ok, message = origin.begin(run, plan.record) end
	if ok then ok, message = installer.install(run.place, assert(etcd.decimal(plan.record.cluster_id)), f.now) end
	if not ok then installer.discard(run.place) end
	return ok, message
end

local function report(run, f, options, staged, record)
	local name, point = staged.source.name, staged.point
	local owner, count = states.owner_of(run.place.path), #f.founding.list
	if not options.owner and owner and owner.uid == 0 then
		log.warn(("the restored files belong to root; if etcd runs as another user, run `chown -R USER: %s %s`")
			:format(run.place.path, run.policy.state_dir))
	end
	if count > 1 and record.steps > 1 then
		log.info(("the new cluster starts at revision %d, above that of an earlier restore or recovery. If another node "
			.. "prints a different cluster ID, repeat the restore there with --aside --min-revision %d")
			:format(record.first_revision, record.first_revision - timelines.STEP))
	end
	if point then
		log.info(("replayed the WAL archive up to revision %d (index %d%s)"):format(point.revision, point.index,
			point.time and ", " .. points.time(point.time) or ""))
		name = ("%s --to-index %d"):format(name, point.index)
	end
	if point and count > 1 then
		log.info(("if the old cluster is still running, `latest` moves on, so pass `%s` on the other nodes"):format(name))
	end
	log.info(("%s was restored as new cluster %s; %s"):format(name, record.cluster_id, count > 1
		and ("restore the same backup on all %d nodes, then start the service that runs etcd on each"):format(count)
		or "start the service that runs etcd"))
end

local function rebuild(run, f, choice, options)
	local history = choice.history
	local query <close> = not options.drill and name_takeover.begin(run) or nil
	local staged <close>, message, status = request.stage(run, f, choice, options)
	if not staged then return abort(status, message) end
	local plan, name = manual_restore.plan(run, f, history, staged, options), staged.source.name
	local refusal = preconditions.new_cluster(f, assert(etcd.decimal(plan.record.cluster_id)))
	if refusal then return abort(exit.REFUSED, refusal) end
	local ok
	ok, message = ownership.prepare(run.policy, options.owner)
	if not ok then return abort(exit.FAILED, message) end
	local alive = not options.drill and name_takeover.decide(run, f, plan.record, query, history)
	ok, message = install(run, f, staged, plan)
	if not ok then return abort(exit.FAILED, ("%s: %s"):format(name, message)) end
	if alive then manual_restore.take_marker(run, f, plan, alive) end
	report(run, f, options, staged, plan.record)
	return exit.OK
end

---@param policy Policy
---@param options cli.Options
---@return integer status
return function(policy, options)
	local problem = misuse(policy, options)
	if problem then return exit.usage(problem) end
	if options.cancel then return restore_cancel(policy, options) end
	if options.prefix then return restore_prefix(policy, options) end
	if options.cluster then return restore_cluster(policy, options) end
	ownership.mkdir(policy, policy.state_dir, options.owner) -- states.open reports a failure
	local state <close>, message = states.open(policy.state_dir)
	if not state then return exit.failed(message) end
	local repaired, repair_error = installer.repair(datadir.of(policy))
	if not repaired then return abort(exit.FAILED, repair_error) end
	local run <close>, f = common.observe(policy, options, state)
	local abandon_old_directory = locator.waive(run, f)
	problem = preconditions.node(f, options)
	if problem then return abort(exit.REFUSED, problem) end
	local choice, unresolved, status = request.resolve(run, f, options)
	if not choice then return abort(status, unresolved) end
	common.show_progress(options)
	status = rebuild(run, f, choice, options)
	if status == exit.OK then abandon_old_directory() end
	return status
end
