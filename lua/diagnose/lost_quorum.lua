-- Chooses the recovery or restore command that `diagnose` prints after a loss of quorum.
-- SPDX-License-Identifier: MIT
local advice = require "restore.advice"
local clusters = require "facts.clusters"
local command_line = require "config.command_line"
local database = require "etcd.storage.database"
local etcd = require "core.etcd"
local etcd_account = require "diagnose.etcd_account"
local etcdutl = require "restore.etcdutl"
local overview = require "report.status"
local precheck = require "diagnose.precheck"
local quorum = require "report.detectors.quorum"
local restore_commands = require "restore.restore_commands"
local survivors = require "restore.recovery.survivors"
local tables = require "util.tables"
local task = require "util.task"

---@alias LostCluster {id: Id, members: Member[], version: string?}

---@class NextStep
---@field kind "recovery"|"restore"
---@field command string?  that has passed its checks
---@field node string?  on which to run it; nil if it is to run on every node
---@field first string?  what must be done before it
---@field refusal string?  why there is no command
---@field tied boolean?  `node` holds only if the comparison in `first` finds no better one

---@class Rebuild  How to make a cluster again. After a loss of quorum it is a recovery if `recover` is set.
---@field lost LostCluster?  the cluster that has lost quorum
---@field survivors Survivor[]?  of that cluster, best first
---@field backup RivalBackup?  with which they compete
---@field store_problem string?  why the backups are unknown
---@field corrupt boolean?  a CORRUPT alarm names this node
---@field moved boolean?  a member runs, but not at its registered peer URL
---@field step NextStep?  nil if the checks of the command could not be made
---@field repeats_rollback boolean?  the restore repeats a rollback that the store records
---@field risk string?  what the command may lose
---@field recover string?  the command without --cluster. This and the other commands are also fields of the JSON
---@field restore_command string?  likewise
---@field cluster_command string?  with --cluster, if it should succeed
---@field cluster_attempt string?  with --cluster, unless it is known to be refused
---@field restore Restoration?  the equivalent with etcd's own tools

---@class Sources  What a cluster can be rebuilt from.
---@field lost LostCluster
---@field damaged boolean  this node's data is
---@field backup RivalBackup?
---@field store_problem string?

---@class Form : Precheck  The chosen command.
---@field arguments string[]?  of a restore that repeats a rollback

local lost_quorum = {}

local ANY_FILE = "/path/to/snapshot.db"

-- Returns the members of the restored cluster: the listed instances, or else the former members.
local function initial_members(f, lost)
	if f.founding then return f.founding.list end
	local list = {}
	for _, member in ipairs(lost.members) do
		local name = member.name ~= "" and member.name or "id-" .. etcd.hex(member.id)
		table.insert(list, { name = name, peer_urls = member.advertised or member.peer_urls })
	end
	return list
end

-- The manual equivalent of a recovery, for the JSON field `restore`.
local function manual_commands(run, f, lost, ranking)
	local list = initial_members(f, lost)
	if not list[1] then return nil end
	local best = ranking[1] and ranking[1].revision and ranking[1] or nil
	if run.policy.etcd.user then best = nil end -- a login needs quorum
	local version = f.me.etcd_version or overview.version(f, lost)
	return restore_commands.commands {
		lost = lost.id, best = best, founders = list, etcd = run.policy.etcd, token = f.me.token or "etcd-cluster",
		wal_dir = run.place.wal_dir, etcdutl = etcdutl.find(version),
		account = etcd_account.find(run.policy.etcd.data_dir, run.place.wal_dir or run.policy.etcd.extra.ETCD_WAL_DIR),
	}
end

-- Returns the other nodes that may have data, but have not reported how much.
local function not_compared(f, rebuild)
	local names = {}
	for _, key in ipairs(tables.sorted(f.probes)) do
		local probe = f.probes[key]
		local name = probe.name or key
		local survivor = tables.find(rebuild.survivors, "name", name)
		local unknown = survivor and not survivor.revision and not rebuild.recover
			or not survivor and not clusters.is_etcd(probe) and survivors.may_have_data(f, probe)
		if unknown and probe.peer_url ~= f.me.peer_urls[1] then names[#names + 1] = name end
	end
	if not f.inventory then names[#names + 1] = "any node that the failed discovery would have listed" end
	return names
end

-- Returns what the recommended command may lose.
---@param rebuild Rebuild
---@param damaged boolean
---@param rolled_back RolledBack?
local function risk(run, f, rebuild, damaged, rolled_back)
	local backup = rebuild.backup
	local text, source
	if rebuild.recover then
		text, source = "A recovery loses every write that the chosen node has not received.", rebuild.survivors[1]
	else
		text, source = ("A restore loses every write after %s, and without --cluster it has no dry run."):format(
			rebuild.repeats_rollback and "the restored point" or backup and "backup " .. tostring(backup.name)
				or "the snapshot"), backup
	end
	if rolled_back then text = ("%s %s"):format(rolled_back.warning, text) end
	local kept = source and source.revision
	local own = kept and (damaged or f.data_dir.state == "damaged") and database.revision(run.place.database)
	if own and own > kept then
		text = ("%s This node's damaged data has newer writes (revision %d, against %d)."):format(text, own, kept)
	end
	local names = not_compared(f, rebuild)
	return not names[1] and text or ("%s Not compared: %s. They may have newer data, even if their etcd cannot start. "
		.. "Get this report on each that is up, and go on only if none has newer data to recover.")
		:format(text, table.concat(names, ", "))
end

-- Returns a responding cluster that has replaced this one, and so has the newer data.
local function running_successor(f, id)
	return tables.filter(f.clusters, function(cluster)
		return tables.contains((f.ancestry or {})[cluster.id], id) and not tables.contains(f.forks, cluster.id)
	end)[1]
end

-- Returns the checks of the restore that takes the place of a recovery, if that would only undo a rollback.
local function repeat_rollback(run, f, recovery)
	local rolled_back = recovery.rolled_back
	if not rolled_back or recovery.revision > rolled_back.discarded then return nil end
	local arguments = rolled_back.backed_up and { "latest" } or advice.source(rolled_back.record)
	local result = precheck.restore(run, f, arguments) --[[@as Form]]
	result.arguments, result.rolled_back = arguments, rolled_back
	result.refusal = result.refusal and ("%s. To undo the rollback instead, run `%s` on %s"):format(result.refusal,
		recovery.cluster_command or command_line(run.policy, "recover"), recovery.node or f.me.name)
	return result
end

local function restore_arguments(sources)
	return sources.backup and sources.backup.arguments or { ANY_FILE }
end

-- (waits) Returns the checked command for the source that loses least: a survivor, or else a backup. The second result
-- is true if this node's data was passed over for a CORRUPT alarm.
---@param sources Sources
---@return Form, boolean?
local function best_form(run, f, sources)
	local data, id = f.data_dir, sources.lost.id
	if f.policy_error then return { kind = "recovery", refusal = "correct the policy first" } end
	if data.state == "hidden" then return { kind = "recovery", refusal = "set the policy key etcd.data_dir first" } end
	if data.state == "unknown" then
		return { kind = "recovery", refusal = "this node may have the newest data, so make it readable first: " .. data.why }
	end
	local intact = data.state == "member" and data.cluster_id == id and not (data.blank or sources.damaged)
	local corrupt = intact and survivors.is_corrupt(run, f) or nil
	local successor = running_successor(f, id)
	local form = successor and precheck.recovery(run, f, successor.id)
		or precheck.recovery(run, f, id, intact and not corrupt) --[[@as Form?]]
	if form then return repeat_rollback(run, f, form) or form, corrupt end
	form = precheck.restore(run, f, restore_arguments(sources)) --[[@as Form]]
	if sources.store_problem and not sources.backup then
		form.refusal = "repair access to the backup store first, or fetch a snapshot file"
	end
	return form, corrupt
end

-- Stands in for checks that could not be made. The commands then make them.
---@param sources Sources
---@param ranking Survivor[]
---@return Form
local function unchecked_form(run, f, sources, ranking)
	local recovers = tables.any(ranking, function(one) return not (one.mine and sources.damaged) end)
	local command = recovers and command_line(run.policy, "recover")
		or command_line(run.policy, "restore", table.unpack(restore_arguments(sources)))
	return { kind = recovers and "recovery" or "restore", command = command,
		cluster_command = (f.supervisor or {}).running and command .. " --cluster" or nil }
end

-- A revision counts only the writes that a member knows to be committed, and no node can read another's WAL.
local function compare_wals(f, form)
	local text = ("choose the node: any of %s may have acknowledged writes that the others lack, whatever their "
		.. "revisions. Compare the line `WAL` of this report on each that still has its data. Take the highest term, then "
		.. "the highest last index, unless that line says that a database is newer"):format(form.undecided)
	if not (f.supervisor or {}).running then
		return text .. ". Then stop the service on that node if it runs, and start it afterwards"
	end
	return text .. ". If etcd runs under a supervisor on all of them, `recover --cluster --yes` makes that comparison "
		.. "for you"
end

---@param form Form
---@return NextStep
local function next_step(run, f, form)
	local step = { kind = form.kind, refusal = form.refusal }
	step.command = not step.refusal and (form.cluster_command or form.command) or nil
	if form.kind == "recovery" or step.command and form.cluster_command then step.node = form.node or f.me.name end
	if step.command and form.undecided then step.tied, step.first = true, compare_wals(f, form) end
	if step.tied or form.cluster_command or not step.command then return step end
	if form.stop_all then
		step.first = ("stop the service on every node, and start it again on %s afterwards"):format(step.node)
	elseif form.stop then
		step.first = ("stop the service on %s, and start it again afterwards"):format(step.node)
	elseif form.occupied then
		step.first = ("with the service stopped, move %s/member%s away on this node, and keep it"):format(f.data_dir.path,
			run.place.wal_dir and " and " .. run.place.wal_dir or "")
	end
	return step
end

-- Programs run this JSON field on every node without `step.first`, so it moves the old data by itself.
local function restore_aside(policy, arguments)
	return command_line(policy, "restore", arguments[1], "--aside", table.unpack(arguments, 2))
end

---(waits) Compares the survivors and the backups, and checks the command that loses least.
---@param run Run
---@param f SurveyFacts
---@param lost LostCluster
---@param damaged boolean  etcd cannot use this node's data
---@return Rebuild
function lost_quorum.rebuild(run, f, lost, damaged)
	local ranker = task.spawn(survivors.rank, run, f, lost)
	local backup, store_problem = survivors.backup(run, lost.id), select(2, survivors.history(run))
	run.once("recovery history", store_problem) -- it is printed, so the survey need not log it
	if f.policy_error then store_problem = "the backup store cannot be read until the policy is corrected" end
	local sources, checked, corrupt = { lost = lost, damaged = damaged, backup = backup, store_problem = store_problem },
		nil, nil
	if not run.replay then checked, corrupt = task.within(precheck.TIMEOUT, best_form, run, f, sources) end
	local ranking = ranker:join()
	local manual = ranking[1] and manual_commands(run, f, lost, ranking)
	local form = checked or unchecked_form(run, f, sources, ranking)
	if form.revisions then survivors.add_revisions(ranking, form.revisions) end
	local restores = form.kind == "restore"
	---@type Rebuild
	local rebuild = {
		lost = lost, survivors = ranking, backup = backup, store_problem = store_problem, corrupt = checked and corrupt,
		moved = tables.any(lost.members, function(member) return quorum.has_moved(f, lost, member) end) or nil,
		step = checked and next_step(run, f, form),
		repeats_rollback = restores and (form.arguments and true or form.repeats_rollback) or nil,
		recover = not restores and command_line(run.policy, "recover") or nil,
		restore_command = restores and form.command
			and restore_aside(run.policy, form.arguments or restore_arguments(sources)) or nil,
		cluster_command = form.cluster_command, cluster_attempt = form.cluster_attempt, restore = manual,
	}
	rebuild.risk = risk(run, f, rebuild, damaged, form.rolled_back)
	return rebuild
end

return lost_quorum
