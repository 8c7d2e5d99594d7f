-- Backs up an automatically restored or a recovered cluster as soon as it has quorum. Until then, a second loss would
-- select the old backup again.
-- SPDX-License-Identifier: MIT
local backup = require "backup.take"
local backups = require "history.backups"
local catalog = require "history.catalog"
local choice = require "history.timelines.choice"
local clusters = require "facts.clusters"
local etcd = require "core.etcd"
local gateway = require "etcd.gateway"
local last = require "backup.last"
local log = require "core.log"
local once = require "util.once"
local origin = require "standing.origin"
local policy_command = require "config.command"
local private = require "util.private"
local proc = require "core.proc"
local task = require "util.task"

local first_backup = {}

first_backup.RETRY = 30 -- seconds

local state_of = private()

local function automatic_origin(run, cluster_id)
	local record = run.policy.backup and origin.of(run.state, cluster_id)
	return record and record.backup_by and record or nil
end

local function pending_origin(run, cluster_id)
	local record = automatic_origin(run, cluster_id)
	local known = record and last.read(run.state)
	return not (known and known.cluster_id == etcd.hex(cluster_id)) and record or nil
end

-- The first healthy one of the initial members takes the backup.
local function is_responsible(f, record)
	for _, member in ipairs(record.backup_by) do
		local id = etcd.decimal(member)
		if id == f.data_dir.member_id then break end
		if clusters.answered({ id = id }, f.probes, "quorum") then return false end
	end
	return true
end

-- Returns the metadata of a backup that records the restore, or false if another node will take it.
local function find_or_take(run, f, record)
	local settings = run.policy.backup
	local history, message = catalog.read(settings.to)
	if not history then return nil, message end
	local found = choice.last_good(history, record.cluster_id)
	local meta = found and found.meta.restored_from and found.meta
	if meta or not is_responsible(f, record) then return meta or false end
	local name, result = backup.take(settings, gateway.via(run, f.cluster), f.cluster, { record = record })
	if not name then return nil, result end
	return result
end

local function report(run, meta, message)
	if meta and math.type(meta.taken) == "integer" then last.write(run.policy.state_dir, backups.name(meta), meta) end
	if once.per_policy(run, "first backup", message) then
		log.warn(("the restored cluster has no backup yet: %s; fix that, then run "
			.. "`etcd-bootstrap backup`"):format(message))
	end
end

---(waits) Takes the backup if it is missing. Returns whether it exists now, or nil if the cluster needs none.
---@param run Run
---@param f Facts
---@return boolean?, string?
function first_backup.attempt(run, f)
	local record = automatic_origin(run, f.cluster.id)
	if not record then return nil end
	local meta, message = find_or_take(run, f, record)
	report(run, meta, message)
	return meta and true or false, message
end

---(waits) The same for `finish`, which must neither fail nor outlast its timeout: a service manager would stop etcd.
---@param run Run
---@param f Facts
function first_backup.ensure(run, f)
	local record = f.cluster and origin.find(run, f.cluster.id, { save = true })
	if record then origin.publish(run, record) end
	record = record and pending_origin(run, f.cluster.id)
	if not record then return end
	local retry = { deadline = task.now() + first_backup.RETRY, base = 2 }
	report(run, task.within(math.max(1, run.deadline - task.now()), task.retry, retry, function()
		return find_or_take(run, f, record)
	end))
end

---Arranges for the backup under `run`, which is about to become etcd: unless the policy says that `finish` will follow,
---starts it as a child process that ends with etcd at the latest.
---@param run Run
---@param f Facts
function first_backup.delegate(run, f)
	local data, policy = f.data_dir, run.policy
	local unpublished = (origin.of(run.state, data.cluster_id) or {}).unpublished
	if policy.finish or f.me.running or state_of(run).finisher then return end
	if not unpublished and not pending_origin(run, data.cluster_id) then return end
	local argv = policy_command(policy, "/proc/self/exe", "finish")
	argv.kept, argv.stdout = true, "null"
	state_of(run).finisher = policy.exec and not run.no_exec and proc.spawn(argv) or nil
	if not state_of(run).finisher and data.unused then
		log.warn("the restored cluster has no backup yet; to take one, run `etcd-bootstrap finish` on every node "
			.. "after etcd starts")
	end
end

return first_backup
