-- Tells the lives of a cluster ID apart. A cluster that is lost and bootstrapped again with the same peer URLs and
-- token gets the same ID, and its revision may have passed the old one by the time of its first backup.
--
-- So the first backup of a life grants a lease with the cluster's ID and a random TTL of over a century, and each
-- backup records that TTL as its `life`. Unlike a key, a lease changes neither the keyspace nor the revision.
-- SPDX-License-Identifier: MIT
local crypto = require "core.crypto"
local database = require "etcd.storage.database"
local etcd = require "core.etcd"
local gateway = require "etcd.gateway"
local protobuf = require "etcd.protobuf"

local life = {}

local MIN_TTL = 4000000000 -- seconds; with 31 random bits added, still below etcd's maximum of 9e9
local UNMARKED = "unmarked" -- the cluster has no lease yet and cannot grant one, as under a NOSPACE alarm

local function lease_id(cluster_id)
	return tonumber(etcd.hex(cluster_id), 16) & math.maxinteger
end

local function granted_ttl(via, id)
	local response, message = gateway.call(via, "/lease/timetolive", { ID = id })
	if not response then return nil, message end
	return (tonumber(response.grantedTTL) or 0) > 0 and tostring(response.grantedTTL) or UNMARKED
end

---(waits) Returns the identifier of the cluster's current life.
---@param via Via
---@param cluster_id Id
---@return string? life, string? message
function life.current(via, cluster_id)
	local id = tostring(lease_id(cluster_id))
	local ttl, message = granted_ttl(via, id)
	if ttl ~= UNMARKED then return ttl, message end
	-- If another node is faster this fails, and both read the same TTL.
	gateway.call(via, "/lease/grant", { ID = id, TTL = tostring(MIN_TTL + (string.unpack("I4", crypto.random(4)) >> 1)) })
	return granted_ttl(via, id)
end

---Returns the life that the database of a stopped member records.
---@param path string
---@param cluster_id Id
---@return string
function life.stored(path, cluster_id)
	local wanted, ttl = string.pack(">i8", lease_id(cluster_id)), nil
	database.each(path, "lease", function(key, value)
		if key == wanted then ttl = (protobuf.decode(value) or {})[2] end
		return true
	end)
	return tostring(ttl or UNMARKED)
end

return life
