-- The `backup` command: takes, lists, verifies or exports backups, and lists the changes in the WAL archive.
-- SPDX-License-Identifier: MIT
local alarms = require "report.alarms"
local backup = require "backup.take"
local backups = require "history.backups"
local catalog = require "history.catalog"
local changes = require "backup.archive.changes"
local common = require "cli.backup_common"
local conclude = require "facts.conclude"
local copy_check = require "standing.copy_check"
local gate = require "core.gate"
local plan = require "sdk.plan"
local etcdutl = require "restore.etcdutl"
local exit = require "reconcile.exit"
local export = require "restore.export"
local facts = require "facts.clusters"
local gateway = require "etcd.gateway"
local json = require "core.json"
local last = require "backup.last"
local listing = require "backup.listing"
local log = require "core.log"
local origin = require "standing.origin"
local replay_etcd = require "restore.replay_etcd"
local restore_test = require "restore.restore_test"
local runs = require "reconcile.runs"
local request = require "restore.request"
local selection = require "history.points.selection"
local source = require "restore.source"
local stall = require "backup.stall"
local standing = require "standing.standing"
local states = require "etcd.storage.state"
local tables = require "util.tables"
local task = require "core.task"
local undo_delete = require "cli.undo_delete"

local MIN_STORE_TIMEOUT = 300 -- seconds; a short `timeout` in the policy is meant for the bootstrap
local LIST_TIMEOUT = 30 -- seconds
local ACTIONS = { "list", "verify", "changes", "export" }
local NEEDS = {
	{ "prefix", "changes" }, { "since", "changes" }, { "to-index", "export" }, { "to-revision", "export" },
	{ "to-time", "export" }, { "allow-mismatch", "export" }, { "etcd", "export" },
}

local function take(policy, options, state)
	local stored, store_error
	local function is_in_store(id) -- a neighbour's backup would later be restored as this cluster's
		stored, store_error = backups.has_cluster(policy.backup.to, plan.hex(id), LIST_TIMEOUT)
		return stored == true
	end
	local run <close>, f = common.observe(policy, options, state, { client = true, accepts = is_in_store })
	if f.unproven and not f.unproven.remembered then
		return exit.failed("cannot take a backup: " .. (store_error or gate.foreign_cluster(f)))
	end
	if facts.two_with_quorum(f) then conclude.own_cluster(f) end
	if not f.cluster and facts.two_with_quorum(f) then
		log.error("cannot take a backup: " .. plan.split_brain(f).reason)
		return exit.SPLIT_BRAIN
	elseif not f.cluster then
		for _, line in ipairs(alarms.told(f.clusters)) do log.error(line) end
		log.error("cannot take a backup: " .. plan.no_cluster(f))
		return facts.obstacle(f) and exit.FAILED or exit.TIMEOUT
	end
	standing.for_backup(run, f)
	run.records = true -- so that the next backup need not ask again
	local own = copy_check.settle(run, f)
	if own.refusal then return exit.failed("cannot take a backup: " .. (own.problem or own.refusal)) end
	local settings, given = tables.copy(policy.backup), options.timeout ~= 0 and options.timeout
	settings.to = stall.limit(settings.to, given or math.max(policy.timeout or 0, MIN_STORE_TIMEOUT))
	local name, result = backup.take(settings, gateway.via(run, f.cluster), f.cluster,
		{ record = origin.of(state, f.cluster.id) })
	if not name then return exit.failed(result) end
	last.write(policy.state_dir, name, result)
	io.stdout:write(name, ".db\n")
	etcdutl.warn(policy, result.version)
	local warning = replay_etcd.warning(run, f.cluster.version)
	if warning then log.warn(warning) end
	return exit.OK
end

local function list(store, options)
	local entries, message = listing.entries(store)
	if not entries then return exit.failed(message) end
	io.stdout:write(options.json and listing.json(entries) or listing.text(entries), "\n")
	return exit.OK
end

local function verify(settings, found)
	local from, message = source.stored(settings, found)
	local sha256
	if from then sha256, message = source.read(from) end
	if not from or not sha256 then return exit.failed(message) end
	if from.encrypted and not from.decrypt then
		log.warn(("backup %s.db: only the checksum of the encrypted file was verified; to verify its contents too, "
			.. "set the policy key backup.decrypt"):format(from.name))
	end
	io.stdout:write(from.name, ".db: ok\n")
	return exit.OK
end

local function test_restore(run, history, found)
	local done, message = restore_test.run(run, history, found)
	if not done then return exit.failed(message) end
	io.stdout:write(found.name, ".db: ok: ", done, "\n")
	return exit.OK
end

local function list_changes(policy, options, history, found)
	local since = options.since and (options.since.time or task.time() - options.since.ago)
	local filter = { prefix = options.prefix, since = since, own_prefix = policy.keep.prefix }
	local separator, notes = "", json.list {} --[[@as table]]
	local undo = undo_delete.new(policy, history, found, filter)
	io.stdout:write(options.json and '{"changes":[' or changes.HEADING .. "\n")
	local problems = changes.each(policy.backup, history, found, filter, function(change)
		io.stdout:write(options.json and separator .. changes.json(change) or changes.text(change) .. "\n")
		separator = ","
		undo:add(change)
	end, function(text)
		table.insert(notes, text)
		io.stdout:flush() -- the note refers to the rows above it
		if not options.json then log.info(text) end
	end)
	local advice, command, warnings = undo:advice()
	table.move(warnings, 1, #warnings, #notes + 1, notes)
	local field = command and ',"undo":' .. json.encode(command) or ""
	io.stdout:write(options.json and ('],"notes":%s%s}\n'):format(json.encode(notes), field) or "")
	io.stdout:flush()
	for _, problem in ipairs(problems) do log.error(problem) end
	for _, warning in ipairs(options.json and {} or warnings) do log.warn(warning) end
	if advice and not options.json then log.info(command and advice .. ": " .. command or advice) end
	return problems[1] and exit.FAILED or exit.OK
end

-- Finds the backup that --verify or --changes is about, and carries out that action.
local function inspect(policy, options, state)
	local run <close> = options.test_restore and runs.command(policy, options, { state = state })
	local store, wanted = policy.backup.to, options.verify or options.from or "latest"
	local history, message = catalog.read(store, { records = origin.records(state) })
	if not history then return exit.failed(message) end
	local found, refusal = selection.find(store, history, wanted, request.node(state), { timeline = options.changes })
	if not found then return exit.failed(refusal) end
	if options.changes then return list_changes(policy, options, history, found) end
	if options.test_restore then return test_restore(run, history, found) end
	return verify(policy.backup, found)
end

local function export_file(policy, options, state)
	local run <close> = runs.command(policy, options, { state = state })
	local found, point, revision
	local history, message = catalog.read(policy.backup.to, { records = origin.records(state) })
	if history then found, point = request.select(run, history, options.from or "latest", options) end
	local wanted = { path = options.export, allow_mismatch = options.allow_mismatch, etcd = options.etcd }
	if found then revision, message = export.write(run, found, point, wanted) end
	if not revision then
		log.error("cannot export: " .. (message or point))
		log.info "`backup --export FILE --from NAME`, with the same --to-* option, writes what `restore NAME` would restore"
		return exit.FAILED
	end
	log.info(("wrote a snapshot of revision %d to %s"):format(revision, options.export))
	return exit.OK
end

local function misuse(options)
	local action
	for _, name in ipairs(ACTIONS) do
		if options[name] and action then return ("use either --%s or --%s, not both"):format(action, name) end
		action = options[name] and name or action
	end
	for _, pair in ipairs(NEEDS) do
		if options[pair[1]:gsub("-", "_")] and action ~= pair[2] then return ("--%s needs --%s"):format(pair[1], pair[2]) end
	end
	if options.export == "-" then return "--export needs a file, and cannot write to standard output" end
	if options.from and action ~= "changes" and action ~= "export" then return "--from needs --changes or --export" end
	if options.test_restore and action ~= "verify" then return "--replay needs --verify" end
	return (select(2, request.target(options)))
end

---@param policy Policy
---@param options cli.Options
---@return integer status
return function(policy, options)
	if not policy.backup then return exit.usage(common.no_store(policy)) end
	local problem = misuse(options)
	if problem then return exit.usage("backup: " .. problem) end
	if options.list then return list(policy.backup.to, options) end
	local state = states.open(policy.state_dir, { readonly = true })
	common.show_progress(options)
	if options.verify or options.changes then return inspect(policy, options, state) end
	if options.export then return export_file(policy, options, state) end
	return take(policy, options, state)
end
