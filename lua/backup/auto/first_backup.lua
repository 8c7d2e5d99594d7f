-- Backs up an automatically restored or a recovered cluster as soon as it has quorum. Until then, a second loss would
-- select the old backup, and on the same nodes the same cluster ID.
-- SPDX-License-Identifier: MIT
local backup = require "backup.take"
local backups = require "cluster.backups"
local etcd = require "core.etcd"
local gateway = require "etcd.gateway"
local last = require "backup.last"
local lineage = require "backup.lineage"
local log = require "core.log"
local policy_command = require "config.command"
local proc = require "core.proc"
local task = require "util.task"

local first_backup = {}

local RETRY = 30 -- seconds

local function automatic_origin(run, cluster_id)
	local origin = run.policy.backup and lineage.origin(run.state, cluster_id)
	return origin and type(origin.members) == "table" and origin or nil
end

local function pending_origin(run, cluster_id)
	local origin = automatic_origin(run, cluster_id)
	local known = origin and last.read(run.state)
	return not (known and known.cluster_id == etcd.hex(cluster_id)) and origin or nil
end

-- Only initial members know what was restored. The first healthy one takes the backup.
local function is_responsible(f, origin)
	for _, id in ipairs(origin.members) do
		if id == f.data_dir.member_id then break end
		for _, probe in pairs(f.probes) do
			if probe.member_id == id and probe.verdict == "quorum" then return false end
		end
	end
	return true
end

-- Returns the metadata of a backup that records the restore, or false if another node will take it.
local function find_or_take(run, f, origin)
	local settings = run.policy.backup
	local list, message = backups.list(settings.to)
	if not list then return nil, message end
	local meta = lineage.find(settings.to, list, etcd.hex(f.cluster.id))
	if meta or not is_responsible(f, origin) then return meta or false end
	local name, result = backup.take(settings, gateway.via(run, f.cluster), f.cluster, origin)
	if not name then return nil, result end
	return result
end

local function report(run, meta, message)
	if meta and math.type(meta.taken) == "integer" then last.write(run.policy.state_dir, backups.name(meta), meta) end
	if run.once("first backup", message) then
		log.warn(("the restored cluster has no backup yet: %s; fix that, then run "
			.. "`etcd-bootstrap backup`"):format(message))
	end
end

---(waits) For every pass of the supervisor: takes the backup if it is missing.
---@param node Kept
---@param f Facts
function first_backup.maintain(node, f)
	local run = assert(node.run)
	local origin = f.cluster and automatic_origin(run, f.cluster.id)
	if not origin or task.now() < (run.memory.first_backup_due or 0) then return end
	local meta, message = find_or_take(run, f, origin)
	run.memory.first_backup_due = meta and math.huge or task.now() + RETRY
	report(run, meta, message)
end

---(waits) The same for `finish`, which must neither fail nor outlast its timeout: a service manager would stop etcd.
---@param run Run
---@param f Facts
function first_backup.ensure(run, f)
	local origin = f.cluster and pending_origin(run, f.cluster.id)
	if not origin then return end
	local retry = { deadline = task.now() + RETRY, base = 2 }
	report(run, task.within(math.max(1, run.deadline - task.now()), task.retry, retry, function()
		return find_or_take(run, f, origin)
	end))
end

---Arranges for the backup under `run`, which is about to become etcd: unless the policy says that `finish` will follow,
---starts it as a child process that ends with etcd at the latest.
---@param run Run
---@param f Facts
function first_backup.delegate(run, f)
	local data, policy = f.data_dir, run.policy
	if policy.finish or f.me.running or run.memory.finisher or not pending_origin(run, data.cluster_id) then return end
	local argv = policy_command(policy, "/proc/self/exe", "finish")
	argv.kept, argv.stdout = true, "null"
	run.memory.finisher = policy.exec and not run.mode.no_exec and proc.spawn(argv) or nil
	if not run.memory.finisher and data.unused then
		log.warn("the restored cluster has no backup yet; to take one, run `etcd-bootstrap finish` on every node "
			.. "after etcd starts")
	end
end

return first_backup
