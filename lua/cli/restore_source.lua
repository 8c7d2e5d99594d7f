-- Resolves the operand and the --to-* options of `restore`, and stages that snapshot.
-- SPDX-License-Identifier: MIT
local backups = require "history.backups"
local catalog = require "history.catalog"
local common = require "cli.backup_common"
local decryption = require "restore.decryption"
local etcd = require "core.etcd"
local etcd_version = require "etcd.version"
local exit = require "reconcile.exit"
local fs = require "core.fs"
local log = require "core.log"
local origin = require "history.origin"
local replay = require "restore.replay"
local restore = require "restore.restore"
local selection = require "history.selection"
local source = require "restore.source"

local restore_source = {}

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
function restore_source.is_path(policy, operand)
	if operand == "latest" then return false end
	if operand:find "/" or not policy.backup then return true end
	return not backups.parse(operand) and fs.stat(operand) ~= nil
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
	local choice, settings = { history = history }, run.policy.backup
	local message, code
	if restore_source.is_path(run.policy, options.backup) then
		choice.from, message, code = source.file(options.backup, settings)
	else
		local held = f.data_dir.cluster_id and etcd.hex(f.data_dir.cluster_id)
		local backup, point, result = common.select(run, history, options.backup, options, held)
		choice.backup, choice.point, choice.chosen = backup, backup and point or nil, result == true
		if not backup then
			message, code = point, result
		elseif not point then
			choice.from, message, code = source.stored(settings, backup)
		end
	end
	if choice.from or choice.point then return choice end
	return nil, message, code == "conflict" and exit.REFUSED or exit.FAILED
end

---(waits) Returns what the command line asks for, without downloading it.
---@param run Run
---@param f Facts
---@param options cli.Options
---@return RestoreChoice?, string?, integer? status
function restore_source.resolve(run, f, options)
	local history, message = read_history(run, restore_source.is_path(run.policy, options.backup))
	if not history then return nil, message, exit.FAILED end
	return choose(run, f, history, options)
end

---@return StagedSnapshot?, string?, integer? status
local function replayed(run, f, choice, options)
	local own, needed = f.me.etcd_version, choice.point.bases[1].meta.archive.version
	if options.etcd and own and not etcd_version.at_least(own, needed) then
		return nil, ("the WAL archive is from etcd %s; upgrade this node from etcd %s"):format(needed, own), exit.FAILED
	end
	local staged, message, damaged = replay.stage(run, choice.point,
		{ dir = run.place.path, allow_mismatch = options.allow_mismatch, etcd = options.etcd })
	if damaged and choice.point.tip then
		message = selection.damaged(choice.history, choice.point.bases[1].name, message)
	end
	if staged then staged, message = restore.disarm(staged) end
	if staged then staged.chosen = choice.chosen end
	return staged, message, exit.FAILED
end

---(waits) Downloads the choice into the data directory. The metadata of earlier releases does not show a CORRUPT alarm,
---so `latest` may have to try several backups.
---@param run Run
---@param f Facts
---@param choice RestoreChoice
---@param options cli.Options
---@return StagedSnapshot?, string?, integer? status
function restore_source.stage(run, f, choice, options)
	local from, history = choice.from, choice.history
	if not from then return replayed(run, f, choice, options) end
	local staged, failure, cause = restore.stage(from, run.place.path, f.me.etcd_version)
	if staged then staged.chosen = choice.chosen end
	if cause == "parse" and from.metadata then failure = selection.damaged(history, from.name, failure) end
	if cause == "decrypt" and from.metadata then
		failure = decryption.explain(run.policy.backup, history, from.name, failure)
	end
	if not staged or not staged.corrupt or not from.metadata then return staged, failure, exit.FAILED end
	if not options.drill then catalog.mark_corrupt(run.policy.backup.to, from.name) end
	if options.backup ~= "latest" then return staged end
	fs.remove(staged.file)
	log.warn(("skipping backup %s, because it contains a CORRUPT alarm"):format(from.name))
	for _, backup in ipairs(history.backups) do backup.corrupt = backup.corrupt or backup.name == from.name end
	local older, message, status = choose(run, f, history, options)
	if not older then return nil, message, status end
	return restore_source.stage(run, f, older, options)
end

return restore_source
