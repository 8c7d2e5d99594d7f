-- previous_cluster.lua - collects the facts for the safety rule previous-cluster: what the backup store holds, and
-- the command that restores it.
-- SPDX-License-Identifier: MIT
local gate = require "core.gate"
local lazy = require "util.lazy"
local backups = lazy "cluster.backups"
local guarded = require "util.guarded"
local quote = lazy "sdk.template.quote"
local secrets = lazy "util.secrets"
local task = require "util.task"

---@class BackupFacts  The contents of the policy's backup store.
---@field store string      its location, for messages
---@field count integer?    the number of complete backups
---@field newest Stored?    the newest complete backup
---@field ambiguous boolean?  an older backup has a higher revision than the newest
---@field unknown string?   why the store could not be listed; no other field but `store` is set then

local previous_cluster = {}

local LIST_TIMEOUT <const> = 10 -- seconds

---@param store BackupStore
---@param timeout number
---@return BackupFacts
local function list_store(store, timeout)
	local list, err = task.within(timeout, guarded.call, "backup.to", function() return backups.list(store) end)
	local found = { store = store.what }
	if not list then
		found.unknown = err:find(found.store, 1, true) and err or ("cannot list %s: %s"):format(found.store, err)
		return found
	end
	local complete = backups.complete(list)
	found.count, found.newest, found.ambiguous = #complete, complete[#complete], false
	for _, backup in ipairs(complete) do
		if backup.revision > found.newest.revision then found.ambiguous = true end
	end
	return found
end

-- `latest` makes restore check the choice against the journal and the store's history, so a backup is named only
-- if there is nothing to check.
---@param policy Policy
---@param f Facts
---@return string
local function restore_command(policy, f)
	local newest = f.backups and not f.backups.ambiguous and not f.journal.clusters[1] and f.backups.newest
	local source = newest and newest.name or f.backups and "latest" or "/path/to/snapshot.db"
	local argv = { "etcd-bootstrap", "restore", policy.path, source }
	local function add(option, value) table.move({ option, value }, 1, 2, #argv + 1, argv) end
	local args, settings = policy.args or {}, {}
	for _, dir in ipairs(policy.search or {}) do add("--path", dir) end
	for key, value in pairs(args) do
		if type(key) == "string" then table.insert(settings, key .. "=" .. value) end
	end
	table.sort(settings)
	for _, setting in ipairs(settings) do add("--set", setting) end
	if args[1] then table.insert(argv, "--") end
	argv = secrets.words(table.move(args, 1, #args, #argv + 1, argv))
	for i, word in ipairs(argv) do argv[i] = word:match "^[%w_@%%+=:,./-]+$" or quote.sh(word) end
	return table.concat(argv, " ")
end

--- Adds the evidence that is known without I/O.  A store that has not been listed yet counts as unknown.
---@param run Run
---@param f Facts
function previous_cluster.recall(run, f)
	local policy = run.policy
	f.backups = policy.backup and (run.memory.backups or { store = policy.backup.to.what, unknown = "not listed yet" })
	f.restore_command = gate.previous_cluster(f) and restore_command(policy, f)
	f.previous_cluster = f.restore_command and gate.previous_cluster(f)
end

--- (waits) Lists the backup store and updates the evidence.  A node that can join never waits for the store.
---@param run Run
---@param f Facts
---@param timeout number  seconds left for this pass
function previous_cluster.observe(run, f, timeout)
	if f.cluster then
		run.memory.backups, f.backups, f.restore_command, f.previous_cluster = nil, nil, nil, nil
		return
	end
	local store = run.policy.backup and not f.me.running and run.policy.backup.to
	run.memory.backups = store and list_store(store, math.min(timeout, LIST_TIMEOUT)) or nil
	previous_cluster.recall(run, f)
end

return previous_cluster
