-- The `restore` command. Without --cluster, --cancel or --prefix, it rebuilds this node's data directory from a backup
-- or a snapshot file, and never starts etcd.
-- SPDX-License-Identifier: MIT
local ancestry = require "history.timelines.ancestry"
local backups = require "history.backups"
local cancellation = require "restore.order.cancellation"
local checks = require "restore.checks"
local client_warning = require "restore.client_warning"
local cluster_report = require "cli.cluster_report"
local cluster_restore = require "restore.order.cluster_restore"
local common = require "cli.backup_common"
local datadir = require "etcd.storage.datadir"
local etcd = require "core.etcd"
local exit = require "reconcile.exit"
local fs = require "core.fs"
local generated_job = require "launch.generated_job"
local installer = require "etcd.storage.installer"
local locator = require "launch.locator"
local log = require "core.log"
local manual_restore = require "restore.manual_restore"
local name_takeover = require "standing.name_takeover"
local origin = require "standing.origin"
local ownership = require "etcd.storage.ownership"
local permissions = require "report.permissions"
local points = require "history.points.points"
local replacement = require "restore.order.replacement"
local request = require "restore.request"
local restore_prefix = require "cli.restore_prefix"
local selection = require "history.points.selection"
local standing = require "standing.standing"
local states = require "etcd.storage.state"
local takeover = require "operations.takeover"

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
	if not ok then installer.discard(run.place) elseif message then log.info("the old data is kept in " .. message) end
	return ok, message
end

local function report(run, f, options, staged, record)
	local name, point = staged.source.name, staged.point
	local owner, count = ownership.owner(run.place.path), #f.founding.list
	if not options.owner and owner and owner.uid == 0 then
		log.warn(("the restored files belong to root; if etcd runs as another user, %s")
			:format(permissions.hand_over(run.policy, "USER:", run.place.path)))
	end
	if count > 1 and record.steps > 1 then
		log.info(("the new cluster starts at revision %d, above that of an earlier restore or recovery. If another node "
			.. "prints a different cluster ID, repeat the restore there with --aside --min-revision %d")
			:format(record.first_revision, record.first_revision - ancestry.STEP))
	end
	if point then
		log.info(("replayed the WAL archive up to revision %d (index %d%s)"):format(point.revision, point.index,
			point.time and ", " .. points.time(point.time) or ""))
		name = ("%s --to-index %d"):format(name, point.index)
	end
	if point and count > 1 then
		log.info(("if the old cluster is still running, `latest` moves on, so pass `%s` on the other nodes"):format(name))
	end
	if count > 1 and not options.drill then generated_job.warn_of_others(run, "restore the same backup with --aside") end
	local start = generated_job.advise_start(run)
	log.info(("%s was restored as new cluster %s; %s"):format(name, record.cluster_id, count > 1
		and ("restore the same backup on all %d nodes, then %s on each"):format(count, start) or start))
end

local function rebuild(job)
	local run, f, options, history = job.run, job.facts, job.options, job.choice.history
	local query <close> = name_takeover.begin(run)
	local staged <close>, message, status = request.stage(job, run.place.path)
	if not staged then return abort(status, message) end
	local plan, name = manual_restore.plan(run, f, history, staged, options), staged.source.name
	job.staged, job.cluster_id = staged, etcd.decimal(plan.record.cluster_id)
	message, status = checks.refusal(job, "staged")
	if message then return abort(status, message) end
	local ok
	ok, message = ownership.prepare(run.policy, options.owner)
	if not ok then return abort(exit.FAILED, message) end
	local alive = name_takeover.decide(run, f, plan.record, query, history)
	ok, message = install(run, f, staged, plan)
	if not ok then return abort(exit.FAILED, ("%s: %s"):format(name, message)) end
	if alive then manual_restore.take_marker(run, f, plan, alive) end
	report(run, f, options, staged, plan.record)
	return exit.OK
end

local function restore_node(policy, options)
	if options.owner then fs.mkdir(policy.state_dir, { mode = "0700", inherit = true, owner = options.owner }) end
	local state <close>, state_error = states.open(policy.state_dir, { policy = policy })
	if not state and takeover.offered(policy.state_dir) then
		state_error = ("%s. That is the supervisor: add --cluster, or stop the service on every node"):format(state_error)
	end
	if not state then return exit.failed(state_error) end
	local repaired, repair_error = installer.repair(datadir.of(policy))
	if not repaired then return abort(exit.FAILED, repair_error) end
	local run <close>, f = common.observe(policy, options, state, { restores = true })
	log.warn(client_warning.RESTORE) -- before the checks, since a refused attempt is this form's only preview
	local job, abandon_old_directory = { form = "node", run = run, facts = f, options = options }, locator.waive(run, f)
	local message, status = checks.refusal(job, "observed")
	if not message then job.choice, message, status = request.resolve(run, f, options) end
	if job.choice then message, status = checks.refusal(job, "chosen") end
	local keeps_data = f.data_dir.state ~= "empty" and not options.aside -- that is a refusal, whatever else fails
	if message then return abort(keeps_data and exit.REFUSED or status, message) end
	status = rebuild(job)
	if status == exit.OK then abandon_old_directory() end
	return status
end

local function restore_cluster(policy, options)
	local state = assert(states.open(policy.state_dir, { readonly = true }))
	if state.denied then return abort(exit.FAILED, "run this command as root, or as the service's user") end
	local run <close>, f = common.observe(policy, options, state, { restores = true })
	local earlier = replacement.started(run, f, options)
	if earlier then
		log.info(("this restore has already started cluster %s, so it is not repeated"):format(earlier.cluster_id))
		local status = options.yes and cluster_report.await(policy, options, f.data_dir.cluster_id) or exit.REFUSED
		cluster_report.repeated(policy, options, earlier)
		return status
	end
	generated_job.warn_of_others(run)
	local status, id = cluster_restore.run({ form = "cluster", run = run, facts = f, options = options },
		cluster_report.restore)
	return id and cluster_report.await(policy, options, id) or status
end

local function cancel(policy, options)
	local status, cluster_id = cancellation.run(policy, options)
	if cluster_id then io.stdout:write(("Cluster %s has quorum again.\n"):format(cluster_id)) end
	return status
end

---@param policy Policy
---@param options cli.Options
---@return integer status
return function(policy, options)
	local problem = misuse(policy, options)
	if problem then return exit.usage(problem) end
	if options.cancel then return cancel(policy, options) end
	if options.prefix then return restore_prefix(policy, options) end
	common.show_progress(options)
	standing.for_new_cluster { drill = options.drill == true }
	return (options.cluster and restore_cluster or restore_node)(policy, options)
end
