-- previous_cluster.lua - collects the facts for the safety rule previous-cluster: what the backup store holds, and
-- the command that restores it.
-- SPDX-License-Identifier: MIT
local gate = require "core.gate"
local lazy = require "util.lazy"
local backups = lazy "history.backups"
local command_line = lazy "config.command_line"
local conclude = require "facts.conclude"
local guarded = require "script.guarded"
local private = require "util.private"
local task = require "util.task"

---@class BackupFacts  The contents of the policy's backup store.
---@field store string      its location, for messages
---@field count integer?    the number of complete backups
---@field newest Stored?    the newest complete backup
---@field ambiguous boolean?  an older backup has a higher revision than the newest
---@field unknown string?   why the store could not be listed; no other field but `store` is set then

local previous_cluster = {}

local state_of = private() -- the last listing: `backups`, `restore`, and when they expire

local LIST_TIMEOUT <const> = 10 -- seconds
local WARNING_TIMEOUT <const> = 2 -- seconds; if the rule is disabled, the listing only serves a warning
local SLOW <const>, REUSE <const> = 1.5, 5 -- seconds

---@param store BackupStore
---@param timeout number
---@return BackupFacts, Stored[]?
local function list_store(store, timeout)
	local list, err = task.within(timeout, guarded.call, "backup.to", function() return backups.list(store) end)
	local found = { store = store.what }
	if not list then
		found.unknown = err:find(found.store, 1, true) and err
			or ("cannot list the backups in %s: %s"):format(found.store, err)
		return found
	end
	local complete = backups.complete(list)
	found.count, found.newest, found.ambiguous = #complete, complete[#complete], false
	for _, backup in ipairs(complete) do -- a date in the future does not make a backup the newest
		if backup.at <= task.time() then found.newest = backup end
	end
	for _, backup in ipairs(complete) do
		if backup.revision > found.newest.revision then found.ambiguous = true end
	end
	return found, list
end

-- A slow result is reused for the next pass. Otherwise the instance list would always be too old for the gate.
-- What the run's extension makes of a store with backups becomes `f.restore`, for the policy and the gate.
local function read_store(run, f, timeout)
	local memory, began = state_of(run), task.now()
	if memory.backups and began < (memory.backups_expire or 0) then return end
	local list
	memory.backups, memory.restore = nil, nil
	if not run.policy.backup or f.me.running then return end
	local limit = f.rebootstrap and WARNING_TIMEOUT or LIST_TIMEOUT
	memory.backups, list = list_store(run.policy.backup.to, math.min(timeout, limit))
	if memory.backups.newest and run.extension then memory.restore = run.extension.listed(run, f, list) end
	memory.backups_expire = task.now() - began > SLOW and task.now() + REUSE + 1.5 * run.policy.interval or nil
end

--- Adds the evidence that is known without I/O.  A store that has not been listed yet counts as unknown.
---@param run Run
---@param f Facts
function previous_cluster.recall(run, f)
	local policy = run.policy
	f.backups = policy.backup
		and (state_of(run).backups or { store = policy.backup.to.what, unknown = "the backup store was not queried; run "
			.. "`etcd-bootstrap backup --list` to see the backups" })
	f.restore = state_of(run).restore
	f.founding = conclude.founding(f.inventory, f.me, f.restore)
	local source = f.backups and "latest" or "/path/to/snapshot.db" -- a name would skip the checks of `latest`
	f.restore_command = gate.previous_cluster(f) and command_line(policy, "restore", source)
	f.previous_cluster = f.restore_command and gate.previous_cluster(f)
end

--- (waits) Lists the backup store and updates the evidence.  A node that can join never waits for the store.
---@param run Run
---@param f Facts
---@param timeout number  seconds left for this pass
function previous_cluster.observe(run, f, timeout)
	if f.cluster then
		state_of(run).backups, f.backups, f.restore_command, f.previous_cluster = nil, nil, nil, nil
		state_of(run).restore, f.restore = nil, nil
		f.founding = conclude.founding(f.inventory, f.me)
		return
	end
	read_store(run, f, timeout)
	previous_cluster.recall(run, f)
	if f.restore then f.restore.blocked = gate.restore_blocked(f) end
end

return previous_cluster
