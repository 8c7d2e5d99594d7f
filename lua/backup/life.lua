-- Tells the lives of a cluster ID apart. A cluster that is lost and bootstrapped again with the same peer URLs and
-- token gets the same ID, and its revision may have passed the old one by the time of its first backup.
--
-- So the first backup of a life grants a lease with the cluster's ID and a random TTL of over a century, and each
-- backup records that TTL as its `life`. Unlike a key, a lease changes neither the keyspace nor the revision.
-- backup/archive/continuity.lua grants the lease again if a client has revoked it.
-- SPDX-License-Identifier: MIT
local crypto = require "core.crypto"
local database = require "etcd.storage.database"
local etcd = require "core.etcd"
local gateway = require "etcd.gateway"
local protobuf = require "etcd.protobuf"

local life = {}

local MIN_TTL = 4000000000 -- seconds; with 31 random bits added, still below etcd's maximum of 9e9
life.UNMARKED = "unmarked" -- the cluster has no such lease; under a NOSPACE alarm it cannot grant one

local function lease_id(cluster_id)
	return tonumber(etcd.hex(cluster_id), 16) & math.maxinteger
end

---(waits) Returns the life that the cluster's lease records, or life.UNMARKED.
---@param via Via
---@param cluster_id Id
---@return string? life, string? message
function life.read(via, cluster_id)
	local response, message = gateway.call(via, "/lease/timetolive", { ID = tostring(lease_id(cluster_id)) })
	if not response then return nil, message end
	return (tonumber(response.grantedTTL) or 0) > 0 and tostring(response.grantedTTL) or life.UNMARKED
end

---(waits) Grants the lease, and returns the cluster's life. If another node is faster, that is the one that it chose.
---@param via Via
---@param cluster_id Id
---@param known string?  the life to continue; the default is a new one
---@return string? life, string? message
function life.grant(via, cluster_id, known)
	local ttl = known or tostring(MIN_TTL + (string.unpack("I4", crypto.random(4)) >> 1))
	gateway.call(via, "/lease/grant", { ID = tostring(lease_id(cluster_id)), TTL = ttl })
	local granted, message = life.read(via, cluster_id)
	return granted == life.UNMARKED and known or granted, message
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
	return tostring(ttl or life.UNMARKED)
end

return life
