-- Tells the lives of a cluster apart. A cluster that is lost and bootstrapped again with the same peer URLs and token
-- gets the same cluster ID, and its revision may have passed the old one by the time of its first backup.
--
-- So the first backup of a life grants a lease with the cluster's ID and a random TTL of over a century, and each
-- backup records that TTL as its `life`. Unlike a key, a lease changes neither the keyspace nor the revision.
-- SPDX-License-Identifier: MIT
local check = require "util.check"
local crypto = require "core.crypto"
local etcd = require "core.etcd"
local gateway = require "etcd.gateway"
local metadata = require "backup.metadata"

local lives = {}

local MIN_TTL = 4000000000 -- seconds; with 31 random bits added, still below etcd's maximum of 9e9

---The life of a cluster that has no lease yet and cannot grant one, as under a NOSPACE alarm.
lives.UNMARKED = "unmarked"

local function granted_ttl(via, id)
	local response, message = gateway.call(via, "/lease/timetolive", { ID = id })
	if not response then return nil, message end
	return (tonumber(response.grantedTTL) or 0) > 0 and tostring(response.grantedTTL) or lives.UNMARKED
end

---(waits) Returns the identifier of the cluster's current life.
---@param via Via
---@param cluster_id Id
---@return string? life, string? message
function lives.current(via, cluster_id)
	local id = tostring(tonumber(etcd.hex(cluster_id), 16) & math.maxinteger)
	local life, message = granted_ttl(via, id)
	if life ~= lives.UNMARKED then return life, message end
	-- If another node is faster this fails, and both read the same TTL.
	gateway.call(via, "/lease/grant", { ID = id, TTL = tostring(MIN_TTL + (string.unpack("I4", crypto.random(4)) >> 1)) })
	return granted_ttl(via, id)
end

-- Retrying does not help with these errors, so the backup counts as one that records no life.
local PERMANENT = { parse = true, usage = true, missing = true, denied = true }

-- A stored list omits backups that were copied into the store later. Those of an earlier life sort first.
local function is_list_complete(store, older, last, life)
	for _, backup in ipairs(older) do
		if not last[backup.name] then return (metadata.read(store, backup) or {}).life == life end
	end
	return true
end

---(waits) Returns the names of the backups that may be the last of an earlier life. Each backup stores this list,
---because pruning deletes the neighbours that show where a life ended.
---@param store BackupStore
---@param older Stored[]  the cluster's complete backups before `current`, oldest first
---@param current {life: string?, revision: integer}
---@return string[]? names, string? message
function lives.last_backups(store, older, current)
	local last, exists = {}, {}
	for i, backup in ipairs(older) do
		exists[backup.name] = true
		if backup.revision > (older[i + 1] or current).revision then last[backup.name] = true end
	end
	-- Earlier releases record no life. The newest of a run of such backups is kept unless one life surrounds the run.
	local life, unknown, read_all = current.life, {}, false
	for i = #older, 1, -1 do
		local name = older[i].name
		local meta, message, code = metadata.read(store, older[i])
		if meta == nil and not PERMANENT[code] then return nil, message end
		if meta and meta.life then
			if meta.life ~= life then last[name], last[unknown.valid or name], last[unknown.any or name] = true, true, true end
			life, unknown = meta.life, {}
			for _, inherited in ipairs(meta.protected or {}) do last[inherited] = exists[inherited] end
			if meta.protected and life == current.life and not read_all then
				if is_list_complete(store, older, last, life) then break end
				read_all = true
			end
		else
			unknown.any, unknown.valid = unknown.any or name, unknown.valid or meta and name or nil
		end
	end
	for _, name in pairs(unknown) do last[name] = true end
	return check.sorted(last)
end

return lives
