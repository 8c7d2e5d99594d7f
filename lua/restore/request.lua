-- Resolves the operand and the --to-* options of `restore`, and stages that snapshot.
-- SPDX-License-Identifier: MIT
local advice = require "restore.advice"
local backups = require "history.backups"
local catalog = require "history.catalog"
local database = require "etcd.storage.database"
local decryption = require "restore.decryption"
local etcd = require "core.etcd"
local etcd_version = require "etcd.version"
local exit = require "reconcile.exit"
local fs = require "core.fs"
local last = require "backup.last"
local log = require "core.log"
local moment = require "backup.archive.moment"
local origin = require "standing.origin"
local points = require "history.points.points"
local replay = require "restore.replay"
local restore = require "restore.restore"
local rollback = require "history.points.rollback"
local selection = require "history.points.selection"
local source = require "restore.source"
local tables = require "util.tables"

local request = {}

local STORE_TIMEOUT = 10 -- seconds, if a file is restored

---@class RestoreChoice  Has either `from` or `point`.
---@field history History
---@field from SnapshotSource?
---@field point RestorePoint?
---@field backup Stored?  nil for a file
---@field chosen boolean?  an operator chose this backup or point rather than the newest data

---Returns whether an operand names a snapshot file.
---@param policy Policy
---@param operand string
---@return boolean
function request.is_path(policy, operand)
	if operand == "latest" then return false end
	if operand:find "/" or not policy.backup then return true end
	return not backups.parse(operand) and fs.stat(operand) ~= nil
end

---Returns what the state directory knows, and an error if a file there has a newer format.
---@param state State
---@return NodeHistory, string?
function request.node(state)
	local clusters, known, message = {}, last.read(state)
	for i, id in ipairs(state:journal().clusters) do clusters[i] = etcd.hex(id) end
	return { clusters = clusters, last = known }, message
end

---Returns what the --to-* options ask for, if anything, or nil and a message if they contradict each other.
---@param options cli.Options
---@return PointTarget?, string?
function request.target(options)
	local target = { index = options.to_index, revision = options.to_revision, time = options.to_time }
	local first = next(target)
	if first and next(target, first) then return nil, "use only one of --to-index, --to-revision and --to-time" end
	return first and target or nil
end

-- A node that still has the data of a rollback has lost nothing, so its operator is trying another point.
---@return Stored?, any point_or_message, boolean? chosen
local function latest_point(run, history, newest, held)
	local store = run.policy.backup.to
	local recorded, message = rollback.find(store, history, newest)
	local own = history.clusters[held]
	if recorded ~= false and own and not own.backups[1] and rollback.is_manual(own.record) then
		log.warn(("%s records a rollback, but this node still has restored data, so `latest` brings back what was discarded")
			:format(store.what))
	elseif recorded then
		log.warn(("%s, so `latest` is that point. %s"):format(recorded.summary, recorded.undo))
		return recorded.backup, recorded.point, true
	elseif recorded == nil then
		return nil, message
	end
	local point, refusal = points.latest(store, history, newest)
	if point == nil then return nil, refusal end
	return newest, point, false
end

---Resolves a name or `latest`. A name alone stands for the snapshot, and `latest` for the end of the WAL archive.
---@param run Run
---@param history History
---@param wanted string
---@param options cli.Options
---@param held string?  the cluster of this node's data directory
---@return Stored? backup, any point_or_message  a RestorePoint, or false for the backup as it is
---@return boolean|Code|nil chosen_or_code  whether an operator chose it rather than the newest data
function request.select(run, history, wanted, options, held)
	local store, target, node, unreadable = run.policy.backup.to, request.target(options), request.node(run.state)
	if unreadable and wanted == "latest" then return nil, unreadable end
	local backup, message, code = selection.for_restore(store, history, wanted, node,
		{ timeline = target, copy = options.backup and options.prefix ~= nil })
	if not backup then return nil, message, code end
	if wanted == "latest" and not target then return latest_point(run, history, backup, held) end
	local point = false ---@type RestorePoint|false|nil
	if target then
		point, message, code = points.find(store, history, backup, target)
		if point and target.time then point, message, code = moment.resolve(store, point, history.spell) end
		if point and message then log.warn(message) end
	else
		local warning = points.omitted(history, backup)
		if warning then log.warn(warning) end
	end
	if point == nil then return nil, message, code end
	local parent = (history.clusters[backup.cluster_id].record or {}).parent
	if target and target.index and wanted == "latest" and parent then
		log.warn(("--to-index %d refers to the Raft log of cluster %s. For an index from before that cluster was "
			.. "restored or recovered, name a backup of cluster %s"):format(target.index, backup.cluster_id, parent))
	end
	return backup, point, true
end

-- A file can be restored without the store, which is then only missed as a source of history.
---@return History?, string?
local function read_history(run, from_file)
	local store, records = run.policy.backup and run.policy.backup.to, origin.records(run.state)
	if not store then return catalog.of_records(records) end
	if not from_file then return catalog.read(store, { records = records }) end
	local history, message = catalog.within(STORE_TIMEOUT, store, { records = records })
	if not history then log.warn(("%s. Restoring the file without the history in that store"):format(message)) end
	return history or catalog.of_records(records)
end

---@return RestoreChoice?, string?, integer? status
local function choose(run, f, history, options)
	history = tables.copy(history)
	history.spell = function(arguments) return advice.point(run.policy, options, arguments) end
	local choice, settings = { history = history }, run.policy.backup
	local message, code
	if request.is_path(run.policy, options.backup) then
		choice.from, message, code = source.file(options.backup, settings)
	else
		local held = f.data_dir.cluster_id and etcd.hex(f.data_dir.cluster_id)
		local backup, point, result = request.select(run, history, options.backup, options, held)
		choice.backup, choice.point, choice.chosen = backup, backup and point or nil, result == true
		if not backup then
			message, code = point, result
		elseif not point then
			choice.from, message, code = source.stored(settings, backup)
		end
	end
	if choice.from or choice.point then return choice end
	if f.cluster and (settings or {}).continuous and code == "unarchived" then
		message = ("%s. A recent point may only be waiting for the next upload, within %g s"):format(message,
			settings.continuous)
	end
	return nil, message, code == "conflict" and exit.REFUSED or exit.FAILED
end

---(waits) Returns what the command line asks for, without downloading it.
---@param run Run
---@param f Facts
---@param options cli.Options
---@param known History?  if the caller has read it
---@return RestoreChoice?, string?, integer? status
function request.resolve(run, f, options, known)
	if known then return choose(run, f, known, options) end
	local history, message = read_history(run, request.is_path(run.policy, options.backup))
	if not history then return nil, message, exit.FAILED end
	return choose(run, f, history, options)
end

---Returns the revision that is restored. For a file or an index, that is known only once it is staged.
---@param choice RestoreChoice
---@param staged StagedSnapshot?
---@return integer?
function request.revision(choice, staged)
	if staged and staged.point then return staged.point.revision end
	if choice.point then return (choice.point.tip or choice.point.target).revision end
	return staged and database.revision(staged.file) or choice.backup and choice.backup.revision
end

---@return StagedSnapshot?, string?
local function replayed(job, dir)
	local choice, options = job.choice, job.options
	local own, needed = job.facts.me.etcd_version, choice.point.bases[1].meta.archive.version
	if options.etcd and own and not etcd_version.at_least(own, needed) then
		return nil, ("the WAL archive is from etcd %s; upgrade this node from etcd %s"):format(needed, own)
	end
	local staged, message, damaged = replay.stage(job.run, choice.point,
		{ dir = dir, allow_mismatch = options.allow_mismatch, etcd = options.etcd, spell = choice.history.spell })
	if damaged and choice.point.tip then
		message = selection.damaged(choice.history, choice.point.bases[1].name, message)
	end
	if staged then staged, message = restore.disarm(staged) end
	return staged, message
end

---@return StagedSnapshot?, string?
local function downloaded(job, dir)
	local from, history = job.choice.from, job.choice.history
	local staged, message, code = restore.stage(from, dir)
	if code == "parse" and from.metadata then message = selection.damaged(history, from.name, message) end
	if code == "decrypt" and from.metadata then
		message = decryption.explain(job.run.policy.backup, history, from.name, message)
	end
	return staged, message
end

---(waits) Downloads `job.choice` into a directory. The metadata of earlier releases does not show a CORRUPT alarm, so
---`latest` may have to choose again.
---@param job Restore
---@param dir string
---@return StagedSnapshot?, string?, integer? status
function request.stage(job, dir)
	local run, choice, options = job.run, assert(job.choice), assert(job.options)
	local from, staged, failure = choice.from, (choice.from and downloaded or replayed)(job, dir)
	if not staged then return nil, failure, exit.FAILED end
	staged.chosen = choice.chosen
	if not staged.corrupt or not from or not from.metadata then return staged end
	local dry_run = options.cluster and not options.yes
	if not dry_run then catalog.mark_corrupt(run.policy.backup.to, from.name) end
	if options.backup ~= "latest" then return staged end
	fs.remove(staged.file)
	log.warn(("skipping backup %s, because it contains a CORRUPT alarm"):format(from.name))
	for _, backup in ipairs(choice.history.backups) do backup.corrupt = backup.corrupt or backup.name == from.name end
	local message, status
	job.choice, message, status = choose(run, job.facts, choice.history, options)
	if not job.choice then return nil, message, status end
	return request.stage(job, dir)
end

return request
