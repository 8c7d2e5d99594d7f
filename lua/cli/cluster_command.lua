-- What `restore --cluster` and `recover --cluster` share: the checks and the report before the order, and the wait
-- after it.
--
-- STATE_DIR/replacing holds a command's order and arguments until it has succeeded. If the same command is
-- run again meanwhile, it must not replace the cluster that it has already started.
-- SPDX-License-Identifier: MIT
local catalog = require "history.catalog"
local clusters = require "facts.clusters"
local command_line = require "config.command_line"
local etcd = require "core.etcd"
local exchange = require "restore.order.exchange"
local exit = require "reconcile.exit"
local fs = require "core.fs"
local log = require "core.log"
local observe = require "reconcile.observe.observe"
local order_file = require "history.order_file"
local origin = require "history.origin"
local runs = require "reconcile.runs"
local scope = require "restore.order.scope"
local tables = require "util.tables"
local takeover = require "operations.takeover"
local task = require "core.task"
local terminal = require "util.terminal"
local timelines = require "history.timelines"

local cluster_command = {}

local FILE = "/replacing"
local POLL_INTERVAL, STORE_TIMEOUT, START_TIME, RESUMABLE = 0.5, 10, 60, 86400 -- seconds
local STATUS = { refused = exit.REFUSED, timeout = exit.TIMEOUT, failed = exit.FAILED }
local FATES = {
	running = "stops, and joins the new cluster", stopped = "joins the new cluster", empty = "has no data, and joins",
	unreachable = "does not respond; it joins when it returns",
}

---(waits) Returns the old cluster and its nodes, or nil and why no order may be issued.
---@param run Run
---@param f Facts
---@param fallback string  the advice if too few nodes respond
---@return OrderScope?, string?
---@return integer? status  if that is no mere refusal, because an earlier order of this node stands
function cluster_command.check(run, f, fallback)
	if not takeover.offered(run.policy.state_dir) then
		return nil, ("this node cannot take part, because no supervisor (etcd-bootstrap supervise) is running on it. "
			.. "Start its service, or %s"):format(fallback)
	end
	local found = scope.of(run, f)
	local message, too_few = scope.refusal(run, f, found)
	if too_few and found.pending and found.pending.id == found.issued then
		return nil, cluster_command.failure(run.policy, message, "timeout")
	end
	if message then return nil, too_few and ("%s. If they are lost, %s"):format(message, fallback) or message end
	return found
end

---Returns the lines that say what happens to each node.
---@param found OrderScope
---@return string
function cluster_command.nodes(found)
	local rows = {}
	for _, node in ipairs(found.nodes) do
		local fate = node.mine and "starts the new cluster" or FATES[node.state]
		rows[#rows + 1] = fate and { "  " .. node.name, fate } or nil
	end
	table.sort(rows, function(a, b) return a[1] < b[1] end)
	return ("These nodes are rebuilt. Each moves its old data aside; nothing is deleted.\n%s\n")
		:format(table.concat(terminal.columns(rows), "\n"))
end

---Returns the cluster that an interrupted run of the same command has started today, unless that has failed since.
---@param run Run
---@param f Facts
---@param request string
---@return Id?
function cluster_command.started(run, f, request)
	local known, issued = order_file.read(run.state)
	local order, id = known.order, f.data_dir.cluster_id
	if not order or not id or order.id ~= issued or order.successor ~= etcd.hex(id) then return nil end
	local age = f.now - ((origin.of(run.state, id) or {}).began or 0)
	local alive = age < START_TIME or age < RESUMABLE and (clusters.works(f, id) or not f.data_dir.used)
	return alive and fs.read(run.policy.state_dir .. FILE) == order.id .. " " .. request and id or nil
end

---Returns the order of another node that has overtaken an interrupted run of the same command, and forgets that run.
---Its operator may only want to keep waiting.
---@param run Run
---@param request string
---@return Order?
function cluster_command.overtaken(run, request)
	local path, known, issued = run.policy.state_dir .. FILE, order_file.read(run.state)
	local id, noted = (fs.read(path) or ""):match "^(%x+) (.*)$"
	local order = known.order
	if noted ~= request or id ~= issued or tables.contains(known.cancelled, id) then return nil end
	if not order or order.id == id or not order.complete then return nil end
	fs.remove(path)
	return order
end

---Returns the message and the exit status of an order that has failed.
---@param policy Policy
---@param message string?
---@param failure OrderFailure?
---@return string, integer
function cluster_command.failure(policy, message, failure)
	if failure ~= "timeout" then return tostring(message), STATUS[failure or "failed"] end
	return ("%s. The order stands, and the old cluster may be down: run this command again to finish, or `%s` to return "
		.. "to the old cluster"):format(message, command_line(policy, "restore", "--cancel")), exit.TIMEOUT
end

---@return table<string, StoppedMember>?, string?, OrderFailure?
local function issue(node, order, server)
	local ok, message, failure = order:issue()
	if not ok then return nil, message, failure end
	ok, message = node:stop_etcd()
	if not ok then return nil, message, "timeout" end
	return order:await_stop(server)
end

---(waits) Issues an order, stops the local etcd, and returns the members that have stopped once they are enough.
---@param policy Policy
---@param node Takeover
---@param order Issuer
---@param request string  the command's arguments
---@param server Server?  if the command has the peer port already
---@return table<string, StoppedMember>?, string?, OrderFailure?
function cluster_command.stop_cluster(policy, node, order, request, server)
	fs.write(policy.state_dir .. FILE, order.order.id .. " " .. request, { mode = "0600", inherit = true })
	local returned
	local _ <close> = setmetatable({}, { __close = function()
		if not returned then log.error((cluster_command.failure(policy, "interrupted", "timeout"))) end
	end })
	local stopped, message, failure = issue(node, order, server)
	returned = true
	return stopped, message, failure
end

---Completes a timeline record with what the stopped members report. The old cluster may have taken backups and archived
---writes since the store was read, but none beyond their logs.
---@param record TimelineRecord
---@param order Order
---@param stopped table<string, StoppedMember>
function cluster_command.cover(record, order, stopped)
	record.began = math.floor(task.time())
	if not next(stopped) then return end
	local revision = (record.replaces[order.cluster_id] or {}).revision or 0
	for _, member in pairs(stopped) do revision = math.max(revision, member.ceiling) end
	record.replaces[order.cluster_id] = { revision = revision }
end

-- Returns the listed nodes that are not healthy voters yet, unless the cluster has its desired size without them.
local function missing_nodes(f)
	local missing, voters = {}, 0
	for _, instance in ipairs(f.inventory.instances) do
		local member = instance.member and clusters.find(f.cluster.members, instance.member)
		if member and not member.learner and clusters.answered(member, f.probes, "quorum") then
			voters = voters + 1
		elseif clusters.counts_in(instance) then
			table.insert(missing, instance.etcd_name)
		end
	end
	table.sort(missing)
	return voters >= (f.desired or math.huge) and {} or missing
end

local function missing_backup(run, id)
	local settings = not origin.is_drill(run.state, id) and run.policy.backup
	if not settings then return nil end
	local history, message = catalog.within(STORE_TIMEOUT, settings.to)
	if history and timelines.last_good(history, etcd.hex(id)) then return nil end
	return "its first backup is not in the store yet" .. (message and ": " .. message or "")
end

local function outstanding(run, f, id)
	if not f.cluster or f.cluster.id ~= id then
		return clusters.works(f, id) and "this node cannot log in: " .. tostring(clusters.obstacle(f))
			or "it has no quorum yet"
	end
	exchange.share(run, f.cluster, (order_file.read(run.state)))
	if not f.inventory then return "discovery has failed: " .. tostring(f.inventory_why) end
	local missing = missing_nodes(f)
	if missing[1] then return ("these nodes are not voters yet: %s"):format(table.concat(missing, ", ")) end
	return missing_backup(run, id)
end

---(waits) Probes the cluster until a condition holds, or for as long as the command's timeout allows.
---@param policy Policy
---@param options cli.Options
---@param holds fun(f: Facts, run: Run): any
---@param pass_timeout number?  seconds for each pass; by default, what is left of the command's timeout
---@return true?, number? timeout  the seconds that have passed in vain
function cluster_command.poll(policy, options, holds, pass_timeout)
	local run <close> = runs.command(policy, { timeout = options.timeout })
	local deadline = run.deadline
	repeat
		run.deadline = pass_timeout and task.now() + pass_timeout or deadline
		if holds(observe.look(run), run) then return true end
		task.sleep(POLL_INTERVAL)
	until task.now() >= deadline
	return nil, run.timeout
end

---(waits) Waits until every node is a voter of the new cluster, and the store has its first backup.
---@param policy Policy
---@param options cli.Options
---@param id Id
---@return integer status
function cluster_command.await(policy, options, id)
	local last
	local ok, timeout = cluster_command.poll(policy, options, function(f, run)
		local reason = outstanding(run, f, id)
		if reason and reason ~= last then log.info(("waiting for cluster %s: %s"):format(etcd.hex(id), reason)) end
		last = reason
		return not reason
	end, STORE_TIMEOUT)
	if ok then
		fs.remove(policy.state_dir .. FILE)
		io.stdout:write(("Cluster %s is running, and every node is a voter.\n"):format(etcd.hex(id)))
		return exit.OK
	end
	log.error(("cluster %s has replaced the old one, but after %g s %s. The supervisors go on; run `etcd-bootstrap "
		.. "diagnose` on each node that is missing, or this command again to keep waiting")
		:format(etcd.hex(id), timeout, last))
	return exit.TIMEOUT
end

return cluster_command
