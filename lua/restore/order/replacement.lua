-- What `restore --cluster` and `recover --cluster` share: stopping the old cluster, and waiting for the new one.
--
-- STATE_DIR/replacing holds a command's order and arguments until it has succeeded. If the same command is
-- run again meanwhile, it must not replace the cluster that it has already started.
-- SPDX-License-Identifier: MIT
local catalog = require "history.catalog"
local checks = require "restore.checks"
local choice = require "history.timelines.choice"
local clusters = require "facts.clusters"
local etcd = require "core.etcd"
local exchange = require "restore.order.exchange"
local exit = require "reconcile.exit"
local fs = require "core.fs"
local issuer = require "restore.order.issuer"
local log = require "core.log"
local observe = require "reconcile.observe.observe"
local order_file = require "standing.order_file"
local origin = require "standing.origin"
local runs = require "reconcile.runs"
local scope = require "restore.order.scope"
local standing = require "standing.standing"
local tables = require "util.tables"
local task = require "core.task"

local replacement = {}

local FILE = "/replacing"
local POLL_INTERVAL, STORE_TIMEOUT, START_TIME, RESUMABLE, SLOW_JOIN = 0.5, 10, 60, 86400, 20 -- seconds
local STATUS = { refused = exit.REFUSED, timeout = exit.TIMEOUT, failed = exit.FAILED }

-- Returns the arguments that make a command the same as an earlier one. Releases share this text through the file.
local function request_of(options)
	return options.backup and ("restore %s nil nil %s %s %s"):format(options.backup, options.to_index, options.to_revision,
		options.to_time) or "recover"
end

---Returns the record of the cluster that an interrupted run of the same command has started today, unless that has
---failed since, or began too low for --min-revision.
---@param run Run
---@param f Facts
---@param options cli.Options
---@return TimelineRecord?
function replacement.started(run, f, options)
	local known, issued = order_file.read(run.state)
	local order, id = known.order, f.data_dir.cluster_id
	if not order or not id or order.id ~= issued or order.successor ~= etcd.hex(id) then return nil end
	local record = origin.of(run.state, id)
	if not record or record.first_revision <= (options.min_revision or 0) then return nil end
	local age = f.now - (record.began or 0)
	local alive = age < START_TIME or age < RESUMABLE and (clusters.works(f, id) or not f.data_dir.used)
	return alive and fs.read(run.policy.state_dir .. FILE) == order.id .. " " .. request_of(options) and record or nil
end

---Returns the order of another node that has overtaken an interrupted run of the same command, and forgets that run.
---Its operator may only want to keep waiting.
---@param run Run
---@param options cli.Options
---@return Order?
function replacement.overtaken(run, options)
	local path, known, issued = run.policy.state_dir .. FILE, order_file.read(run.state)
	local id, noted = (fs.read(path) or ""):match "^(%x+) (.*)$"
	local order = known.order
	if noted ~= request_of(options) or id ~= issued or tables.contains(known.cancelled, id) then return nil end
	if not order or order.id == id or not order.complete then return nil end
	fs.remove(path)
	return order
end

---@return table<string, StoppedMember>?, string?, OrderFailure?
local function issue(node, order, server)
	local ok, message, failure = order:issue()
	if not ok then return nil, message, failure end
	ok, message = node:stop_etcd()
	if not ok then return nil, message, "timeout" end
	return order:await_stop(server)
end

-- The old cluster may have taken backups and archived writes since the store was read, but none beyond the logs of the
-- stopped members.
local function cover(record, order, stopped)
	record.began = math.floor(task.time())
	if not next(stopped) then return end
	local revision = (record.replaces[order.cluster_id] or {}).revision or 0
	for _, member in pairs(stopped) do revision = math.max(revision, member.ceiling) end
	record.replaces[order.cluster_id] = { revision = revision }
end

---(waits) Issues an order, and completes it and the successor's record once enough members have stopped.
---@param job Restore  that has passed its checks
---@param node Takeover
---@param record TimelineRecord
---@param server Server?  if the command has the peer port already
---@return true?, string?, integer? status
function replacement.stop_cluster(job, node, record, server)
	local policy, command = job.run.policy, job.form == "recovery" and "recover" or "restore"
	local order = issuer.new(job.run, job.facts, assert(job.scope), command, record.cluster_id)
	fs.write(policy.state_dir .. FILE, order.order.id .. " " .. request_of(job.options), { mode = "0600", inherit = true })
	local returned
	local _ <close> = setmetatable({}, { __close = function()
		if not returned then log.error(scope.unfinished(policy, "interrupted")) end
	end })
	local stopped, message, failure = issue(node, order, server)
	local refusal = stopped and checks.refusal(job, "stopped")
	if refusal then stopped, message, failure = order:cancel(refusal, "refused") end
	returned = true
	if failure == "timeout" then message = scope.unfinished(policy, message) end
	if not stopped then return nil, message, STATUS[failure] end
	cover(record, order.order, stopped)
	local ok, write_error = order:complete(stopped)
	if ok then return true end
	return nil, scope.unfinished(policy, write_error), exit.FAILED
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
	local settings = not standing.current().read_only and run.policy.backup
	if not settings then return nil end
	local history, message = catalog.within(STORE_TIMEOUT, settings.to)
	if history and choice.last_good(history, etcd.hex(id)) then return nil end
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
function replacement.poll(policy, options, holds, pass_timeout)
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
function replacement.await(policy, options, id)
	local last, slow_at = nil, task.now() + SLOW_JOIN
	local ok, timeout = replacement.poll(policy, options, function(f, run)
		local reason = outstanding(run, f, id)
		if reason and reason ~= last then log.info(("waiting for cluster %s: %s"):format(etcd.hex(id), reason)) end
		if reason and task.now() > slow_at and run.once("slow join", true) then
			log.info "if a node does not join, `etcd-bootstrap diagnose` on that node shows why"
		end
		last = reason
		return not reason
	end, STORE_TIMEOUT)
	if ok then
		fs.remove(policy.state_dir .. FILE)
		return exit.OK
	end
	log.error(("cluster %s has replaced the old one, but after %g s %s. The supervisors go on; run `etcd-bootstrap "
		.. "diagnose` on each node that is missing, or this command again on this node to keep waiting")
		:format(etcd.hex(id), timeout, last))
	return exit.TIMEOUT
end

return replacement
