-- backup.lua - snapshots of the cluster, kept outside of its machines.
--
-- A snapshot is the file NAME.db, and NAME.json beside it says what it is.  That is written last, so a snapshot without
-- it was never whole.  A name begins with the cluster's id, and how many are kept is counted by that id and by time,
-- whichever machine has taken them.
-- SPDX-License-Identifier: MIT
local etcd = require "core.etcd"
local json = require "core.json"
local log = require "core.log"
local date = require "util.date"
local gateway = require "etcd.gateway"
local lease = require "etcd.lease"
local snapshot = require "etcd.snapshot"
local task = require "util.task"

local backup = {}

local RETRY = 300 -- seconds after which one that failed is tried again, at most
local SKEW = 300 -- seconds by which the clocks of two machines may differ
local MACHINES = 7 -- that may take a backup at the same time
local PATIENCE = 600 -- seconds that the removal of a member waits for the backup before it

-- What is there -----------------------------------------------------------------------------------

-- What a file's name says -> Stored, "db" or "json" | nil for a file that is none of ours
local function parse(file)
	local name, kind = file:match "^(.+)%.(%l+)$"
	local cluster_id, revision, day, hour, minute, second =
		(name or ""):match "^(%x+)%-(%d+)%-(%d%d%d%d%d%d%d%d)T(%d%d)(%d%d)(%d%d)Z$"
	if not second or #revision ~= 20 or kind ~= "db" and kind ~= "json" then return nil end
	local at = date.parse(("%s-%s-%sT%s:%s:%sZ"):format(day:sub(1, 4), day:sub(5, 6), day:sub(7), hour, minute, second))
	return at and { name = name, cluster_id = cluster_id, revision = math.tointeger(tonumber(revision)), at = at }, kind
end

local function older(a, b)
	if a.at ~= b.at then return a.at < b.at end
	return a.name < b.name
end

-- (waits) The backups that are kept, the oldest first; `whole`: both of its files are there
---@param store BackupStore
---@return Stored[]|nil, string?, Code?
function backup.list(store)
	local files, why, code = store.list()
	if not files then return nil, ("the backups in %s cannot be listed: %s"):format(store.what, why), code end
	local list, by_name = {}, {}
	for _, file in ipairs(files) do
		local one, kind = parse(file)
		if one then
			if not by_name[one.name] then
				by_name[one.name], list[#list + 1] = one, one
			end
			by_name[one.name][kind] = true
		end
	end
	for _, one in ipairs(list) do one.whole = one.db and one.json or false end
	table.sort(list, older)
	return list
end

-- The one with the highest revision.  Where that is not the newest, the cluster was lost since, and founded anew with
-- the same names and addresses, which give the same id.
local function fullest(list, cluster_id)
	local found
	for _, one in ipairs(list) do
		local mine = one.whole and one.cluster_id == cluster_id
		if mine and (not found or one.revision >= found.revision) then found = one end
	end
	return found
end

-- (waits) Removes what is older than the newest `keep` whole ones of a cluster; so one always stays.
local function prune(set, cluster_id)
	local list, why = backup.list(set.to)
	local whole, stays = 0, fullest(list or {}, cluster_id)
	for i = #(list or {}), 1, -1 do
		local one = list[i]
		local mine = one.cluster_id == cluster_id
		if mine and whole >= set.keep and one ~= stays then
			local ok = true
			for _, kind in ipairs { "json", "db" } do -- without the first it counts as none any more
				if ok and one[kind] then ok, why = set.to.remove(one.name .. "." .. kind) end
			end
			if ok then log.info(("the backup %s was removed, since %d newer ones are kept"):format(one.name, set.keep)) end
		elseif mine and one.whole then
			whole = whole + 1
		end
	end
	if why then log.warn("old backups could not be removed: " .. why) end
end

-- Taking one --------------------------------------------------------------------------------------

-- A member that says itself that it has a leader -> its status | nil, message, code
local function status_of(via)
	local said, why, code = gateway.call(via, "/maintenance/status", {})
	if not said then return nil, why, code end
	if type(said.header) ~= "table" or not said.leader or said.leader == "0" then
		return nil, via.endpoints[1] .. " has no leader: what it holds may be old", "quorum"
	end
	return said
end

local function once(text)
	return function()
		local given = text
		text = nil
		return given
	end
end

local function described(cluster, said, read, at)
	local members = json.list {}
	for i, member in ipairs(cluster.members) do
		members[i] = { id = etcd.hex(member.id), name = member.name, peer_urls = json.list(member.peer_urls) }
	end
	return {
		cluster_id = etcd.hex(cluster.id), revision = math.tointeger(tonumber(said.header.revision)) or 0,
		version = said.version or cluster.version, sha256 = read.sha256, size = read.size, members = members,
		taken = math.floor(at),
	}
end

-- (waits) Of one member -> name, Backup | nil, message, code
local function take_from(via, store, cluster)
	local said, why, code = status_of(via)
	if not said then return nil, why, code end
	local at = task.time()
	local name = ("%s-%020d-%s"):format(etcd.hex(cluster.id), tonumber(said.header.revision) or 0,
		os.date("!%Y%m%dT%H%M%SZ", math.floor(at)))
	local read <close> = snapshot.open(via, via.endpoints[1])
	local ok
	ok, why, code = store.put(name .. ".db", function(least) return read:read(least) end)
	local made = ok and described(cluster, said, read, at)
	if ok then ok, why, code = store.put(name .. ".json", once(json.encode(made) .. "\n")) end
	if not ok then return nil, why, code end
	return name, made
end

-- (waits) A backup of the cluster now, from a member that does not lead if there is one
-- -> name, Backup | nil, message, code
---@param set table  the policy's `backup`
---@param via Via
---@param cluster Cluster
---@return string|nil name, Backup|string, Code?
function backup.take(set, via, cluster)
	local name, made, code = nil, "no member of the cluster can be asked", "quorum"
	for i = #via.endpoints, 1, -1 do
		local one = { endpoints = { via.endpoints[i] }, api = via.api, tls = via.tls, login = via.login }
		for _ = 1, MACHINES do
			name, made, code = take_from(one, set.to, cluster)
			if code ~= "conflict" then break end
			task.sleep(1) -- another machine has taken one of the same revision within the same second
		end
		if name then break end
	end
	if not name then return nil, ("no backup was taken to %s: %s"):format(set.to.what, made), code end
	log.info(("the backup %s was taken to %s: %d bytes"):format(name, set.to.what, made.size))
	prune(set, made.cluster_id)
	return name, made
end

-- The keeper's ------------------------------------------------------------------------------------

-- (waits) Every machine shows when the last backup was taken.
local function tell(kept, f, last)
	local _, why = lease.tell(kept.seat, gateway.via(kept.run, f.cluster), last)
	if kept.run.once("told", why) then log.warn("the other machines do not know of the last backup: " .. why) end
end

-- (waits) A failure is told and counted, and stops nothing.
local function take(kept, f)
	local name, made = backup.take(kept.policy.backup, gateway.via(kept.run, f.cluster), f.cluster)
	if name then
		tell(kept, f, { taken = made.taken, size = made.size })
	else
		kept.counts.backup_failures = (kept.counts.backup_failures or 0) + 1
	end
	if kept.run.once("backup", not name and made or nil) then log.warn(made) end
	return name
end

-- Where all machines are replaced at once, they may found an empty cluster in the place of the one that was lost.
local function doubt(kept, f, other)
	for _, id in ipairs(kept.run.memory.journal.clusters) do
		if etcd.hex(id) == other.cluster_id then return end
	end
	if not kept.run.once("another's", other.name) then return end
	log.warn(("%s has no backup of cluster %s yet, and %s of another one: if that one was lost, and this one founded in "
		.. "its place, stop etcd on all machines and restore that backup"):format(kept.policy.backup.to.what,
		etcd.hex(f.cluster.id), other.name))
end

-- (waits) The newest of this cluster that is whole -> Stored?
local function newest(kept, f)
	local list, why = backup.list(kept.policy.backup.to)
	if kept.run.once("backups", why) then log.warn(why) end
	local other
	for i = #(list or {}), 1, -1 do
		if list[i].whole and list[i].cluster_id == etcd.hex(f.cluster.id) then return list[i] end
		other = other or list[i].whole and list[i] or nil
	end
	if other then doubt(kept, f, other) end
end

-- (waits) Takes a backup when the last one, whoever has taken it, is old enough.
---@param kept Kept
---@param f Facts
function backup.on_schedule(kept, f)
	local set = kept.policy.backup
	if not set or task.now() < (kept.backup_due or 0) then return end
	kept.backup_due = task.now() + math.min(RETRY, set.every)
	local last = newest(kept, f)
	local age = last and task.time() - last.at or set.every
	-- One from the future was taken by a clock that was ahead, and would have the next wait for that time.
	if age > -SKEW and age < set.every then
		kept.backup_due = task.now() + set.every - math.max(0, age)
		if not kept.seat.backup or kept.seat.backup.taken ~= last.at then tell(kept, f, { taken = last.at }) end
	elseif take(kept, f) then
		kept.backup_due = task.now() + set.every
	end
end

-- (waits) Takes the backup for which the removal of a member waits.
---@param kept Kept
---@param f Facts
function backup.before_removal(kept, f)
	local _, why, code = task.within(PATIENCE, take, kept, f)
	if code == "timeout" then log.warn(("the backup before a removal takes too long, and is given up: %s"):format(why)) end
end

return backup
