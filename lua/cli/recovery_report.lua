-- What `recover` prints before it acts: the survivors, and what may be lost. Pure.
-- SPDX-License-Identifier: MIT
local advice = require "restore.advice"
local client_warning = require "restore.client_warning"
local plan = require "sdk.plan"
local terminal = require "util.terminal"

local report = {}

local function row(name, progress, state)
	return { name, tostring(progress.revision or "-"), tostring(progress.committed or "-"), state }
end

local function nodes(f)
	local rows, unreachable = {}, {}
	for key, probe in pairs(f.probes) do
		if probe.peer_url ~= f.me.peer_urls[1] then
			table.insert(rows, row(probe.name or key, probe.progress or {}, plan.describe(probe)))
			local no_data = probe.verdict == "waiting" or (probe.progress or {}).blank
			if not (probe.cluster_id or probe.incomplete or no_data) then table.insert(unreachable, probe.name or key) end
		end
	end
	table.sort(rows, function(a, b) return a[1] < b[1] end)
	table.sort(unreachable)
	local own = f.recovery.progress
	table.insert(rows, 1, row(f.me.name or "-", own,
		("this node; its WAL ends at index %d, term %d"):format(own.last or 0, own.term or 0)
			.. advice.beyond_wal(own.last or 0, f.data_dir)))
	table.insert(rows, 1, { "NODE", "REVISION", "COMMIT INDEX", "STATE" })
	return table.concat(terminal.columns(rows), "\n"), terminal.escape(table.concat(unreachable, ", "))
end

local RECOVER = [[
Cluster %s has no quorum.

%s

Recovery creates a cluster with a new ID from this node's data, and keeps the old data directory.
Kept: every write that reached this node. Uncommitted WAL entries that will be applied: %d.
May be lost: writes that the other members acknowledged without this node.
]]

local UNREACHABLE = [[
Not compared: %s. Nodes that did not respond may have newer data.
First run `diagnose` on each that is up: its data may be the newest even if its etcd cannot start.
Make sure that they are down, not cut off by the network.
If a majority still has its data, start those members instead: that loses nothing.
]]

local COMPARE = [[
Warning: any of %s may have acknowledged writes that the others lack, whatever their revisions.
Compare the WALs first: run `recover` without --yes on each that still has its data.
Recover on the node whose WAL ends with the highest term, then the highest index, unless a database is newer.
]]

local ORDERED = [[
If etcd runs under a supervisor on all of them, `recover --cluster --yes` makes that comparison for you.
]]

local REJOIN = [[
Cluster %s was replaced by cluster %s.
Rejoining moves this node's data aside (renames it, deleting nothing).
Writes that only this node has are lost to the cluster.
]]

local FORK = [[
Split brain: %s.
Rejoining gives up this node's side: it moves this node's data aside (renames it, deleting nothing).
Writes that only this side has are lost to the other.
%s]]

---@param f Facts
---@return string
function report.fork(f)
	local larger = f.fork.keep == plan.hex(f.data_dir.cluster_id)
	return FORK:format(f.fork.text, larger and "Warning: this node's side has more writes.\n" or "")
end

---@param f Facts
---@param context {undecided: string?, supervised: boolean?}  see candidates.undecided
---@return string  empty if there is no lost cluster to describe
function report.text(f, context)
	local own, data = f.recovery.progress, f.data_dir
	if f.damaged and f.damaged.rejoin and f.cluster then
		return REJOIN:format(plan.hex(f.damaged.cluster_id), plan.hex(f.cluster.id))
	end
	if f.successor then return REJOIN:format(plan.hex(data.cluster_id), plan.hex(f.successor.id)) end
	if not own.committed or data.blank then return "" end
	local backup, rows, unreachable = f.recovery.backup, nodes(f)
	return RECOVER:format(plan.hex(data.cluster_id), rows, math.max(0, (own.last or 0) - own.committed))
		.. client_warning.RECOVERY .. "\n"
		.. (backup and ("Newest backup: %s, at revision %d.\n"):format(backup.name, backup.revision) or "")
		.. (f.recovery.rolled_back and f.recovery.rolled_back.warning .. "\n" or "")
		.. (unreachable ~= "" and UNREACHABLE:format(unreachable) or "")
		.. (context.undecided and COMPARE:format(context.undecided) .. (context.supervised and ORDERED or "") or "")
end

return report
