-- Tells the lives of a cluster ID apart. A cluster that is lost and bootstrapped again with the same peer URLs and
-- token gets the same ID, and its revision may have passed the old one by the time of its first backup.
--
-- So the first backup of a life grants a lease with the cluster's ID and a random TTL of over a century, and each
-- backup records that TTL as its `life`. Unlike a key, a lease changes neither the keyspace nor the revision.
-- SPDX-License-Identifier: MIT
local crypto = require "core.crypto"
local etcd = require "core.etcd"
local gateway = require "etcd.gateway"

local life = {}

local MIN_TTL = 4000000000 -- seconds; with 31 random bits added, still below etcd's maximum of 9e9
local UNMARKED = "unmarked" -- the cluster has no lease yet and cannot grant one, as under a NOSPACE alarm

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
	local id = tostring(tonumber(etcd.hex(cluster_id), 16) & math.maxinteger)
	local ttl, message = granted_ttl(via, id)
	if ttl ~= UNMARKED then return ttl, message end
	-- If another node is faster this fails, and both read the same TTL.
	gateway.call(via, "/lease/grant", { ID = id, TTL = tostring(MIN_TTL + (string.unpack("I4", crypto.random(4)) >> 1)) })
	return granted_ttl(via, id)
end

return life
