-- Collects the facts for an automatic restore: which backup it would use, and whether that backup's members still run.
-- The nodes must agree, so the selection depends on the store alone. What only this node knows can just block it.
-- SPDX-License-Identifier: MIT
local ancestry = require "history.timelines.ancestry"
local backoff = require "util.backoff"
local catalog = require "history.catalog"
local check = require "script.check"
local conclude = require "facts.conclude"
local datadir = require "etcd.storage.datadir"
local etcd = require "core.etcd"
local evidence = require "restore.evidence"
local forks = require "history.timelines.forks"
local last = require "backup.last"
local log = require "core.log"
local points = require "history.points.points"
local private = require "util.private"
local probing = require "standing.probing"
local rollback = require "history.points.rollback"
local selection = require "history.points.selection"
local successor = require "history.timelines.successor"
local tables = require "util.tables"
local task = require "util.task"

---@class RestoreBackup
---@field name string
---@field sha256 string  of the stored file; with a WAL archive, this and the following fields describe its end
---@field cluster_id Id
---@field revision integer
---@field taken integer  Unix time

---@class RestoreFacts
---@field backup RestoreBackup?  nil if none can be selected
---@field steps integer?  see successor.steps
---@field ancestors Id[]?  the other clusters that the restore replaces
---@field peer_urls string[]?  of the backup's members, and of its successors that have no backup
---@field probes table<string, Probe>?  of those URLs; not in `Facts.probes`, or this node would join that cluster
---@field claim_listed boolean?  the store has the backup of this node's claim
---@field problem string?  why no backup is selected, or why its download failed
---@field archive_failed boolean?  the problem arose in restoring the end of the WAL archive
---@field asking boolean?  the backed-up cluster may still answer through the store; see inquiry.lua
---@field alive string?  why it counts as alive
---@field blocked string?  why the safety gate refuses the restore; includes `problem`

local candidate = {}

-- The choice for one listing, the catalog's cache, and backups that failed.
local state_of = private(function() return { cache = {}, corrupt = {} } end)

local RETRY = { base = 2, cap = 300, jitter = 0.5 } -- seconds between downloads
local READ_TIMEOUT = 30 -- seconds
local SHA256 = "^" .. ("%x"):rep(64) .. "$"

---Selects the newest backup, unless the choice needs an operator.
---@param store BackupStore
---@param history History
---@param known KnownBackup?
---@return Stored?, string?
function candidate.select(store, history, known)
	local backup, message = selection.latest(store, history, { clusters = {}, last = known })
	local sibling = backup and forks.unproven_sibling(history, backup)
	if sibling then
		return nil, ("%s. Choose one, and pass its name to `etcd-bootstrap restore`")
			:format(selection.fork(store, { sibling, backup }))
	end
	if not backup or backup.peer_urls and backup.meta.sha256:find(SHA256) then return backup, message end
	return nil, selection.damaged(history, backup.name,
		("backup %s is damaged: its .json file has an invalid \"members\" or \"sha256\" field"):format(backup.name))
end

---(waits) Returns the store's history.
---@param run Run
---@param list StoreListing?
---@return History?, string?
function candidate.history(run, list)
	local state = state_of(run)
	local history, message = catalog.within(READ_TIMEOUT, run.policy.backup.to, { list = list, cache = state.cache })
	for _, backup in ipairs(history and history.backups or {}) do -- in case the store did not take the mark
		backup.corrupt = backup.corrupt or state.corrupt[backup.name]
	end
	return history, message
end

-- Selects again only when the listing has changed.
local function select_cached(run, list)
	local names = { table.concat(list.others, " ") }
	for i, backup in ipairs(list) do names[i + 1] = ("%s %s %s"):format(backup.name, backup.whole, backup.corrupt) end
	local key, cached = table.concat(names, " "), state_of(run).choice
	if cached and cached.key == key then return cached end
	local history, backup, point, recorded
	local known, message = last.read(run.state)
	message = message or evidence.unreadable(run.state, "automatic")
	if not message then history, message = candidate.history(run, list) end
	if history then backup, message = candidate.select(run.policy.backup.to, history, known) end
	if history and backup then recorded, message = rollback.find(run.policy.backup.to, history, backup) end
	if recorded then backup, point = recorded.backup, recorded.point end
	if history and backup and recorded == false then
		point, message = points.latest(run.policy.backup.to, history, backup)
	end
	state_of(run).choice = point ~= nil
		and { key = key, history = history, backup = backup, point = point, rollback = recorded } or nil
	return state_of(run).choice, message, backup ~= nil and point == nil or nil
end

---Returns the history from which the current backup was selected, if this run has read the store.
---@param run Run
---@return History?
function candidate.last_history(run)
	return (state_of(run).choice or {}).history
end

---Returns whether the download of a backup is in its backoff.
---@param run Run
---@param name string
---@return boolean
function candidate.backing_off(run, name)
	local retry = state_of(run).retry
	return retry ~= nil and retry.name == name and task.now() < retry.at
end

---Starts the backoff after a failed download, and has the next pass select a backup again.
---@param run Run
---@param name string
---@param corrupt boolean?  it contains a CORRUPT alarm, and must not be selected again
function candidate.fail(run, name, corrupt)
	local state = state_of(run)
	local failures = state.retry and state.retry.name == name and state.retry.failures + 1 or 1
	state.retry = { name = name, failures = failures, at = task.now() + backoff.delay(failures, RETRY) }
	state.choice, state.corrupt[name] = nil, corrupt or state.corrupt[name]
end

-- Once a majority has installed a restore, it may have taken writes. Then only a node that had claimed it goes on, for
-- as long as no other node has started over.
local function may_join(f, cluster)
	local id, claim, size = etcd.decimal(cluster.id), f.data_dir.claim, #f.founding.list
	local installed = #tables.sorted(cluster.members)
	if cluster.backups[1] then return false end
	if installed <= size // 2 then return true end
	for _, probe in pairs(f.probes) do
		if probe.answer and probe.answer.claim ~= id then return false end
	end
	return claim ~= nil and claim.cluster_id == id
end

local function add_timeline(found, f, history, stored)
	local function identify(steps)
		local founding = assert(conclude.founding(f.inventory, f.me, { backup = found.backup, steps = steps }))
		return etcd.hex(founding.cluster_id)
	end
	found.steps = successor.steps(history, {
		revision = found.backup.revision, identify = f.founding and identify,
		joinable = function(cluster) return may_join(f, cluster) end,
	})
	local own, urls = f.founding and identify(found.steps), {}
	for _, url in ipairs(stored.peer_urls) do urls[url] = true end
	for _, id in ipairs(tables.sorted(history.clusters)) do
		if id ~= own and id ~= stored.cluster_id and ancestry.related(history, id, stored.cluster_id) then
			table.insert(found.ancestors, (etcd.decimal(id)))
			local unsaved = not history.clusters[id].backups[1] and ancestry.replaced(history, id)[stored.cluster_id]
			for _, url in ipairs(unsaved and successor.peer_urls(history, id) or {}) do urls[url] = true end
		end
	end
	found.peer_urls = tables.sorted(urls)
end

-- The service retries after a backoff or a restart. `plan` and `diagnose` only report its last failure.
local function download_failure(run, name)
	local failure = run.state:recall "restore_failure"
	if type(failure) ~= "table" or failure.name ~= name then return nil end
	if run.acts and not candidate.backing_off(run, name) then return nil end
	local message = tostring(failure.message)
	if message:find(failure.name, 1, true) then return message end
	return ("the last attempt to restore backup %s failed: %s"):format(name, message)
end

-- Returns why this node may not be empty after all: it has its member's data where the backed-up cluster kept that.
local function data_left_behind(run, f, meta)
	local data = not check.text(meta.data_dir) and datadir.read(datadir.at(meta.data_dir))
	if data and data.state == "unknown" then
		return ("the backed-up cluster ran in %s, where this node may still have its data: %s. Repair that, or run "
			.. "`etcd-bootstrap restore` manually"):format(meta.data_dir, data.why)
	end
	local member = data and data.state == "member" and not data.unused and etcd.hex(data.cluster_id) == meta.cluster_id
		and tables.find(meta.members, "id", etcd.hex(data.member_id))
	if not member or not tables.contains(member.peer_urls, f.me.peer_urls[1]) then return nil end
	return ("the backed-up cluster ran in %s, where this node's data is intact, but the policy key etcd.data_dir is %s; "
		.. "correct that key, or move %s/member away"):format(meta.data_dir, run.place.path, meta.data_dir)
end

---(waits)
---@param run Run
---@param f Facts
---@param list StoreListing
---@return RestoreFacts
function candidate.observe(run, f, list)
	local selected, message, archive_failed = select_cached(run, list)
	if not selected then return { problem = message, archive_failed = archive_failed } end
	local stored, claim = selected.backup, f.data_dir.claim
	local misplaced = data_left_behind(run, f, stored.meta)
	if misplaced then return { problem = misplaced } end
	local found = { ancestors = {}, problem = download_failure(run, stored.name), backup = {
		name = stored.name, sha256 = stored.meta.sha256, cluster_id = etcd.decimal(stored.cluster_id),
		revision = stored.revision, taken = stored.at,
	} }
	if selected.point then
		local tip = selected.point.tip
		local ends = tip and { index = tip.last, revision = tip.revision, time = tip.at } or selected.rollback.target
		found.archive_failed = found.problem and true
		found.backup.sha256 = points.identity(selected.point, ends.index, ends.revision)
		found.backup.revision = math.max(stored.revision, ends.revision)
		found.backup.taken = math.max(stored.at, ends.time or 0)
	end
	local recorded = selected.rollback
	local warning = recorded and ("%s, so an automatic restore goes back to that point. %s"):format(recorded.summary,
		recorded.undo)
	if warning and run.acts and run.once("rollback", warning) then log.warn(warning) end
	local claimed = claim and claim.backup or {}
	local shortened = claimed.name == stored.name and claimed.revision > found.backup.revision
	local listed = tables.find(list, "name", claimed.name)
	found.claim_listed = listed and listed.whole and not shortened or nil
	add_timeline(found, f, selected.history, stored)
	found.probes = probing.at(run, f, found.peer_urls)
	return found
end

return candidate
