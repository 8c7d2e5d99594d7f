-- recommendation.lua - chooses the recovery or restore command that `diagnose` prints after a loss of quorum.
-- SPDX-License-Identifier: MIT
local check = require "util.check"
local command_line = require "config.command_line"
local etcd = require "core.etcd"
local etcdutl = require "restore.etcdutl"
local exchange = require "restore.order.exchange"
local facts = require "facts.clusters"
local overview = require "report.status"
local restore = require "restore.restore_commands"
local survivors = require "restore.recovery.survivors"
local tables = require "util.tables"

local recommendation = {}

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
	}
end

-- Returns whether a recovery would be refused because there is nothing to recover from, or a backup is better.
local function needs_restore(run, f, d, backup)
	for _, one in ipairs(d.survivors) do
		local most = one.mine and f.data_dir.state ~= "unknown" and survivors.ceiling(run.place)
			or one.revision or math.huge
		local usable = not (one.mine and (d.damaged or survivors.is_corrupt(run, f)))
		if usable and (not backup or most >= backup.needed) then return false end
	end
	return true
end

-- Returns the other nodes that may have data, but have not reported its revision.
local function not_compared(f, d)
	local names = {}
	for _, key in ipairs(check.sorted(f.probes)) do
		local probe = f.probes[key]
		local survivor = tables.find(d.survivors, "name", probe.name or key)
		local unknown = survivor and not survivor.revision or not survivor and not facts.is_etcd(probe)
			and probe.verdict ~= "waiting"
		if unknown and probe.peer_url ~= f.me.peer_urls[1] then names[#names + 1] = probe.name or key end
	end
	if not f.inventory then names[#names + 1] = "any node that the failed discovery would have listed" end
	return names
end

-- Returns what the recommended command may lose.
local function risk(f, d)
	local text = d.recover and "A recovery loses every write that the chosen node has not received."
		or ("A restore loses every write after %s, and with --aside it has no dry run.")
			:format(d.backup and "backup " .. tostring(d.backup.name) or "the snapshot")
	local names = not_compared(f, d)
	return not names[1] and text or ("%s Not compared: %s. They may have newer data, so first run `etcd-bootstrap "
		.. "diagnose` on each that still exists."):format(text, table.concat(names, ", "))
end

-- (waits) Adds the survivors and the recommended commands to the findings `d`, if quorum is lost.
---@param run Run
---@param f SurveyFacts
---@param d table
function recommendation.add(run, f, d)
	if not d.lost then return end
	d.survivors = survivors.rank(run, f, d.lost)
	d.restore = d.survivors[1] and remedy(run, f, d.lost, d.survivors)
	local backup = survivors.backup(run, d.lost.id)
	d.backup, d.store_problem = backup, select(2, survivors.history(run))
	if f.policy_error then d.store_problem = "the backup store cannot be read until the policy is corrected" end
	if not needs_restore(run, f, d, backup) then
		d.recover = command_line(run.policy, "recover")
	else
		d.restore_command = backup and backup.command
			or command_line(run.policy, "restore", "/path/to/snapshot.db", "--aside")
	end
	d.risk = risk(f, d)
	if not (d.supervisor or {}).running then return end
	d.cluster_command = d.recover and command_line(run.policy, "recover", "--cluster")
		or backup and backup.cluster_command or command_line(run.policy, "restore", "/path/to/snapshot.db", "--cluster")
end

-- To a probe, a node that has stopped for an order looks like a foreign server.
---@param run Run
---@param f SurveyFacts
---@return string? advice
function recommendation.stopped_peer(run, f)
	for _, key in ipairs(not f.order and not f.cluster and check.sorted(f.probes) or {}) do
		local probe = f.probes[key]
		local order = exchange.may_serve(probe) and (exchange.fetch(run, probe.peer_url) or {}).order
		if order then
			return ("node %s has stopped for `%s --cluster` on node %s. If that was interrupted, repeat it there, or run "
				.. "`%s` on %s (or, if %s is gone, on %s)"):format(probe.name or key, order.command, order.node,
				command_line(run.policy, "restore", "--cancel"), order.node, order.node, probe.name or key)
		end
	end
end

return recommendation
