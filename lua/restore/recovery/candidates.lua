-- Finds the nodes that may have the newest log of a cluster without quorum.
-- SPDX-License-Identifier: MIT
local clusters = require "facts.clusters"
local database = require "etcd.storage.database"
local known_members = require "reconcile.observe.known_members"
local ranking = require "restore.recovery.ranking"
local stored_alarms = require "restore.stored_alarms"
local tables = require "util.tables"

local candidates = {}

---@class Candidate : RaftProgress
---@field name string
---@field mine boolean?
---@field probe Probe?  of another node that has reported its progress

local function candidate(progress, fields)
	for key, value in pairs(progress or {}) do fields[key] = value end
	return fields
end

-- A restarted etcd serves older lists while it replays its WAL. The stored lists count as far as they agree, because
-- either may have former members.
local function member_count(run, f)
	local served = (tables.find(f.clusters, "id", f.data_dir.cluster_id) or {}).members or {}
	local stored = database.members(run.place.database)
	if not served[1] then return #stored end
	return math.max(#served, math.min(#stored, #(known_members.recall(run, f.data_dir.cluster_id) or {})))
end

-- In a smaller cluster, a second survivor restores quorum. The advice is then to start it, not to compare it.
local function needs_more_than_two(run, f)
	return clusters.majority(member_count(run, f)) > 2
end

local function is_corrupt(run, probe)
	local id = probe.member_id or (tables.find(probe.members, "name", probe.name) or {}).id
	return (stored_alarms.corrupt(run.place.database) or {})[id]
end

-- Returns the probes of the other nodes. One that is probed at several addresses counts once.
local function peers(f)
	local by_name = {}
	for _, key in ipairs(tables.sorted(f.probes)) do
		local probe = f.probes[key]
		local name = probe.name or key
		local is_peer = probe.peer_url ~= f.me.peer_urls[1] and (name ~= f.me.name or clusters.instance(f.inventory, key))
		if is_peer and not (probe.progress or {}).blank and not clusters.of_data(by_name[name] or {}) then
			by_name[name] = probe
		end
	end
	return by_name
end

---Returns the nodes that may have usable data and are not known to be behind, in the order of `ranking.sort`.
---@param run Run
---@param f Facts  of a survey
---@param usable boolean?  this node's data is
---@return Candidate[]
function candidates.find(run, f, usable)
	local own = { name = f.me.name or "this node", mine = true, ceiling = f.recovery.ceiling }
	local list = { usable and candidate(f.recovery.progress, own) or nil }
	for name, probe in pairs(peers(f)) do
		if clusters.of_data(probe) == f.data_dir.cluster_id and not is_corrupt(run, probe) then
			table.insert(list, candidate(probe.progress, { name = name, probe = probe }))
		elseif not clusters.of_data(probe) and needs_more_than_two(run, f) then
			table.insert(list, { name = name })
		end
	end
	ranking.sort(list)
	return ranking.newest(list)
end

---Returns the names of the candidates if there are several, so that only their WALs show which is the newest.
---@param list Candidate[]
---@return string?
function candidates.undecided(list)
	local names = {}
	for i, one in ipairs(list) do names[i] = one.name end
	return names[2] and table.concat(names, ", ")
end

return candidates
