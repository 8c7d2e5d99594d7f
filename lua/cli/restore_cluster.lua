-- `restore --cluster`: builds a cluster of one member beside the running etcd, orders the old cluster to stop, and has
-- the supervisor start the new one. The other nodes then join it.
--
-- Invariant: nothing but this node's staging directory changes before the order, and nothing reaches the store or the
-- marker before the old cluster has stopped.
-- SPDX-License-Identifier: MIT
local cluster_command = require "cli.cluster_command"
local command_line = require "config.command_line"
local common = require "cli.backup_common"
local crypto = require "core.crypto"
local database = require "etcd.storage.database"
local datadir = require "etcd.storage.datadir"
local etcd = require "core.etcd"
local exit = require "reconcile.exit"
local fs = require "core.fs"
local installer = require "etcd.storage.installer"
local issuer = require "restore.order.issuer"
local log = require "core.log"
local manual_restore = require "restore.manual_restore"
local name_takeover = require "reconcile.name_takeover"
local observe = require "reconcile.observe.observe"
local origin = require "history.origin"
local ownership = require "restore.ownership"
local points = require "history.points"
local request = require "restore.request"
local runs = require "reconcile.runs"
local states = require "etcd.storage.state"
local survivors = require "restore.recovery.survivors"
local takeover = require "operations.takeover"
local task = require "core.task"
local terminal = require "util.terminal"

local abort = exit.aborter "cannot restore: "

-- Another file at the same path is another request.
local function request_of(options)
	local file = options.from_file and fs.stat(options.backup, { follow = true }) or {}
	return ("restore %s %s %s %s %s %s"):format(options.backup, file.size, file.mtime, options.to_index,
		options.to_revision, options.to_time)
end

local function wants_newest(options)
	return options.backup == "latest" and not request.target(options)
end

---@return OrderScope?, string?, integer? status
local function check(run, f, options)
	local found, message, status
	if not (f.cluster and wants_newest(options)) then
		found, message, status = cluster_command.check(run, f, ("stop etcd on every node, and run `%s` on each")
			:format(command_line(run.policy, "restore", options.backup, "--aside")))
		local stopped_by_us = found and found.pending and found.pending.committed and found.issued == found.pending.id
		if not (stopped_by_us and wants_newest(options)) then return found, message, status end
	end
	return nil, ("cluster %s %s quorum, so `latest` would only lose its newest writes. Add --to-time, --to-revision or "
		.. "--to-index, or name a backup"):format(f.cluster and etcd.hex(f.cluster.id) or assert(found).cluster_id,
		f.cluster and "has" or "was stopped with")
end

-- Returns the words for what is restored, and its revision if that is known before a replay.
local function describe(choice)
	local point, backup = choice.point, choice.backup
	if not backup then return "the snapshot " .. choice.from.name end
	if not point then
		return ("backup %s, at revision %d (%s)"):format(backup.name, backup.revision, points.time(backup.at)),
			backup.revision
	end
	local revision, index = point.tip and point.tip.revision or point.target.revision, point.target.index
	local time = point.time or point.tip and point.tip.at
	return ("backup %s with its WAL archive, up to %s%s"):format(backup.name,
		revision and "revision " .. revision or index and "index " .. index or "the time that was given",
		time and (" (%s)"):format(points.time(time)) or ""), revision
end

-- Returns the highest revision that a reachable node reports for the old cluster, and that node's name.
---@return integer, string?
local function reached(run, f, found)
	local data, id = f.data_dir, found.cluster_id and etcd.decimal(found.cluster_id)
	local own = id and data.state == "member" and data.cluster_id == id and database.revision(run.place.database)
	local highest, name = own or 0, own and f.me.name or nil
	for _, probe in pairs(f.probes) do
		local revision = probe.cluster_id and probe.cluster_id == id
			and (probe.revision or survivors.progress(run, probe).revision)
		if revision and revision > highest then highest, name = revision, probe.name or probe.key end
	end
	return highest, name
end

local function report(found, choice, highest, name)
	local what, revision = describe(choice)
	local old, lost = "No reachable node has data of the old cluster.", ""
	if name then
		old = ("Cluster %s %s, and is at revision %d%s."):format(found.cluster_id,
			found.cluster and "has quorum" or "has no quorum", highest, found.cluster and "" or " on node " .. name)
		if revision and choice.backup.cluster_id == found.cluster_id then
			lost = (" (%d revisions so far)"):format(math.max(0, highest - revision))
		end
	end
	io.stdout:write(("Restoring %s.\nEvery write after that point is lost%s. Users, passwords and leases return to it too."
		.. "\n%s\n%s"):format(terminal.escape(what), lost, terminal.escape(old), cluster_command.nodes(found))):flush()
end

-- Returns the highest revision at which a survivor has nothing that `latest` lacks. The supervisors write keys too.
local function harmless_revision(run, f, found, choice)
	local revision, data = select(2, describe(choice)), f.data_dir
	if not revision or choice.chosen then return math.maxinteger end
	local member = data.state == "member" and etcd.hex(data.cluster_id) == found.cluster_id
	if not member or survivors.is_corrupt(run, f) then return revision end
	return survivors.unchanged_since(run.place, revision, run.policy.keep.prefix) or revision
end

local function newer_survivor(run, name, choice)
	return ("node %s has newer data than `latest`. To keep those writes, run `%s` there. To give them up, name the "
		.. "backup: `%s`"):format(name, command_line(run.policy, "recover", "--cluster", "--yes"),
		command_line(run.policy, "restore", table.unpack(choice.point
			and { choice.backup.name, "--to-index", tostring(choice.point.tip.last), "--cluster", "--yes" }
			or { choice.backup.name, "--cluster", "--yes" })))
end

-- The other nodes can join only if a supervisor can log in to the restored data.
local function login_problem(run, file)
	local user = run.policy.etcd.user
	if not database.auth_enabled(file) then return nil end
	local stored = user and database.user(file, user)
	if not stored and not user then
		return "authentication is enabled at that point, and the policy has no etcd.user, so no other node could join"
	elseif stored == false then
		return ("authentication is enabled at that point, and the user %s (policy key etcd.user) did not exist yet, so no "
			.. "other node could join. Set etcd.user to a user with the role root of that time"):format(user)
	end
	local current = database.user(run.place.database, user)
	if stored and current and stored ~= current then
		log.warn(("the user %s has changed since that point. If its password did, put the earlier one in "
			.. "etcd.password_file on every node, or the other nodes cannot join"):format(user))
	end
end

---@return ManualRestore?, string?, integer? status
local function stage(run, f, choice, options, highest)
	local staged <close>, message, status = request.stage(run, f, choice, options)
	if not staged then return nil, message, status end
	message = login_problem(run, staged.file)
	if message then return nil, message, exit.REFUSED end
	local plan = manual_restore.plan(run, f, choice.history, staged, {
		members = { { name = f.me.name, peer_urls = { f.me.peer_urls[1] } } }, nonce = crypto.hex(crypto.random(4)),
		drill = options.drill, min_revision = math.max(options.min_revision or 0, highest), backup_at_once = true,
	})
	local ok
	ok, message = ownership.prepare(run.policy)
	if ok then ok, message = manual_restore.stage(run, f, staged, plan) end
	if not ok then return nil, ("%s: %s"):format(staged.source.name, message), exit.FAILED end
	log.info(("the data of the new cluster %s is ready, from revision %d"):format(plan.record.cluster_id, plan.revision))
	return plan
end

---@class ClusterRestore  What the operator was shown.
---@field found OrderScope
---@field choice RestoreChoice
---@field highest integer  the old cluster's revision
---@field harmless integer  see harmless_revision

-- Returns the members that have stopped.
---@return table<string, StoppedMember>?, string?, OrderFailure?
local function stop_cluster(node, run, order, options, shown)
	local stopped, message, failure = cluster_command.stop_cluster(run.policy, node, order, request_of(options))
	for name, member in pairs(stopped or {}) do
		if member.revision > shown.harmless then return order:cancel(newer_survivor(run, name, shown.choice), "refused") end
	end
	return stopped, message, failure
end

---@param shown ClusterRestore
---@return integer status, Id? started
local function replace(node, run, options, shown)
	local query <close> = not options.drill and name_takeover.begin(run) or nil
	local f = observe.after_election(run)
	local plan, message, status = stage(run, f, shown.choice, options, shown.highest)
	if not plan then return abort(status, message) end
	local record, old = plan.record, shown.found.cluster_id
	local alive = not options.drill and name_takeover.decide(run, f, record, query, shown.choice.history, old)
	run.deadline = task.now() + run.timeout
	f = observe.after_election(run)
	local found, refusal, refused = check(run, f, options)
	if found and (found.cluster_id ~= old or found.cluster and not shown.found.cluster) then
		found, refusal = nil, "the cluster has changed while the data was prepared; run this command again"
	end
	if not found then return abort(refused or exit.REFUSED, refusal) end
	local order = issuer.new(run, f, found, "restore", record.cluster_id)
	local stopped, problem, failure = stop_cluster(node, run, order, options, shown)
	if not stopped then
		message, status = cluster_command.failure(run.policy, problem, failure)
		return abort(status, message)
	end
	cluster_command.cover(record, order.order, stopped)
	local id = assert(etcd.decimal(record.cluster_id))
	local ok
	ok, message = order:complete(stopped)
	if ok then ok, message = origin.begin(run, record) end
	if ok and alive then manual_restore.take_marker(run, f, plan, alive) end
	if ok then ok, message = installer.install(run.place, id, f.now) end
	if not ok then return abort(exit.FAILED, (cluster_command.failure(run.policy, message, "timeout"))) end
	if message then log.info("the old data is kept in " .. message) end
	return exit.OK, id
end

---@return integer status, Id? started
local function act(policy, options, shown)
	local node <close>, message = takeover.begin(policy, "restore")
	local ok
	if node then ok, message = installer.repair(datadir.of(policy)) end
	if not node or not ok then return abort(exit.FAILED, message) end
	local run <close> = runs.command(policy, options, { state = node.state })
	local _ <close> = issuer.alert(run, shown.found.cluster, datadir.read(run.place).member_id)
	common.show_progress(options)
	local status, id = replace(node, run, options, shown)
	installer.discard(run.place)
	return status, id
end

---@return integer status, Id? started, ClusterRestore? shown
local function review(policy, options)
	local state = assert(states.open(policy.state_dir, { readonly = true }))
	if state.denied then return abort(exit.FAILED, "run this command as root, or as the service's user") end
	local run <close>, f = common.observe(policy, options, state)
	local started = cluster_command.started(run, f, request_of(options))
	if started then
		log.info(("this restore has already started cluster %s, so it is not repeated"):format(etcd.hex(started)))
		return options.yes and exit.OK or exit.REFUSED, options.yes and started or nil
	end
	local later = options.yes and cluster_command.overtaken(run, request_of(options))
	if later then
		return abort(exit.REFUSED, ("since this restore was interrupted, `%s --cluster` on node %s has replaced the cluster. "
			.. "To replace that one too, run this command again"):format(later.command, later.node))
	end
	local found, message, refused = check(run, f, options)
	if not found then return abort(options.yes and refused or exit.REFUSED, message) end
	local choice, problem, status = request.resolve(run, f, options)
	if not choice then return abort(status, problem) end
	local highest, name = reached(run, f, found)
	report(found, choice, highest, name)
	local harmless = harmless_revision(run, f, found, choice)
	if highest > harmless then return abort(exit.REFUSED, newer_survivor(run, name, choice)) end
	if options.yes then return exit.OK, nil, { found = found, choice = choice, highest = highest, harmless = harmless } end
	log.warn "restore was a dry run and nothing was changed; to proceed, run this again with --yes"
	return exit.REFUSED
end

---@param policy Policy
---@param options cli.Options
---@return integer status
return function(policy, options)
	local status, started, shown = review(policy, options)
	if shown then status, started = act(policy, options, shown) end
	return started and cluster_command.await(policy, options, started) or status
end
