-- What `restore --cluster` and `recover --cluster` print before and after they replace a cluster.
-- SPDX-License-Identifier: MIT
local advice = require "restore.advice"
local client_warning = require "restore.client_warning"
local etcd = require "core.etcd"
local exit = require "reconcile.exit"
local join_check = require "restore.order.join_check"
local points = require "history.points.points"
local replacement = require "restore.order.replacement"
local request = require "restore.request"
local terminal = require "util.terminal"

local cluster_report = {}

local FATES = {
	running = "stops, and joins the new cluster", stopped = "joins the new cluster", empty = "has no data, and joins",
	unreachable = "does not respond; it joins when it returns",
}

---Prints what happens to each node.
---@param job Restore
function cluster_report.nodes(job)
	local found, rows = assert(job.scope), {}
	for _, node in ipairs(found.nodes) do
		local fate = node.mine and "starts the new cluster" or FATES[node.state] and not node.listed and "is not listed"
			or node.obstacle and join_check.describe(node.obstacle, job.facts) and "stops, and cannot join yet"
			or found.cluster and not node.member_id and node.state == "unreachable" and "is no member, and does not respond"
			or FATES[node.state]
		rows[#rows + 1] = fate and { "  " .. node.name, fate } or nil
	end
	table.sort(rows, function(a, b) return a[1] < b[1] end)
	io.stdout:write(("These nodes are rebuilt. Each moves its old data aside; nothing is deleted.\n%s\n")
		:format(table.concat(terminal.columns(rows), "\n"))):flush()
end

local function describe(choice, revision)
	local point, backup = choice.point, (choice.point or choice).backup
	if not backup then return "the snapshot " .. choice.from.name end
	if not point then return ("backup %s, at revision %d (%s)"):format(backup.name, revision, points.time(backup.at)) end
	local index, time = point.target.index, point.time or point.tip and point.tip.at
	return ("backup %s with its WAL archive, up to %s%s"):format(backup.name,
		revision and "revision " .. revision or index and "index " .. index or "the time that was given",
		time and (" (%s)"):format(points.time(time)) or "")
end

---Prints what a restore brings back, and what is lost.
---@param job Restore
---@param furthest OldData?
function cluster_report.restore(job, furthest)
	local found, choice = assert(job.scope), assert(job.choice)
	local revision, old, lost = request.revision(choice), "No reachable node has data of the old cluster.", ""
	if furthest then
		old = ("Cluster %s %s, and is at revision %d%s."):format(found.cluster_id,
			found.cluster and "has quorum" or "has no quorum", furthest.revision,
			found.cluster and "" or " on node " .. furthest.name)
		if revision and (choice.point or choice).backup.cluster_id == found.cluster_id then
			lost = (" (%d revisions so far)"):format(math.max(0, furthest.revision - revision))
		end
	end
	local volumes = (job.facts.inventory or {}).former_volumes or {}
	if volumes[1] and not found.cluster then
		old = ("%s These volumes of instances that were scaled away may hold newer data, and were not compared: %s.")
			:format(old, table.concat(volumes, ", "))
	end
	io.stdout:write(("Restoring %s.\nEvery write after that point is lost%s. Users, passwords and leases return to it too."
		.. "\n%s\n%s\n"):format(terminal.escape(describe(choice, revision)), lost, client_warning.RESTORE,
		terminal.escape(old)))
	cluster_report.nodes(job)
end

---(waits) Waits for the new cluster, prints that it is running if it is, and returns the exit status.
---@param policy Policy
---@param options cli.Options
---@param id Id
---@return integer
function cluster_report.await(policy, options, id)
	local status = replacement.await(policy, options, id)
	if status ~= exit.OK then return status end
	io.stdout:write(("Cluster %s is running, and every node is a voter.\n"):format(etcd.hex(id)))
	return exit.OK
end

---Prints the result of a repeated restore. In the advice, --min-revision rules out the cluster that it has started, and
---the backup's name keeps an index in the log that it was meant for.
---@param policy Policy
---@param options cli.Options
---@param record TimelineRecord  of that cluster
function cluster_report.repeated(policy, options, record)
	io.stdout:write(("Nothing was restored: the same command had already started cluster %s at %s, and every write since "
		.. "then is still there.\nTo roll back anew, which loses those writes, choose another point or run `%s`\n")
		:format(record.cluster_id, points.time(record.began), terminal.escape(advice.command(policy, options, {
			operand = options.to_index and record.source, without = "min-revision",
			with = { "--min-revision", tostring(record.first_revision) },
		}))))
end

return cluster_report
