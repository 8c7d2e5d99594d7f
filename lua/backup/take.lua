-- take.lua - streams a snapshot from a member into the backup store.
-- SPDX-License-Identifier: MIT
local etcd = require "core.etcd"
local json = require "core.json"
local log = require "core.log"
local gateway = require "etcd.gateway"
local retention = require "backup.retention"
local snapshot = require "etcd.snapshot"
local task = require "util.task"

local backup = {}

local MACHINES = 7 -- that may take a backup at the same time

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
	retention.prune(set, made.cluster_id)
	return name, made
end

return backup
