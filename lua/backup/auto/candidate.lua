-- Collects the facts for an automatic restore: which backup it would use, and whether that backup's members still run.
-- SPDX-License-Identifier: MIT
local backups = require "cluster.backups"
local etcd = require "core.etcd"
local last = require "backup.last"
local lineage = require "backup.lineage"
local metadata = require "backup.metadata"
local net = require "core.net"
local probes = require "cluster.observe.probes"
local selection = require "backup.selection"
local task = require "util.task"

---@class RestoreBackup
---@field name string
---@field sha256 string  of the stored file
---@field cluster_id Id
---@field revision integer
---@field taken integer  Unix time

---@class RestoreFacts
---@field backup RestoreBackup?  nil if none can be selected
---@field ancestors Id[]?  the clusters that the backup's cluster was restored from
---@field peer_urls string[]?  of the backup's members
---@field probes table<string, Probe>?  of those URLs; not in `Facts.probes`, or this node would join that cluster
---@field problem string?  why no backup is selected, or why its download failed
---@field blocked string?  why the safety gate refuses the restore; includes `problem`

local candidate = {}

local SELECT_TIMEOUT = 30 -- seconds

---Adds to the error of a damaged backup which one an operator could restore instead.
---@param list Stored[]?  nil if the store could not be listed
---@param name string  of the damaged backup
---@param message string?
---@return string
function candidate.damaged(list, name, message)
	if not list then return ("%s. Run `etcd-bootstrap backup --list` to look for an older backup"):format(message) end
	local fallback
	for _, backup in ipairs(list) do
		if backup.name == name then break end
		fallback = backup.whole and backup.name or fallback
	end
	if not fallback then
		return ("%s; no older backup exists; run `etcd-bootstrap restore` with a snapshot file"):format(message)
	end
	return ("%s; run `etcd-bootstrap restore` with the next newest backup, %s (loses "
		.. "newer writes)"):format(message, fallback)
end

local function peer_urls(meta)
	local urls = {}
	for _, member in ipairs(type(meta.members) == "table" and meta.members or {}) do
		if type(member) ~= "table" or type(member.peer_urls) ~= "table" then return nil end
		for _, text in ipairs(member.peer_urls) do
			local url = type(text) == "string" and net.url(text)
			urls[#urls + 1] = url and url.url or nil
		end
	end
	return urls[1] and urls
end

-- Returns the newest backup with its metadata. A .db without its .json is only an interrupted upload.
---@return Stored?, any metadata_or_message
local function read_newest(store, list)
	local newest
	for _, backup in ipairs(list) do newest = backup.json and backup or newest end
	local meta, message = metadata.read(store, newest)
	if meta == nil then return nil, message end
	if meta and not newest.whole then
		message = ("backup %s is damaged: its .db file is missing from %s"):format(newest.name, store.what)
	end
	if meta and not (peer_urls(meta) and meta.sha256:find("^" .. ("%x"):rep(64) .. "$")) then
		message = ("backup %s is damaged: its .json file has an invalid \"members\" or \"sha256\" field"):format(newest.name)
	end
	if message then return nil, candidate.damaged(list, newest.name, message) end
	return newest, meta
end

---(waits) Selects the newest backup, unless the choice needs an operator.
---@param store BackupStore
---@param list Stored[]  has at least one complete backup
---@param known KnownBackup?
---@return RestoreFacts?, string?
function candidate.select(store, list, known)
	local newest, meta = read_newest(store, list)
	if not newest then return nil, meta end
	local ancestors, message = lineage.ancestors(store, list)
	if not ancestors then return nil, message end
	local cluster_id = assert(etcd.decimal(newest.cluster_id))
	local certain, doubt = selection.for_restore(store, list, "latest", { clusters = { cluster_id }, last = known })
	if not certain then return nil, doubt end
	return { ancestors = ancestors, peer_urls = peer_urls(meta), backup = {
		name = newest.name, sha256 = meta.sha256, cluster_id = cluster_id, revision = newest.revision, taken = newest.at,
	} }
end

-- Reads metadata again only when the listing has changed.
local function select_cached(run, list)
	local names = { #list }
	for _, backup in ipairs(backups.complete(list)) do table.insert(names, backup.name) end
	local key, cached = table.concat(names, " "), run.memory.restore_choice
	if cached and cached.key == key then return cached.choice end
	local known, unreadable = last.read(run.state)
	if unreadable then return nil, unreadable end
	local choice, message, code = task.within(SELECT_TIMEOUT, candidate.select, run.policy.backup.to, list, known)
	run.memory.restore_choice = choice and { key = key, choice = choice }
	if not code then return choice, message end
	return choice, ("cannot read the backup's metadata from %s: %s"):format(run.policy.backup.to.what, message)
end

local function probe_members(run, f, urls)
	local targets, results, probed = {}, {}, {}
	for _, probe in pairs(f.probes) do probed[probe.peer_url] = probe end
	for _, url in ipairs(urls) do
		results[url] = probed[url]
		if not probed[url] then table.insert(targets, { key = url, peer_url = url }) end
	end
	local options = probes.connection(run, targets)
	options.learn, options.authorization = false, nil -- the addresses may belong to other hosts by now
	for _, probe in ipairs(targets[1] and etcd.probe(options) or {}) do results[probe.key] = probe end
	return results
end

-- The service retries after a backoff or a restart. `plan` and `diagnose` only report its last failure.
local function download_failure(run, name)
	local failure, retry = run.state:recall "restore_failure", run.memory.restore_retry
	if type(failure) ~= "table" or failure.name ~= name then return nil end
	if run.mode.acts and not (retry and task.now() < retry.at) then return nil end
	local message = tostring(failure.message)
	if message:find(name, 1, true) then return message end
	return ("the last attempt to restore backup %s failed: %s"):format(name, message)
end

---(waits)
---@param run Run
---@param f Facts
---@param list Stored[]
---@return RestoreFacts
function candidate.observe(run, f, list)
	local choice, message = select_cached(run, list)
	if not choice then return { problem = message } end
	return {
		backup = choice.backup, ancestors = choice.ancestors, peer_urls = choice.peer_urls,
		probes = probe_members(run, f, choice.peer_urls), problem = download_failure(run, choice.backup.name),
	}
end

return candidate
