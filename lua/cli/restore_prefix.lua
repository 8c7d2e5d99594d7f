-- `restore --prefix`: copies missing keys from a backup into the running cluster. It does not lock the state directory
-- or touch the data directory, so it works beside the supervisor.
-- SPDX-License-Identifier: MIT
local changes = require "backup.archive.changes"
local client_warning = require "restore.client_warning"
local clusters = require "facts.clusters"
local common = require "cli.backup_common"
local database = require "etcd.storage.database"
local exit = require "reconcile.exit"
local gateway = require "etcd.gateway"
local key_copy = require "restore.key_copy"
local kubernetes_objects = require "etcd.kubernetes_objects"
local live_keys = require "etcd.storage.live_keys"
local log = require "core.log"
local plan = require "sdk.plan"
local replay = require "restore.replay"
local restore = require "restore.restore"
local request = require "restore.request"
local stored_alarms = require "restore.stored_alarms"
local task = require "core.task"
local test_directory = require "restore.test_directory"

local DEFAULT_TIMEOUT, PROGRESS_INTERVAL = 60, 5 -- seconds
local INCOMPATIBLE = { "cluster", "cancel", "token", "aside", "owner", "drill", "min-revision" }
local REMEDIES = {
	quota = "Compact the history or raise the quota, and run `etcd-bootstrap defrag`",
	nospace = "The alarm NOSPACE is active: compact the history, and run `etcd-bootstrap defrag`",
	corrupt = "The alarm CORRUPT is active: run `etcd-bootstrap diagnose`",
	auth = "The user in the policy key etcd.user must be able to read and write these keys",
	timeout = "Check the cluster with `etcd-bootstrap status`",
}

local abort = exit.aborter "cannot restore: "

local function misuse(policy, options)
	for _, name in ipairs(INCOMPATIBLE) do
		if options[name:gsub("-", "_")] then return ("--prefix cannot be combined with --%s"):format(name) end
	end
	if options.prefix_repeated then return "--prefix may be given only once; run the command for each prefix" end
	local own = policy.keep.prefix
	return options.prefix:sub(1, #own) == own
		and ("--prefix: %s (policy key keep.prefix) holds etcd-bootstrap's own keys, which are never restored"):format(own)
end

---@return StagedSnapshot?, string?, integer? status
local function stage(run, f, options, dir)
	local choice, message, status = request.resolve(run, f, options)
	if not choice then return nil, message, status end
	local staged
	if choice.from then
		staged, message = restore.download(choice.from, dir)
	else
		staged, message = replay.stage(run, choice.point,
			{ dir = dir, allow_mismatch = options.allow_mismatch, etcd = options.etcd, spell = choice.history.spell })
	end
	return staged, message, exit.FAILED
end

---@param counts KeyCounts
local function summary(counts, options)
	return ("%s %d key%s; %d already exist%s, %d skipped because the lease has ended%s"):format(
		options.yes and "created" or "would create", counts.created, counts.created == 1 and "" or "s", counts.existing,
		counts.existing == 1 and "s" or "", counts.expired,
		counts.too_large > 0 and (", %d too large"):format(counts.too_large) or "")
end

---@class KubernetesFindings
---@field seen boolean?  a key is under /registry/
---@field marked integer  objects that the copy does not save from deletion
---@field opaque integer  missing objects that cannot be checked

---@param findings KubernetesFindings
---@param saved LiveKey
---@param current string?  the value in the cluster
local function check_object(findings, saved, current)
	if not kubernetes_objects.is_key(saved.key) then return end
	if not findings.seen then log.warn(kubernetes_objects.WARNING) end
	findings.seen = true
	local object = kubernetes_objects.decode(current or saved.value)
	if object.opaque and not current then findings.opaque = findings.opaque + 1 end
	if not object.marked then return end
	local was_marked = kubernetes_objects.decode(saved.value).marked
	log.warn(changes.printable(saved.key) .. (was_marked and " was already marked for deletion at this point"
		or " still exists, but has been marked for deletion since this point"))
	-- An unrelated object that is stuck in deletion must not fail every copy.
	if not (current and was_marked) then findings.marked = findings.marked + 1 end
end

---@param findings KubernetesFindings
local function report_objects(findings)
	if findings.opaque > 0 then
		log.warn(("cannot check %d of the Kubernetes objects for a deletion mark, because of encryption at rest. After "
			.. "the copy, check with kubectl that none has a deletionTimestamp"):format(findings.opaque))
	end
	if findings.marked > 0 then
		log.error(("Kubernetes will delete the marked objects named above (%d) despite the copy. If you need them, let "
			.. "it finish that, and then restore a point before the mark; `backup --changes --prefix KEY` finds it")
			:format(findings.marked))
	end
end

---@return KeyCopyOptions
local function copy_options(policy, options, findings)
	local due = task.now() + PROGRESS_INTERVAL
	local function list(keys)
		for _, entry in ipairs(keys) do io.stdout:write(changes.printable(entry.key), "\n") end
	end
	local function report_progress(keys)
		if task.now() < due then return end
		due = task.now() + PROGRESS_INTERVAL
		log.info("copying the keys from " .. changes.printable(keys[1].key))
	end
	return {
		own_prefix = policy.keep.prefix, timeout = options.timeout ~= 0 and options.timeout or DEFAULT_TIMEOUT,
		dry_run = not options.yes,
		missing = function(keys)
			for _, entry in ipairs(keys) do check_object(findings, entry) end
			if options.yes then report_progress(keys) else list(keys) end
		end,
		existing_object = function(saved, current) check_object(findings, saved, current) end,
		too_large = function(key)
			log.error(("cannot create %s: with the condition that it does not exist, the request exceeds etcd's "
				.. "--max-request-bytes. Raise that limit, and run this command again"):format(changes.printable(key)))
		end,
	}
end

local function conclude(counts, findings, options, point)
	if counts.created + counts.existing + counts.expired + counts.too_large == 0 then
		log.warn(("%s has no keys that begin with %s. The prefix is literal: it has no wildcards, and a leading slash "
			.. "counts. If the keys were already deleted then, choose an earlier point with `backup --changes` or `--list`")
			:format(point, changes.printable(options.prefix)))
	elseif counts.created == 0 and options.backup == "latest" and not request.target(options) then
		log.info "`latest` is the newest backed-up state, which may already include the delete; see `backup --changes`"
	end
	log.info(("%s: %s"):format(point, summary(counts, options)))
	if options.yes then return counts.too_large + findings.marked > 0 and exit.FAILED or exit.OK end
	log.info(counts.created > 0 and "nothing was changed; add --yes to create the keys" or "nothing was changed")
	return exit.REFUSED
end

---@return integer status
local function copy(run, f, options, dir)
	local staged <close>, message, status = stage(run, f, options, dir)
	if not staged then return abort(status, message) end
	if stored_alarms.corrupt(staged.file) then
		log.warn "the snapshot contains a CORRUPT alarm: when it was saved, the members' data differed. Check the keys"
	end
	local keys <close>, unreadable = live_keys.open(staged.file, options.prefix, dir)
	if not keys then return abort(exit.FAILED, unreadable) end
	log.info(client_warning.KEY_COPY)
	local findings = { marked = 0, opaque = 0 }
	local counts, failure, cause, partial = key_copy.run(gateway.via(run, f.cluster), keys.next,
		copy_options(run.policy, options, findings))
	io.stdout:flush()
	report_objects(findings)
	if counts then
		return conclude(counts, findings, options,
			("%s at revision %s"):format(staged.source.name, database.revision(staged.file)))
	end
	log.info("so far: " .. summary(assert(partial), options))
	return abort(cause == "timeout" and exit.TIMEOUT or exit.FAILED,
		("%s. %s. Repeating this command continues the copy"):format(failure, REMEDIES[cause] or "Remove the cause"))
end

---@param policy Policy
---@param options cli.Options  with a valid operand
---@return integer status
return function(policy, options)
	local problem = misuse(policy, options)
	if problem then return exit.usage("restore: " .. problem) end
	local run <close>, f = common.observe(policy, options)
	if clusters.two_with_quorum(f) then return abort(exit.SPLIT_BRAIN, plan.split_brain(f).reason) end
	if not f.cluster and clusters.obstacle(f) then return abort(exit.FAILED, plan.no_cluster(f)) end
	if not f.cluster then
		return abort(exit.TIMEOUT, plan.no_cluster(f) .. ". --prefix needs a running cluster; --cluster restores a lost one")
	end
	common.show_progress(options)
	local status, message = test_directory.use(policy, function(dir)
		return copy(run, f, options, dir)
	end, "restore-prefix")
	return status or abort(exit.FAILED, message)
end
