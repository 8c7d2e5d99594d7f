-- Every check of a restore, and at the end of the file, the checks that each form makes. A check returns a refusal, or
-- logs a warning; it changes nothing but leases. The safety gate judges an automatic restore and a recovery besides.
-- SPDX-License-Identifier: MIT
local advice = require "restore.advice"
local ancestry = require "history.timelines.ancestry"
local clusters = require "facts.clusters"
local command_line = require "config.command_line"
local database = require "etcd.storage.database"
local datadir = require "etcd.storage.datadir"
local drill = require "standing.drill"
local etcd = require "core.etcd"
local evidence = require "restore.evidence"
local exit = require "reconcile.exit"
local join_check = require "restore.order.join_check"
local gate = require "core.gate"
local log = require "core.log"
local minor = require "etcd.version".minor
local old_data = require "restore.old_data"
local orders = require "standing.orders"
local points = require "history.points.points"
local quorum_log = require "standing.quorum_log"
local ranking = require "restore.recovery.ranking"
local request = require "restore.request"
local restore = require "restore.restore"
local rollback = require "history.points.rollback"
local scope = require "restore.order.scope"
local stored_login = require "restore.stored_login"
local survivors = require "restore.recovery.survivors"
local tables = require "util.tables"
local takeover = require "operations.takeover"

local checks = {}

local UPLOAD_TIME = 5 -- seconds

---@alias RestoreForm "node"|"cluster"|"automatic"|"recovery"

---@class Restore  One restore, or a `recover --cluster`. The optional fields are set as it proceeds.
---@field form RestoreForm
---@field run Run
---@field facts Facts
---@field options cli.Options?  nil if it is automatic
---@field scope OrderScope?  with --cluster
---@field choice RestoreChoice?
---@field staged StagedSnapshot?
---@field cluster_id Id?  of the new cluster
---@field advisory boolean?  it is only to be recommended, so no check may write
---@field warned table<string, true>?

local function warn(job, message)
	job.warned = job.warned or {}
	if not job.warned[message] then log.warn(message) end
	job.warned[message] = true
end

local function command(job, change)
	return advice.command(job.run.policy, job.options, change)
end

local function wants_newest(job)
	return job.options.backup == "latest" and not request.target(job.options)
end

-- This node ------------------------------------------------------------------------------------

local function instead_of_node(job)
	if job.options.drill then return "practise a restore on spare nodes, with etcd stopped" end
	return ("to restore a supervised cluster from this node, run `%s` while its service runs. Otherwise stop etcd on "
		.. "every node first"):format(command(job, { without = "aside token owner", with = { "--cluster" } }))
end

local function etcd_stopped(job, f)
	return (f.me.running or f.data_dir.locked) and "etcd is running on this node; " .. instead_of_node(job)
end

local function no_quorum(job, f)
	if not f.cluster then return nil end
	local data, join = f.data_dir, "start the service"
	if f.successor and f.successor.id == f.cluster.id then
		join = ("run `%s`"):format(f.successor.command)
	elseif data.cluster_id and data.cluster_id ~= f.cluster.id then
		join = ("move %s/member (another cluster's data) away and start the service"):format(data.path)
	end
	return ("cluster %s has quorum; %s. To join that cluster instead, %s"):format(etcd.hex(f.cluster.id),
		instead_of_node(job), join)
end

local function not_paused(_, f)
	return f.paused and (f.pause_unknown or "this node is paused; run `etcd-bootstrap resume`")
end

local function node_usable(job, f)
	return f.me.no_certificate or f.data_dir.state == "unknown" and "the data directory cannot be read: " .. f.data_dir.why
		or evidence.unreadable(job.run.state, job.form)
end

local function members_known(_, f)
	return not f.founding and "the new cluster's members are unknown: " .. (f.inventory_why or (f.inventory or {}).why
		or "the provider's instance list is incomplete or lacks this node; run etcd-bootstrap status to see the list")
end

local function no_other_cluster(job, f)
	if f.unproven and (f.unproven.quorum or f.unproven.cluster_id ~= job.cluster_id) then
		return (gate.foreign_cluster(f))
	end
	for _, probe in pairs(f.probes) do
		if clusters.is_etcd(probe) and probe.cluster_id and probe.cluster_id ~= job.cluster_id then
			return ("a member of cluster %s is running at %s; stop that etcd first to avoid a split brain")
				:format(etcd.hex(probe.cluster_id), probe.peer_url)
		end
	end
end

-- A replay finds its own etcd, and a file shows its version only once it is staged.
local function versions_fit(job, f)
	local policy, from = job.run.policy, job.staged and job.staged.source or job.choice.from
	if not from or job.staged and job.staged.point then return nil end
	local version = from.metadata and from.metadata.version or job.staged and database.cluster_version(job.staged.file)
	local guessed = job.form == "automatic" and not policy.exec and not policy.etcd.version -- from PATH
	return select(2, restore.check_versions(version, not guessed and f.me.etcd_version or nil)), exit.FAILED
end

-- The order ------------------------------------------------------------------------------------

local function drill_on_spare_nodes(job, f)
	if not job.options.drill then return nil end
	local id = job.scope.cluster_id and etcd.decimal(job.scope.cluster_id) or f.journal.clusters[#f.journal.clusters]
	if takeover.offered(job.run.policy.state_dir) and drill.may_replace(job.run.state, id) then return nil end
	return "--cluster cannot be combined with --drill here: the cluster would be replaced by one that takes no backups. "
		.. "Practise on spare nodes, or leave out --drill and --yes for a dry run", exit.USAGE
end

local function one_old_cluster(job, f)
	if not f.inventory then return "discovery has failed: " .. tostring(f.inventory_why) end
	if not f.me.name or not f.me.peer_urls[1] then return "the provider's instance list lacks this node" end
	return not f.cluster and clusters.obstacle(f) or scope.conflict(job.run, f, job.scope)
end

-- A node whose etcd is down was not compared with `latest`, so each is left to advise --aside for its own data.
local function instead_of_order(job)
	if job.form == "recovery" then
		return ("make sure that the other nodes stay down, and run `%s`. " .. advice.COMPARE_WALS)
			:format(command(job, { without = "cluster yes", with = { "--yes" } }))
	end
	local named = not wants_newest(job)
	return ("stop the service on every node, and run `%s` on each. That has no dry run%s"):format(
		command(job, { without = "cluster yes aside override", with = { named and "--aside" or nil } }),
		named and ", and every later write is lost" or "; begin with the nodes that have data, which compare it first")
end

local function order_possible(job, f)
	local policy, found = job.run.policy, job.scope
	if not takeover.offered(policy.state_dir) then
		return "this node cannot take part, because no supervisor (etcd-bootstrap supervise) is running on it. Start its "
			.. "service" .. (job.advisory and "" or ", or " .. instead_of_order(job))
	end
	local message = scope.minority(f, found)
	if job.advisory then return message end
	if message and found.pending and found.pending.id == found.issued then
		return scope.unfinished(policy, message), job.options.yes and exit.TIMEOUT or nil
	end
	return message and ("%s. If they are lost or have no data to recover, %s"):format(message, instead_of_order(job))
end

local function supervisors_respond(job)
	if job.advisory then return nil end
	local names = job.scope.cluster and scope.ask(job.run, job.scope)
	if names == nil and job.scope.cluster then
		warn(job, "because of etcd's alarm, the other nodes can report whether they could join only once they have stopped")
	end
	return names and names[1] and scope.unable(names)
end

-- Newer writes ---------------------------------------------------------------------------------

local function point_named(job, f)
	local pending = job.scope.pending
	local stopped_by_us = pending and orders.had_quorum(pending) and job.scope.issued == pending.id
	if not wants_newest(job) or not f.cluster and not stopped_by_us then return nil end
	return ("cluster %s %s quorum, so `latest` would only lose its newest writes. Add --to-time, --to-revision or "
		.. "--to-index, or name a backup"):format(job.scope.cluster_id, f.cluster and "has" or "was stopped with")
end

-- A member that stopped while it was cut off has archived writes whose exact times the coordinator has yet to upload.
local function time_settled(job, f)
	local late, interval = (job.choice.point or {}).late_until, (job.run.policy.backup or {}).continuous
	if not f.cluster or not late or not interval or math.abs(f.now - late) >= interval + UPLOAD_TIME then return nil end
	return ("the exact times of the newest writes may not be in the archive yet; run this command again in %d s")
		:format(math.ceil(late + interval + UPLOAD_TIME - f.now))
end

---@return OldData?
local function newer_in(job, f, id, revision)
	local node, unknown = old_data.furthest(job.run, f, id, job.scope and job.scope.nodes)
	if unknown[1] and not job.advisory then
		warn(job, ("not compared with the backup: %s. A node that does not report its revision may have newer writes; run "
			.. "`etcd-bootstrap diagnose` on it"):format(table.concat(unknown, ", ")))
	end
	local newer = node and node.revision > revision and node.revision > old_data.equivalent(job.run, f, id, revision)
	return newer and node or nil
end

-- Returns the node that has clients' writes beyond what is restored, the revision of that, and the node's cluster.
---@return OldData?, integer?, Id?
local function newer_node(job, f)
	local revision, backup, id = request.revision(job.choice, job.staged), job.choice.backup, f.data_dir.cluster_id
	if job.scope then
		id = job.scope.cluster_id and etcd.decimal(job.scope.cluster_id)
	elseif not id then
		id = backup and etcd.decimal(backup.cluster_id)
	end
	if not id or not revision then return nil, revision end
	local node, incomplete = newer_in(job, f, id, revision), clusters.newest_incomplete(f)
	if not incomplete or incomplete.cluster_id == id then return node, revision, id end
	-- A successor may have no backup yet. Its raised revision tells it from an unrelated cluster.
	local related = incomplete.revision > ancestry.STEP or backup and backup.cluster_id == etcd.hex(incomplete.cluster_id)
	local other = related and newer_in(job, f, incomplete.cluster_id, revision)
	if other and other.revision > (node and node.revision or 0) then return other, revision, incomplete.cluster_id end
	return node, revision, id
end

-- Returns the arguments that name what `latest` stands for.
local function by_name(choice)
	return points.arguments(choice.backup, choice.point and { index = choice.point.tip.last })
end

local function keep_or_give_up(job, f, node)
	local policy, named = job.run.policy, by_name(job.choice)
	if job.scope and (job.scope.pending or not order_possible(job, f)) then
		return ("To keep those writes, run `%s` there. To give them up, name the backup: `%s`"):format(
			command_line(policy, "recover", "--cluster", "--yes"), advice.point(policy, job.options, named))
	end
	return ("If most members still have their data, start them: that loses nothing. Otherwise make sure that they "
		.. "stay down, and run `%s` on node %s. %s. To give up the newer writes instead, pass %s in place of latest")
		:format(command_line(policy, "recover", "--yes"), node.name, advice.COMPARE_WALS, named)
end

local function no_newer_writes(job, f)
	local choice = job.choice
	if not choice.backup or choice.chosen or job.form == "node" and job.options.aside then return nil end
	local node, revision, id = newer_node(job, f)
	if not node or not id then return nil end
	quorum_log.recall(job.run, f)
	local rolled_back = rollback.of_cluster(choice.history, etcd.hex(id), f.quorum_at)
	local parts = {
		("node %s has newer data than `latest` (revision %d, against %d)"):format(node.name, node.revision, revision) }
	if not rolled_back or node.revision > rolled_back.discarded then parts[2] = keep_or_give_up(job, f, node) end
	parts[#parts + 1] = rolled_back and rolled_back.warning
	return table.concat(parts, ". ")
end

-- Without --cluster, the operator gives up this node's data with --aside, so a warning is enough.
local function database_readable(job, f)
	local failure = f.data_dir.state ~= "empty" and database.read_error(job.run.place.database)
	if not failure then return nil end
	local message = "this node may have newer writes than the backup, but its database cannot be read: " .. failure
	if job.form == "cluster" and job.choice.backup and not job.choice.chosen then
		return ("%s. Repair access to it. To give up those writes, pass %s in place of latest")
			:format(message, by_name(job.choice))
	end
	if not job.advisory then warn(job, message) end
end

-- A survivor reports the end of its log once it has stopped. An intact one is named before a damaged one.
local function no_survivor_ahead(job, f)
	local own, damaged, rival = f.recovery.progress, nil, nil
	local logs = { own } ---@type (RaftProgress|Candidate)[]
	for _, node in ipairs(not job.run.overrides.survivors and job.scope.nodes or {}) do
		local order, member = (node.response or {}).order, (node.response or {}).stopped
		if member and order and order.cluster_id == job.scope.cluster_id and not node.mine then
			local other = { name = node.name, committed = member.committed, term = member.term,
				last = math.max(member.index, member.committed), truncated = member.truncated, applied_term = member.applied_term }
			if not member.damaged then
				table.insert(logs, other)
				rival = ranking.is_undecidable(own, other) and other or rival
			elseif ranking.compare(own, other) == "behind" then
				damaged = other
			else
				warn(job, ("node %s may have newer writes in the damaged part of its data"):format(node.name))
			end
		end
	end
	local best = ranking.newest(logs)[1]
	if best == own and rival or ranking.is_undecidable(best, own) then
		return ("this node and node %s may each have acknowledged writes that the other lacks, and etcd 3.4 does not record "
			.. 'enough to tell. Choose by "The data is incomplete" in docs/runbooks/damaged-data.md, and pass `--override '
			.. "survivors` on the chosen node"):format((best == own and rival or best).name)
	elseif best ~= own then
		return ("node %s is further ahead (its log ends at index %d, term %d); run `%s` on that node to lose fewer writes. "
			.. "Only if it cannot recover, add `--override survivors` here"):format(best.name, best.last, best.term,
			command(job, {}))
	end
	return damaged and ("node %s has a newer log (index %d), but its data is damaged. If a volume is only unmounted, "
		.. "mount it, and recover there. To give up the newer writes, run `%s`"):format(damaged.name, damaged.last,
		command(job, { with = { "--override", "survivors" } }))
end

-- This node's interrupted order would block the better node. The same refusal at the step "stopped" cancels it.
local function no_survivor_ahead_yet(job, f)
	local pending = job.scope.pending
	local interrupted = pending and pending.id == job.scope.issued and not pending.complete
	return not interrupted and no_survivor_ahead(job, f)
end

-- Describes the newer writes in this node's data. Damaged data may only lack its WAL volume.
local function newer_writes(job, f)
	local data, node, revision = f.data_dir, newer_node(job, f)
	local own = data.state == "damaged" and database.revision(job.run.place.database)
		or data.state == "member" and node and node.revision
	local holder = data.state == "member" and node and node.name ~= f.me.name and " on node " .. node.name or ""
	return own and revision and own > revision
		and ("the old data%s is at revision %d, but the restored data ends at revision %d"):format(holder, own, revision)
end

local function aside_allowed(job, f)
	local data = f.data_dir
	if data.state == "empty" or job.options.aside then return nil end
	local newer = newer_writes(job, f)
	if newer and job.choice.backup and not job.choice.chosen then
		return ("%s holds data with newer writes: %s. It cannot be used as it is: %s. To give up those writes, pass %s in "
			.. "place of latest"):format(data.path, newer, data.why, by_name(job.choice))
	end
	return ("%s holds data%s. If the cluster cannot be started again, or is to be rolled back, run `%s`. That moves the "
		.. "data to member.aside-TIME, and every later write is lost"):format(data.path,
		newer and ", and this restore would give up data with newer writes: " .. newer or "",
		command(job, { with = { "--aside" } }))
end

local function warn_of_newer_writes(job, f)
	local newer = newer_writes(job, f)
	if newer then
		return warn(job, ("--aside sets aside newer writes: %s. The new cluster lacks them; only the old data keeps them")
			:format(newer))
	end
	if not clusters.newest_incomplete(f) then return end
	local node, revision = newer_node(job, f)
	if not node then return end
	warn(job, ("node %s has newer data than the backup (revision %d, against %d), which the new cluster lacks")
		:format(node.name, node.revision, revision))
end

local function warn_of_wal(job, f)
	if f.data_dir.state ~= "damaged" or f.data_dir.applied ~= 0 or not datadir.extent(job.run.place) then return end
	warn(job, "this node has lost its database, but its WAL may have writes after the backup, which a restore loses. To "
		.. 'keep them, follow "No member has a database" in docs/runbooks/damaged-data.md')
end

-- Without a supervisor, a member whose data is incomplete looks like a lost one. --aside waives the comparison.
local function warn_of_stopped_nodes(job, f)
	if job.advisory or job.options.drill or job.options.aside or not wants_newest(job) then return end
	local names = {}
	for key, probe in pairs(f.probes) do
		local node = job.scope and tables.find(job.scope.nodes, "peer_url", probe.peer_url)
		local compared = probe.peer_url == f.me.peer_urls[1] or clusters.of_data(probe) or node and node.response
		if not compared and survivors.may_have_data(f, probe) then table.insert(names, probe.name or key) end
	end
	if not names[1] then return end
	table.sort(names)
	warn(job, ("not compared with the backup: %s. A node may have newer writes even if its etcd cannot start. Before the "
		.. "new cluster starts, run `etcd-bootstrap diagnose` on each that still has its old data")
		:format(table.concat(names, ", ")))
end

-- Joining afterwards ---------------------------------------------------------------------------

-- Only a cluster with quorum has something to lose. In an emergency, no single node may veto the restore.
local function cannot_join(job, message)
	if not job.facts.cluster or not job.options or job.options.ignore_joins then return warn(job, message) end
	return ("%s. To go ahead although the new cluster will lack voters until that is fixed, run `%s` [cannot-join]")
		:format(message, command(job, { with = { "--override", "cannot-join" } }))
end

local function login_works(job)
	local problem = stored_login.problem(job.run.policy.etcd, job.staged.file)
	return problem and cannot_join(job, "no node could log in or join after this restore: " .. problem)
end

-- The successor gets the version of this node's etcd, and refuses older members.
local function older_etcd(f, node)
	local version, own = (clusters.probe_at(f, node.peer_url) or {}).version, minor(f.me.etcd_version)
	return not node.mine and own and (minor(version) or own) < own
		and ("it runs etcd %s, and the new cluster would start here with etcd %s"):format(version, f.me.etcd_version)
end

local function nodes_can_join(job, f)
	local place, reasons = job.run.place, {}
	for _, node in ipairs(job.scope.nodes) do
		local reason = node.obstacle and join_check.describe(node.obstacle, f) or older_etcd(f, node)
			or node.mine and f.cluster and not job.staged and join_check.disk(place, 2 * (database.size(place.database) or 0))
		if reason and node.listed then
			table.insert(reasons, ("node %s could not join the new cluster: %s"):format(node.name, reason))
		end
	end
	table.sort(reasons)
	return reasons[1] and cannot_join(job, table.concat(reasons, "; "))
end

-- The forms ------------------------------------------------------------------------------------

---@alias RestoreStep
---| "observed"  the facts are known
---| "chosen"  so is the backup or point
---| "staged"  the snapshot is downloaded and replayed; a dry run ends after this
---| "stopped"  the old cluster has stopped for the order, and its nodes have reported once more

local FORMS = {
	node = { -- the way out when all else refuses, so each refusal must name a step that works on this node
		observed = { etcd_stopped, no_quorum, node_usable, members_known, warn_of_wal, warn_of_stopped_nodes },
		chosen = { database_readable, no_newer_writes, aside_allowed, versions_fit },
		staged = { versions_fit, no_other_cluster, login_works, warn_of_newer_writes },
	},
	cluster = {
		observed = { drill_on_spare_nodes, point_named, not_paused, node_usable, one_old_cluster, warn_of_wal,
			warn_of_stopped_nodes },
		chosen = { time_settled, database_readable, no_newer_writes, order_possible, versions_fit, supervisors_respond,
			nodes_can_join },
		staged = { versions_fit, no_newer_writes, login_works },
		stopped = { no_newer_writes, nodes_can_join },
	},
	automatic = {
		chosen = { versions_fit },
		staged = { login_works },
	},
	recovery = {
		observed = { not_paused, node_usable, one_old_cluster, order_possible, no_survivor_ahead_yet, nodes_can_join },
		stopped = { no_survivor_ahead, nodes_can_join },
	},
}

---(waits) Makes the checks of these steps. Returns the first refusal and its exit status, or nil.
---@param job Restore
---@param ... RestoreStep
---@return string?, integer?
function checks.refusal(job, ...)
	for _, step in ipairs { ... } do
		for _, check in ipairs(FORMS[job.form][step] or {}) do
			local message, status = check(job, job.facts)
			if message then return message, status or exit.REFUSED end
		end
	end
end

return checks
