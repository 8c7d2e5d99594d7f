-- The `restore` command: rebuilds this node's data directory from a backup or a snapshot file. It never starts etcd.
-- SPDX-License-Identifier: MIT
local backups = require "cluster.backups"
local common = require "cli.backup_common"
local datadir = require "etcd.storage.datadir"
local etcd = require "core.etcd"
local exit = require "cluster.exit"
local fs = require "core.fs"
local installer = require "etcd.storage.installer"
local last = require "backup.last"
local lineage = require "backup.lineage"
local log = require "core.log"
local marker = require "cluster.marker"
local ownership = require "backup.ownership"
local preconditions = require "backup.preconditions"
local restore = require "backup.restore"
local selection = require "backup.selection"
local source = require "backup.source"
local states = require "etcd.storage.state"

local function abort(status, message)
	log.error("cannot restore: " .. message)
	return status
end

local function is_path(policy, operand)
	if operand == "latest" then return false end
	if operand:find "/" or not policy.backup then return true end
	return not backups.parse(operand) and fs.stat(operand) ~= nil
end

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

local function misuse(policy, options)
	if not policy.backup and options.backup == "latest" then return common.no_store(policy) end
	if not policy.etcd.data_dir then
		return ("%s: restore needs etcd.data_dir, which is false; set it to the path of etcd's data directory")
			:format(policy.path)
	end
	if not options.backup then return none_named(policy.backup and policy.backup.to) end
	if not options.owner then return nil end
	local valid, known = pcall(fs.fits, "/", { owner = options.owner })
	return (not valid or known == nil) and ("restore: --owner %s: no such user or group"):format(options.owner) or nil
end

-- Returns the snapshot and the store's backups, or nil, message, code.
---@return SnapshotSource?, any, Code?
local function locate(policy, wanted, state, f)
	if is_path(policy, wanted) then
		local from, message = source.file(wanted, policy.backup)
		return from, message or {}
	end
	local known, unreadable = last.read(state)
	if unreadable and wanted == "latest" then return nil, unreadable end
	local store, node = policy.backup.to, { clusters = f.journal.clusters, last = known }
	local list, message = backups.list(store)
	local backup, from, code
	if list then backup, message, code = selection.for_restore(store, list, wanted, node) end
	if backup then from, message = source.stored(policy.backup, backup) end
	return from, from and list or message, code
end

-- Lets a later restore choose an older backup of the same cluster.
local function remember(clusters, cluster_id)
	for _, id in ipairs(clusters) do
		if id == cluster_id then return end
	end
	table.insert(clusters, cluster_id)
end

local function update_marker(store, f, cluster_id, token)
	local ok, message = marker.replace(store, {
		cluster_id = cluster_id, token = token, list = f.founding.list, founder = f.me.name, time = f.now, confirmed = true,
	})
	if not ok then
		log.warn(("%s. The restore succeeded, but the marker was not updated. If it still names the old cluster, "
			.. "delete the marker so that new nodes can join"):format(message))
	end
end

local function rebuild(run, f, options, from, stored)
	local staged <close>, message = restore.stage(from, run.place.path, f.me.etcd_version)
	if not staged then return abort(exit.FAILED, message) end
	local members, token = f.founding.list, restore.token(staged, f.me.token, options.token)
	local cluster_id = etcd.identify(members, token)
	local refusal = preconditions.new_cluster(f, cluster_id, stored)
	if refusal then return abort(exit.REFUSED, refusal) end
	local ok
	ok, message = ownership.prepare(run.policy, options.owner)
	if not ok then return abort(exit.FAILED, message) end
	ok, message = installer.stage(run.place, cluster_id, function(data_dir, wal_dir)
		return restore.build(staged, {
			data_dir = data_dir, wal_dir = wal_dir, members = members, name = f.me.name, token = token,
		})
	end)
	if not ok then return abort(exit.FAILED, ("%s: %s"):format(from.name, message)) end
	ok, message = installer.install(run.place, cluster_id, f.now)
	if not ok then
		installer.discard(run.place)
		return abort(exit.FAILED, ("%s: %s"):format(from.name, message))
	end
	local owner = states.owner_of(run.place.path)
	if not options.owner and owner and owner.uid == 0 then
		log.warn(("the restored files belong to root; if etcd runs as another user, run `chown -R USER: %s %s`")
			:format(run.place.path, run.policy.state_dir))
	end
	if from.metadata then
		remember(run.memory.journal.clusters, etcd.decimal(from.metadata.cluster_id))
		lineage.record(run.state, { cluster_id = cluster_id, from = from.name, at = f.now })
	end
	if run.policy.marker then update_marker(run.policy.marker, f, cluster_id, token) end
	log.info(("%s was restored as new cluster %s; %s"):format(from.name, etcd.hex(cluster_id), members[2]
		and ("restore the same backup on all %d nodes, then start the service that runs etcd on each"):format(#members)
		or "start the service that runs etcd"))
	return exit.OK
end

---@param policy Policy
---@param options cli.Options
---@return integer status
return function(policy, options)
	local problem = misuse(policy, options)
	if problem then return exit.usage(problem) end
	ownership.mkdir(policy, policy.state_dir, options.owner) -- states.open reports a failure
	local state <close>, message = states.open(policy.state_dir)
	if not state then return exit.failed(message) end
	local repaired, repair_error = installer.repair(datadir.of(policy))
	if not repaired then return abort(exit.FAILED, repair_error) end
	local run <close>, f = common.observe(policy, options, state)
	problem = preconditions.node(f, options)
	if problem then return abort(exit.REFUSED, problem) end
	local from, result, code = locate(policy, options.backup, state, f)
	if not from then return abort(code == "conflict" and exit.REFUSED or exit.FAILED, result) end
	common.show_progress(options)
	return rebuild(run, f, options, from, result)
end
