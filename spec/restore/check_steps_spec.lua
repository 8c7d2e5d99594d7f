-- Which hazard each form of restore notices at which step, and where each hazard begins.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local catalog = require "history.catalog"
local etcd = require "core.etcd"
local exit = require "reconcile.exit"
local fresh = require "spec.support.fresh"
local scratch = require "spec.support.scratch"

local FORMS, STEPS = { "node", "cluster", "automatic", "recovery" }, { "observed", "chosen", "staged", "stopped" }
local OLD, NEW, REVISION, FULL_DISK = etcd.hex(build.CLUSTER), "7", 100, 2

local job, f, b -- the restore, its facts, and another node
local host -- what the disk, the supervisors and etcdutl report

local function replace(module, functions)
	return setmetatable(functions, { __index = require(module) })
end

local function reports(field)
	return function() return host[field] end
end

local old_data = fresh("restore.old_data", {
	["restore.recovery.survivors"] = replace("restore.recovery.survivors", {
		progress = function(_, probe) return { revision = (probe.incomplete or {}).revision } end }),
})

local checks = fresh("restore.checks", {
	["etcd.storage.database"] = { cluster_version = reports "version", size = reports "size",
		read_error = reports "database_error",
		revision = function(path) return path == job.run.place.database and host.revision or nil end },
	["operations.takeover"] = { offered = reports "supervised" },
	["restore.evidence"] = { unreadable = reports "state_error" },
	["restore.old_data"] = { furthest = function(...)
			if host.furthest then return host.furthest, {} end
			return old_data.furthest(...)
		end,
		equivalent = function(...) return host.equivalent or old_data.equivalent(...) end },
	["restore.order.join_check"] = replace("restore.order.join_check", {
		disk = function(_, bytes) return bytes > host.free and "no space" end }),
	["restore.order.scope"] = replace("restore.order.scope", { conflict = reports "conflict", ask = reports "unable" }),
	["restore.restore"] = fresh("restore.restore", { ["restore.etcdutl"] = { find = function() return "etcdutl" end } }),
	["restore.stored_login"] = { problem = reports "login" },
	["standing.drill"] = { may_replace = function(_, id) return id == host.drill end },
	["standing.quorum_log"] = { recall = function(_, facts) facts.quorum_at = host.quorum_at end },
})

-- Sets up `restore latest` on the empty node a, with nothing against it.
local function prepare(form, step)
	host = { supervised = true, unable = {}, free = 1000, size = 500 }
	f = build.with(build.facts("a", "abc"),
		{ founding = {}, recovery = { progress = { term = 2, committed = 50, last = 60 } } })
	b = { name = "b", peer_url = build.url "b", listed = true, voter = true }
	local backup = { name = "nightly", cluster_id = OLD, revision = REVISION }
	job = { form = form, facts = f, cluster_id = NEW, choice = { backup = backup, from = {}, history = catalog.of_records {} },
		run = { overrides = {}, place = {}, policy = { path = "p.lua", etcd = {}, backup = { continuous = 10 } } } }
	if form ~= "automatic" then job.options = { backup = form ~= "recovery" and "latest" or nil } end
	if form == "cluster" or form == "recovery" then job.scope = { cluster_id = OLD, nodes = { b } } end
	if step == "staged" or step == "stopped" then job.staged = { file = "/nonexistent" } end
end

-- Returns the refusal after its exit status, or the warnings, or "".
local function outcome(form, step, ...)
	prepare(form, step)
	for _, change in ipairs { ... } do change() end
	local logged, message, status = scratch.logged(checks.refusal, job, step)
	return message and ("%d: %s"):format(status, message) or table.concat(logged, "\n")
end

local function refused(pattern, status)
	return ("^%d: .*%s"):format(status or exit.REFUSED, pattern)
end

local function option(name, value)
	return function() build.with(job.options or {}, { [name] = value or true }) end
end

local function running(cluster_id, revision)
	return function() f.probes["i-b"] = build.probe("b", "no-quorum", { cluster_id = cluster_id, revision = revision }) end
end

local function stopped(member, cluster_id)
	member = build.with({ term = 2, index = 50, committed = 50, revision = REVISION }, member)
	return function() b.response = { order = { cluster_id = cluster_id or OLD }, stopped = member } end
end

local function damaged(revision)
	return function() f.data_dir, host.revision = { state = "damaged", path = "/data", why = "no WAL" }, revision end
end

local function ordered(issued, committed)
	return function() job.scope.pending, job.scope.issued = { id = "1", committed = committed, limits = {} }, issued end
end

local function rolled_back(from)
	return function()
		job.choice.history = catalog.of_records { { cluster_id = NEW, kind = "restore", source = "nightly", member = "1",
			peer_urls = { "a" }, previous_urls = { "a", "b" }, first_revision = 1, target = { revision = REVISION },
			replaces = { [OLD] = { revision = from } } } }
	end
end

local function quorum() f.cluster = build.with(job.scope or {}, { cluster = { id = build.CLUSTER } }).cluster end
local function named() job.choice.chosen, (job.options or {}).backup = true, "nightly" end
local function advisory() job.advisory = true end
local function unsupervised() host.supervised = false end
local function unable() host.unable = { "b" } end
local function minority() b.state = "unreachable" end
local function full_disk() b.obstacle = FULL_DISK end
local function no_login() host.login = "no such user" end
local function drained() job.choice.point = { late_until = f.now, tip = { revision = REVISION } } end
local function newer_backup() job.choice.from.metadata, f.me.etcd_version = { version = "3.7.0" }, "3.6.1" end
local function exec() job.run.policy.exec = { "etcd" } end
local function large_database() b.mine, host.size = true, 501 end
local function down() f.probes["i-b"] = build.probe("b", "refused") end
local function incomplete()
	f.probes["i-b"] = build.probe("b", "refused", { incomplete = { cluster_id = "8", revision = 2000000000 } })
end
local function unreadable_database() f.data_dir.state, host.database_error = "member", "I/O error" end
local function rejected() f.probes["i-b"] = build.probe("b", "unknown", { healthy = true, why = "denied" }) end

local newer, ahead = stopped { revision = REVISION + 1 }, stopped { committed = 61 }
local ORDERS = "cluster observed, recovery observed"
local JOINS = "cluster chosen, cluster stopped, recovery observed, recovery stopped"

-- The hazard, its outcome, every form and step with that outcome, and the changes that cause it.
local HAZARDS = {
	{ "a running etcd", refused "etcd is running", "node observed", function() f.me.running = true end },
	{ "a locked data directory", refused "etcd is running", "node observed", function() f.data_dir.locked = true end },
	{ "a cluster with quorum", refused "has quorum", "node observed, cluster observed", quorum },
	{ "a pause", refused "is paused", ORDERS, function() f.paused = true end },
	{ "a missing certificate", refused "no certificate", "node observed, " .. ORDERS,
		function() f.me.no_certificate = "no certificate" end },
	{ "an unreadable data directory", refused "cannot be read", "node observed, " .. ORDERS,
		function() f.data_dir.state = "unknown" end },
	{ "an unreadable state file", refused "I/O error", "node observed, " .. ORDERS,
		function() host.state_error = "I/O error" end },
	{ "an unreadable database", refused "I/O error.*pass nightly in place", "cluster chosen", unreadable_database },
	{ "an unreadable database that is given up", "^warn: .*I/O error", "node chosen, cluster chosen",
		unreadable_database, named, option "aside" },
	{ "a stopped node that cannot read its revision", "^warn: not compared with the backup: b",
		"cluster chosen, cluster staged, cluster stopped", stopped { revision = 0, damaged = true } },
	{ "unknown members", refused "members are unknown", "node observed", function() f.founding = nil end },
	{ "another cluster", refused "split brain", "node staged", running "8" },
	{ "a backup from a newer etcd", refused("cannot read", exit.FAILED),
		"node chosen, node staged, cluster chosen, cluster staged, automatic chosen", newer_backup, exec },
	{ "a file from a newer etcd", refused("cannot read", exit.FAILED), "node staged, cluster staged",
		function() host.version, f.me.etcd_version = "3.7.0", "3.6.1" end },
	{ "a drill in production", refused("spare nodes", exit.USAGE), "cluster observed", option "drill" },
	{ "failed discovery", refused "discovery has failed", ORDERS, function() f.inventory = nil end },
	{ "a list without this node", refused "lacks this node", ORDERS, function() f.me.peer_urls = {} end },
	{ "an etcd that rejects this node", refused "denied", ORDERS, rejected },
	{ "a conflicting order", refused "conflict", ORDERS, function() host.conflict = "conflict" end },
	{ "no local supervisor", refused "Start its service, or", "cluster chosen, recovery observed", unsupervised },
	{ "an unreachable majority", refused "If they are lost", "cluster chosen, recovery observed", minority },
	{ "an etcd without a supervisor", refused "b cannot take part", "cluster chosen", quorum, unable },
	{ "an alarm", "^warn: .*alarm", "cluster chosen", quorum, function() host.unable = nil end },
	{ "writes without exact times", refused "again in 15 s", "cluster chosen", quorum, drained },
	{ "newer writes on a running node", refused "node b has newer data",
		"node chosen, cluster chosen, cluster staged, cluster stopped", running(build.CLUSTER, REVISION + 1) },
	{ "newer writes on a stopped node", refused "node b has newer data.*101, against 100.*name the backup.*nightly",
		"cluster chosen, cluster staged, cluster stopped", newer },
	{ "a node whose etcd is down", "^warn: not compared.*diagnose", "node observed, cluster observed", down },
	{ "a survivor that is ahead", refused "node b is further ahead", "recovery observed, recovery stopped", ahead },
	{ "old data", refused "holds data%. .*%-%-aside", "node chosen", damaged(REVISION) },
	{ "newer writes in damaged data", refused "pass nightly in place", "node chosen", damaged(REVISION + 1) },
	{ "newer writes that are set aside", "^warn: .*sets aside newer", "node staged",
		damaged(REVISION + 1), option "aside" },
	{ "a stale login without quorum", "^warn: .*no such user", "node staged, cluster staged, automatic staged", no_login },
	{ "a stale login with quorum", refused "no such user", "node staged, cluster staged", quorum, no_login },
	{ "a full disk without quorum", "^warn: node b could not join", JOINS, full_disk },
	{ "a full disk with quorum", refused "node b could not join", JOINS, quorum, full_disk },
	{ "no space for two databases", refused "no space", "cluster chosen, recovery observed", quorum, large_database },
}

local function steps_with(pattern, ...)
	local found = {}
	for _, form in ipairs(FORMS) do
		for _, step in ipairs(STEPS) do
			if outcome(form, step, ...):find(pattern) then found[#found + 1] = form .. " " .. step end
		end
	end
	return table.concat(found, ", ")
end

describe("a restore", function()
	it("passes every step silently if there is no hazard", function() assert.equal("", steps_with ".") end)

	for _, row in ipairs(HAZARDS) do
		it(("notices %s at: %s"):format(row[1], row[3]), function()
			assert.equal(row[3], steps_with(row[2], table.unpack(row, 4)))
		end)
	end

	it("logs a warning once, although several steps make its check", function()
		prepare "cluster"
		full_disk()
		assert.equal(1, #scratch.logged(checks.refusal, job, "chosen", "stopped"))
	end)
end)

local PASSES = "^$"
local function drill_cluster() host.drill = build.CLUSTER end

-- By form and step: the behaviour, its outcome, and the changes that cause it.
local LIMITS = {
	["node observed"] = {
		{ "advises an empty node to join the serving cluster", "instead, start the service$", quorum },
		{ "does not advise moving the serving cluster's data away", "instead, start the service$", quorum,
			function() f.data_dir.cluster_id = build.CLUSTER end },
		{ "advises the command that joins a successor", "instead, run `rejoin`$", quorum,
			function() f.successor = { id = build.CLUSTER, command = "rejoin" } end },
	},
	["node chosen"] = {
		{ "ignores the incomplete data of an unrelated cluster", PASSES, incomplete,
			function() f.probes["i-b"].incomplete.revision = REVISION + 1 end },
		{ "refuses beside newer incomplete data of another cluster", refused "node b has newer data", incomplete },
		{ "warns of a running member that does not report its revision", "^warn: not compared with the backup: b",
			running(build.CLUSTER) },
		{ "only warns of an unreadable database with --aside", "^warn: .*I/O error", unreadable_database, option "aside" },
		{ "gives up newer writes with --aside", PASSES, running(build.CLUSTER, REVISION + 1), option "aside" },
		{ "ignores the revision of another cluster", PASSES, running("8", REVISION + 1) },
		{ "compares the cluster of the local data", refused "newer data", running("8", REVISION + 1),
			function() f.data_dir.cluster_id = "8" end },
		{ "advises --aside for a named backup", refused "with newer writes.*%-%-aside", damaged(REVISION + 1), named },
	},
	["node staged"] = {
		{ "warns of the newer writes that a member sets aside", "^warn: .*revision 101", option "aside",
			function() f.data_dir.state, host.furthest = "member", { name = "a", revision = REVISION + 1 } end },
		{ "warns of newer incomplete data with --aside", "^warn: node b has newer data", incomplete, option "aside" },
		{ "names the node that has those writes", "old data on node b is at", incomplete, option "aside",
			function() f.data_dir = { state = "member" } end },
		{ "accepts a running member of the new cluster", PASSES, running(NEW) },
		{ "leaves the version to a replay", PASSES, newer_backup, function() job.staged.point = {} end },
	},
	["automatic chosen"] = {
		{ "does not trust the version of the etcd on PATH", PASSES, newer_backup },
		{ "trusts etcd.version", "cannot read", newer_backup, function() job.run.policy.etcd.version = "3.6" end },
	},
	["cluster observed"] = {
		{ "rolls a serving cluster back to a named backup", PASSES, quorum, named },
		{ "rolls a serving cluster back to a point", PASSES, quorum, option("to_revision", 5) },
		{ "ignores one rejection if the cluster has quorum", PASSES, quorum, named, rejected },
		{ "refuses `latest` after its order stopped a serving cluster", refused "was stopped with", ordered("1", true) },
		{ "accepts `latest` after another node's order", PASSES, ordered("2", true) },
		{ "accepts `latest` after its order for a cluster without quorum", PASSES, ordered "1" },
		{ "does not warn of a node that has reported its revision", PASSES, down, stopped {} },
		{ "does not warn of a stopped node with --aside", PASSES, down, option "aside" },
		{ "does not warn of a stopped node for a named backup", PASSES, down, named },
		{ "lets a drill replace a drill", PASSES, option "drill", drill_cluster },
		{ "refuses a drill without a supervisor", "spare nodes", option "drill", drill_cluster, unsupervised },
	},
	["cluster chosen"] = {
		{ "refuses beside newer incomplete data of another cluster", refused "node b has newer data", incomplete },
		{ "waits until the upload is due", refused "again in 1 s", quorum, drained, function() f.now = f.now + 14 end },
		{ "waits for no upload without quorum", PASSES, drained },
		{ "advises no --aside for `latest`", "restore [^`]*latest` on each.*compare it first", unsupervised },
		{ "advises --aside for a named backup", "%-%-aside` on each.*every later write is lost", unsupervised, named },
		{ "advises a plain recover if no order is possible", "newer data.*stay down", newer, unsupervised },
		{ "advises recover --cluster while an order stands", "To keep those writes", newer, minority, ordered "1" },
		{ "times out while its own order stands", refused("The order stands", exit.TIMEOUT), minority, ordered "1",
			option "yes" },
		{ "refuses a dry run while its own order stands", refused "The order stands", minority, ordered "1" },
		{ "does not take another node's order for its own", refused "If they are lost", minority, ordered "2" },
		{ "queries no supervisor for a recommendation", PASSES, advisory, quorum, unable },
		{ "is not recommended without a majority", refused "", advisory, minority },
		{ "does not measure the local disk for another node", PASSES, quorum, function() host.size = 501 end },
	},
	["cluster stopped"] = {
		{ "accepts a node at the backup's revision", PASSES, stopped {} },
		{ "advises keeping a rollback that discarded the newer writes", refused "undoes that rollback[^`]*nightly[^`]*$", newer,
			rolled_back(REVISION + 1) },
		{ "warns of a rollback that did not know of them", refused "To keep those writes.*undoes that rollback", newer,
			rolled_back(REVISION) },
		{ "offers a recovery if the cluster has had quorum since a rollback", refused "To keep those writes", newer,
			rolled_back(REVISION + 1), function() host.quorum_at = 60 end },
		{ "compares nothing without an old cluster", PASSES, newer, function() job.scope.cluster_id = nil end },
		{ "ignores revisions without a client's write", PASSES, newer, function() host.equivalent = REVISION + 1 end },
		{ "ignores a node that stopped for another cluster", PASSES, stopped({ revision = REVISION + 1 }, "8") },
		{ "gives up newer writes for a named backup", PASSES, newer, named },
		{ "gives up newer writes for a file", PASSES, newer, function() job.choice.backup = nil end },
		{ "does not give up newer writes for --aside", refused "newer data", newer, option "aside" },
		{ "counts the replayed writes", PASSES, newer, function() job.staged.point = { revision = REVISION + 1 } end },
		{ "only warns with --override cannot-join", "^warn: ", quorum, full_disk, option "ignore_joins" },
	},
	["recovery observed"] = {
		{ "leaves the refusal to the step that cancels its own interrupted order", PASSES, ahead, ordered "1" },
		{ "refuses at once after another node's order", refused "further ahead", ahead, ordered "2" },
		{ "advises a plain recover without a supervisor", "stay down, and run `[^`]*recover[^`]* %-%-yes`", unsupervised },
	},
	["recovery stopped"] = {
		{ "accepts commits of its own term that its WAL holds", PASSES, stopped { committed = 60 } },
		{ "refuses further commits of a later term", refused "further ahead", stopped { term = 3, committed = 51 } },
		{ "refuses a later term without further commits", refused "further ahead", stopped { term = 3 } },
		{ "refuses a longer log without further commits", refused "b is further ahead.*index 61", stopped { index = 61 } },
		{ "refuses further commits of a truncated WAL", refused "b is further ahead",
			stopped { term = 1, index = 40, committed = 55, truncated = true, applied_term = 3 } },
		{ "leaves a truncated WAL without a term to the operator", refused "node b may each",
			stopped { term = 1, index = 40, committed = 55, truncated = true } },
		{ "does so for its own truncated WAL too", refused "node b may each",
			stopped { term = 3, index = 80 },
			function() build.with(f.recovery.progress, { committed = 70, truncated = true }) end },
		{ "accepts an equal log", PASSES, stopped { index = 60 } },
		{ "accepts a longer log of an earlier term", PASSES, stopped { term = 1, index = 70 } },
		{ "warns of damaged data that shows no newer log", "^warn: node b may have", stopped { damaged = true } },
		{ "sends nobody to damaged data", refused "damaged.*%-%-override survivors", stopped { index = 61, damaged = true } },
		{ "counts the entries that only its database has", PASSES, stopped { index = 65 },
			function() f.recovery.progress.committed = 70 end },
		{ "names the newest of several logs", refused "node c is", stopped { index = 61 }, function()
			table.insert(job.scope.nodes, { name = "c",
				response = { order = b.response.order, stopped = { term = 2, index = 62, committed = 50 } } })
		end },
		{ "ignores a survivor of another cluster", PASSES, stopped({ committed = 61 }, "8") },
		{ "yields to --override survivors", PASSES, ahead, function() job.run.overrides.survivors = true end },
	},
}

for place, rows in pairs(LIMITS) do
	local form, step = place:match "(%a+) (%a+)"
	describe(("the form `%s` at the step `%s`"):format(form, step), function()
		for _, row in ipairs(rows) do
			it(row[1], function() assert.matches(row[2], outcome(form, step, table.unpack(row, 3))) end)
		end
	end)
end
