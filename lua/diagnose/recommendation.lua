-- recommendation.lua - chooses the recovery or restore command that `diagnose` prints after a loss of quorum.
-- SPDX-License-Identifier: MIT
local advice = require "restore.advice"
local ancestry = require "history.timelines.ancestry"
local catalog = require "history.catalog"
local command_line = require "config.command_line"
local database = require "etcd.storage.database"
local etcd = require "core.etcd"
local etcd_account = require "diagnose.etcd_account"
local etcdutl = require "restore.etcdutl"
local exchange = require "restore.order.exchange"
local facts = require "facts.clusters"
local gate = require "core.gate"
local order_advice = require "diagnose.order_advice"
local order_file = require "standing.order_file"
local overview = require "report.status"
local plan = require "sdk.plan"
local precheck = require "diagnose.precheck"
local private = require "util.private"
local quorum = require "report.detectors.quorum"
local restore = require "restore.restore_commands"
local survivors = require "restore.recovery.survivors"
local tables = require "util.tables"
local task = require "util.task"
local unfinished_restore = require "standing.unfinished_restore"

local recommendation = {}

local state_of = private() -- `stopped_peer`

local CHECK_TIMEOUT = 20 -- seconds
local ANY_FILE = "/path/to/snapshot.db"

-- Who is to make up the cluster that is restored: the listed machines, else the members that were.
local function founders(f, lost)
	if f.founding then return f.founding.list end
	local list = {}
	for _, member in ipairs(lost.members) do
		local name = member.name ~= "" and member.name or "id-" .. etcd.hex(member.id)
		table.insert(list, { name = name, peer_urls = member.advertised or member.peer_urls })
	end
	return list
end

-- The manual equivalent of a recovery, for the JSON field `restore`.
local function remedy(run, f, lost, ranking)
	local list = founders(f, lost)
	if not list[1] then return nil end
	local best = ranking[1] and ranking[1].revision and ranking[1] or nil
	if run.policy.etcd.user then best = nil end -- a login stands in the log, so without quorum nobody is let in
	local version = f.me.etcd_version or overview.version(f, lost)
	return restore.commands {
		lost = lost.id, best = best, founders = list, etcd = run.policy.etcd, token = f.me.token or "etcd-cluster",
		version = version, wal_dir = run.place.wal_dir, etcdutl = etcdutl.find(version),
		account = etcd_account.find(run.policy.etcd.data_dir, run.place.wal_dir or run.policy.etcd.extra.ETCD_WAL_DIR),
	}
end

-- Returns the other nodes that may have data, but have not reported how much.
local function not_compared(f, d)
	local names = {}
	for _, key in ipairs(tables.sorted(f.probes)) do
		local probe = f.probes[key]
		local name = probe.name or key
		local survivor = tables.find(d.survivors, "name", name)
		local unknown = survivor and not survivor.revision and not d.recover
			or not survivor and not facts.is_etcd(probe) and survivors.may_have_data(f, probe)
		if unknown and probe.peer_url ~= f.me.peer_urls[1] then names[#names + 1] = name end
	end
	if not f.inventory then names[#names + 1] = "any node that the failed discovery would have listed" end
	return names
end

-- Returns what the recommended command may lose.
local function risk(run, f, d, result)
	local text = d.recover and "A recovery loses every write that the chosen node has not received."
		or ("A restore loses every write after %s, and without --cluster it has no dry run.")
			:format(d.repeats_rollback and "the restored point" or d.backup and "backup " .. tostring(d.backup.name)
				or "the snapshot")
	if result.rolled_back then text = ("%s %s"):format(result.rolled_back.warning, text) end
	local kept = d.recover and (d.survivors[1] or {}).revision or not d.recover and (d.backup or {}).revision
	local own = kept and (d.damaged or f.data_dir.state == "damaged") and database.revision(run.place.database)
	if own and own > kept then
		text = ("%s This node's damaged data has newer writes (revision %d, against %d)."):format(text, own, kept)
	end
	local names = not_compared(f, d)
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
	local result = precheck.restore(run, f, arguments) --[[@as table]]
	result.arguments, result.rolled_back = arguments, rolled_back
	result.refusal = result.refusal and ("%s. To undo the rollback instead, run `%s` on %s"):format(result.refusal,
		recovery.cluster_command or command_line(run.policy, "recover"), recovery.node or f.me.name)
	return result
end

local function restore_arguments(d)
	return d.backup and d.backup.arguments or { ANY_FILE }
end

-- Returns the result of the checks for the source that loses least: a survivor, or else a backup.
local function best_form(run, f, d)
	local data, id = f.data_dir, d.lost.id
	if f.policy_error then return { kind = "recovery", refusal = "correct the policy first" } end
	if data.state == "hidden" then return { kind = "recovery", refusal = "set the policy key etcd.data_dir first" } end
	if data.state == "unknown" then
		return { kind = "recovery", refusal = "this node may have the newest data, so make it readable first: " .. data.why }
	end
	local intact = data.state == "member" and data.cluster_id == id and not (data.blank or d.damaged)
	d.corrupt = intact and survivors.is_corrupt(run, f) or nil
	local usable = intact and not d.corrupt
	local successor = running_successor(f, id)
	local result = successor and precheck.recovery(run, f, successor.id) or precheck.recovery(run, f, id, usable)
	if result then return repeat_rollback(run, f, result) or result end
	result = precheck.restore(run, f, restore_arguments(d))
	if d.store_problem and not d.backup then
		result.refusal = "repair access to the backup store first, or fetch a snapshot file"
	end
	return result
end

-- Stands in for checks that could not be made. The commands then make them.
local function unchecked_form(run, d)
	local recovers = tables.any(d.survivors, function(one) return not (one.mine and d.damaged) end)
	local command = recovers and command_line(run.policy, "recover")
		or command_line(run.policy, "restore", table.unpack(restore_arguments(d)))
	return { kind = recovers and "recovery" or "restore", command = command,
		cluster_command = (d.supervisor or {}).running and command .. " --cluster" or nil }
end

---@class NextStep
---@field kind "recovery"|"restore"
---@field command string?  that has passed its checks
---@field node string?  on which to run it; nil if it is to run on every node
---@field first string?  what must be done before it
---@field refusal string?  why there is no command
---@field tied boolean?  `node` holds only if the comparison in `first` finds no better one

-- A revision counts only the writes that a member knows to be committed, and no node can read another's WAL.
local function compare_wals(f, result)
	local text = ("choose the node: any of %s may have acknowledged writes that the others lack, whatever their "
		.. "revisions. Compare the line `WAL` of this report on each that still has its data. Take the highest term, then "
		.. "the highest last index, unless that line says that a database is newer"):format(result.undecided)
	if not (f.supervisor or {}).running then
		return text .. ". Then stop the service on that node if it runs, and start it afterwards"
	end
	return text .. ". If etcd runs under a supervisor on all of them, `recover --cluster --yes` makes that comparison "
		.. "for you"
end

---@return NextStep
local function next_step(run, f, result)
	local step = { kind = result.kind, refusal = result.refusal }
	step.command = not step.refusal and (result.cluster_command or result.command) or nil
	if result.kind == "recovery" or step.command and result.cluster_command then step.node = result.node or f.me.name end
	if step.command and result.undecided then step.tied, step.first = true, compare_wals(f, result) end
	if step.tied or result.cluster_command or not step.command then return step end
	if result.stop_all then
		step.first = ("stop the service on every node, and start it again on %s afterwards"):format(step.node)
	elseif result.stop then
		step.first = ("stop the service on %s, and start it again afterwards"):format(step.node)
	elseif result.occupied then
		step.first = ("with the service stopped, move %s/member%s away on this node, and keep it"):format(f.data_dir.path,
			run.place.wal_dir and " and " .. run.place.wal_dir or "")
	end
	return step
end

local function after_lost_quorum(run, f, d)
	local ranking = task.spawn(survivors.rank, run, f, d.lost)
	d.backup, d.store_problem = survivors.backup(run, d.lost.id), select(2, survivors.history(run))
	run.once("recovery history", d.store_problem) -- it is printed, so the survey need not log it
	if f.policy_error then d.store_problem = "the backup store cannot be read until the policy is corrected" end
	local checked = not run.replay and task.within(CHECK_TIMEOUT, best_form, run, f, d)
	d.survivors = ranking:join()
	d.restore = d.survivors[1] and remedy(run, f, d.lost, d.survivors)
	local result = checked or unchecked_form(run, d) --[[@as table]]
	if result.revisions then survivors.add_revisions(d.survivors, result.revisions) end
	d.moved = tables.any(d.lost.members, function(member) return quorum.has_moved(f, d.lost, member) end) or nil
	d.step = checked and next_step(run, f, result) or nil
	d.cluster_command, d.cluster_attempt = result.cluster_command, result.cluster_attempt
	if result.kind == "recovery" then
		d.recover = command_line(run.policy, "recover")
	else
		-- Programs run this JSON field on every node without `step.first`, so it moves the old data by itself.
		local arguments = result.arguments or restore_arguments(d)
		d.restore_command = result.command
			and command_line(run.policy, "restore", arguments[1], "--aside", table.unpack(arguments, 2))
		d.repeats_rollback = result.arguments and true or result.repeats_rollback
	end
	d.risk = risk(run, f, d, result)
end

-- To a probe, a node that has stopped for an order looks like a foreign server.
local function find_stopped_peer(run, f)
	for _, key in ipairs(not f.order and not f.cluster and tables.sorted(f.probes) or {}) do
		local probe = f.probes[key]
		local order = exchange.may_serve(probe) and (exchange.fetch(run, probe.peer_url) or {}).order
		local joined = order and f.data_dir.cluster_id == etcd.decimal(order.successor)
		if order and not joined then return probe.name or key, order end
	end
end

-- Advises on an order for which this node or a peer has stopped.
local function during_order(run, f, d)
	local peer, order = find_stopped_peer(run, f)
	if not peer and (not f.order or f.cluster or facts.works(f, f.order.successor)) then return end
	order = order or order_file.binding(run.state, f.data_dir)
	if not order then return end
	local step, command = task.within(CHECK_TIMEOUT, order_advice.of, run, f, order)
	if step then d.lost, d.cluster_command = nil, command end
	if peer then
		state_of(run).stopped_peer = ("node %s has stopped for `%s --cluster` on node %s. %s"):format(peer, order.command,
			order.node, step or ("Continue with `etcd-bootstrap diagnose` on %s"):format(peer))
	elseif step and d.turn.plan.action == "wait" then
		d.turn.plan.advice = step
	else
		d.first_step = step
	end
end

-- Returns the step that makes this node join its cluster's successor, unless its plan says all there is to say.
local function rejoin_step(f, d)
	local command = f.cluster and not f.order and ((f.damaged or {}).rejoin or (f.successor or {}).command)
	if not command then return nil end
	local permit, _, rule = gate.check(f, plan.of("rejoin", "recommended"))
	local first = rule == "paused" and plan.paused(f)
		or permit and f.data_dir.locked and not (d.supervisor or {}).running and "stop the service on this node"
	if first then return ("%s. Then, to move its old data aside and join, run `%s`"):format(first, command) end
	return permit and (f.damaged or d.damaged)
		and ("to move this node's damaged data aside and join cluster %s, run `%s`"):format(etcd.hex(f.cluster.id), command)
		or nil
end

-- Returns whether every node is known to have no data, and waits for an operator to restore a backup.
local function awaits_restore(f)
	return f.data_dir.state == "empty" and f.inventory and (f.backups or {}).newest and not (f.restore or f.rebootstrap)
		and not f.clusters[1] and not (f.inventory.former_volumes or {})[1] and not tables.any(f.probes, function(probe)
			return probe.peer_url ~= f.me.peer_urls[1] and survivors.may_have_data(f, probe)
		end)
end

local function after_total_loss(run, f, d)
	local result = task.within(CHECK_TIMEOUT, precheck.restore, run, f, { "latest" })
	if not result then return end
	d.restore_command, d.cluster_command = result.command, result.cluster_attempt
	d.risk = "A restore loses every write after the backup"
	local step = result.cluster_command and ("run `%s` on this node, and again with --yes"):format(result.cluster_command)
		or result.command and ("stop the service on all nodes, run `%s` on each, and start the service again")
			:format(result.command)
	d.first_step = "no node has data. If the volumes are only unmounted, mount them. "
		.. (step and ("Otherwise %s. %s"):format(step, d.risk) or "No restore can run yet: " .. result.refusal)
end

-- Returns the step for a node whose cluster has no quorum, while the one that it was to replace has.
local function revival_step(f)
	local revived = f.cluster and tables.contains((f.ancestry or {})[f.data_dir.cluster_id], f.cluster.id)
	return revived and not (f.unfinished_restore or f.fork or f.successor or f.data_dir.unused)
		and plan.rejoin_advice(f.data_dir, f.cluster.id, f) or nil
end

-- Without a store, only the raised revision of a peer's cluster shows that it was restored.
local function inferred_restore(run, f)
	local own = facts.probe_at(f, f.me.peer_urls[1]) or {}
	for _, probe in pairs(own.revision and own.cluster_id and f.probes or {}) do
		local other = probe.cluster_id and probe.cluster_id ~= own.cluster_id and (probe.members or {})[2]
		local revision = other and survivors.progress(run, probe).revision
		if revision and revision > own.revision + ancestry.STEP // 2 then
			return { cluster_id = etcd.hex(probe.cluster_id), kind = "restore", source = "that was restored there",
				first_revision = revision, replaces = { [etcd.hex(own.cluster_id)] = { revision = 0 } } }
		end
	end
end

-- A pass reads the store only if it sees two clusters, and reports only what is certain.
local function find_unfinished(run, f, d)
	if not d.lost and not tables.any(f.clusters, function(cluster) return not cluster.quorum end) then return nil end
	local inferred = not run.policy.backup and task.within(CHECK_TIMEOUT, inferred_restore, run, f) or nil
	local history = survivors.history(run)
	return unfinished_restore.find(run, f, inferred and catalog.extend(history, inferred) or history)
end

---(waits) Adds the recommendation to the findings `d`. Clears `d.lost` if an unfinished restore or order explains it.
---@param run Run
---@param f SurveyFacts
---@param d table
function recommendation.add(run, f, d)
	if not run.replay then
		f.unfinished_restore = f.unfinished_restore or find_unfinished(run, f, d)
		d.first_step = rejoin_step(f, d) or revival_step(f)
		during_order(run, f, d)
		if awaits_restore(f) then after_total_loss(run, f, d) end
	end
	local unfinished = f.unfinished_restore
	if unfinished and (unfinished.here or not unfinished.recoverable) then d.lost = nil end
	if d.lost then after_lost_quorum(run, f, d) end
end

---Returns what `add` has found about a peer that has stopped for an order, with the next step.
---@param run Run
---@return string?
function recommendation.stopped_peer(run)
	return state_of(run).stopped_peer
end

return recommendation
