-- lease.lua - a key in the cluster that one node holds at a time, under an etcd lease. Its value is a JSON object.
--
-- Holding the key proves nothing: a suspended node may act after its lease has expired, and a membership change cannot
-- be tied to the key. The safety gate still decides what is safe. The holder judges expiry by its own clock, which it
-- reads before each request.
-- SPDX-License-Identifier: MIT
local crypto = require "core.crypto"
local json = require "core.json"
local task = require "core.task"
local format = require "util.format"
local gateway = require "etcd.gateway"

---@class Lease
---@field name string  of this node
---@field seconds integer  the TTL to request
---@field key string  in base64
---@field id string?  of the etcd lease; nil unless this node holds the key, as are the next two
---@field revision string?  at which the key was created, which tells this holder from an earlier one
---@field till number?  monotonic time until which the key is certainly held

local lease = {}

local MARGIN = 0.2 -- the fraction of the TTL by which the holder gives up before etcd does

-- etcd before 3.6 rejects an unknown field here and later versions drop it; a comparison without a target always holds.
local function created(key, revision)
	return json.list { { key = key, target = "CREATE", result = "EQUAL", create_revision = revision } }
end

local function put(key, value, id)
	return json.list { { request_put = { key = key, value = crypto.base64(json.encode(value)), lease = id } } }
end

local function forget(seat)
	seat.id, seat.revision, seat.till = nil, nil, nil
end

local function extend(seat, requested, seconds)
	seat.till = requested + seconds * (1 - MARGIN)
end

---Returns the key `name` below keep.prefix, in base64.
---@param keep {prefix: string}
---@param name string
---@return string
function lease.key(keep, name)
	return crypto.base64(keep.prefix .. name)
end

---Describes the key `name` below keep.prefix. Makes no request.
---@param keep {lease: integer, prefix: string}
---@param name string
---@return Lease
function lease.new(keep, name)
	return { name = "", seconds = keep.lease, key = lease.key(keep, name) }
end

---Returns a lease ID that every node derives from the same string.
---@param text string
---@return string
function lease.derived_id(text)
	return tostring(string.unpack(">i8", crypto.sha256(text)) & math.maxinteger)
end

---Returns the TTL with which a lease was granted, or 0 if etcd does not have it. (waits)
---@param via Via
---@param id string
---@return integer?, string?
function lease.granted(via, id)
	local response, message = gateway.call(via, "/lease/timetolive", { ID = id }, { repeatable = true })
	return response and (math.tointeger(tonumber(response.grantedTTL)) or 0), message
end

---Returns whether etcd has a lease. (waits)
---@param via Via
---@param id string
---@return boolean?, string?
function lease.exists(via, id)
	local seconds, message = lease.granted(via, id)
	return seconds and seconds > 0, message
end

---Returns whether this node holds the key, judging by the local clock.
---@param seat Lease
---@return boolean
function lease.held(seat)
	return seat.till ~= nil and task.now() < seat.till
end

---Reads one of our keys. Returns its value, or false if it does not exist, and its lease ID. (waits)
---@param via Via
---@param key string  in base64
---@return table|false|nil, string?, Code?
---@return integer? status  the HTTP status of a failure
function lease.read(via, key)
	local range, message, code, status = gateway.call(via, "/kv/range", { key = key })
	if not range then return nil, message, code, status end
	local pair = range.kvs and range.kvs[1]
	if not pair then return false end
	local text = type(pair.value) == "string" and crypto.unbase64(pair.value)
	local value = text and json.decode(text)
	if type(value) ~= "table" then value = {} end
	local ok
	ok, message, code = format.check(value, "etcd key " .. crypto.unbase64(key))
	if not ok then return nil, message, code end
	return value, pair.lease
end

---Creates the key. Returns false if another node holds it. (waits)
---@param seat Lease
---@param via Via
---@param value table?  default: this node's name
---@return boolean?, string?, Code?
function lease.take(seat, via, value)
	local requested = task.now()
	local granted, message, code = gateway.call(via, "/lease/grant", { TTL = seat.seconds })
	if not granted then return nil, message, code end
	local won
	won, message, code = gateway.call(via, "/kv/txn", {
		compare = created(seat.key, 0),
		success = put(seat.key, value or { name = seat.name }, granted.ID),
	})
	if won and won.succeeded then
		seat.id, seat.revision = granted.ID, won.header.revision
		extend(seat, requested, tonumber(granted.TTL) or seat.seconds)
		return true
	end
	gateway.call(via, "/lease/revoke", { ID = granted.ID })
	if not won then return nil, message, code end
	return false
end

---Renews the lease. Returns false if it has expired. After an error the key is held for as long as before. (waits)
---@param seat Lease
---@param via Via
---@return boolean?, string?, Code?
function lease.renew(seat, via)
	local requested = task.now()
	local response, message, code = gateway.call(via, "/lease/keepalive", { ID = seat.id })
	if not response then return nil, message, code end
	local seconds = type(response.result) == "table" and tonumber(response.result.TTL) or 0
	if seconds > 0 then extend(seat, requested, seconds) else forget(seat) end
	return seconds > 0
end

---Revokes the lease, so that the next holder need not wait for it to expire. (waits)
---@param seat Lease
---@param via Via
function lease.leave(seat, via)
	local id = seat.id
	forget(seat)
	if id then gateway.call(via, "/lease/revoke", { ID = id }) end
end

---Writes a key in a transaction that etcd accepts only from the holder. Returns false if this node is not. (waits)
---@param seat Lease
---@param via Via
---@param key string  in base64; the held key stays under its lease, and any other outlives it
---@param value table?  nil deletes the key
---@return boolean?, string?, Code?
function lease.write(seat, via, key, value)
	if not seat.revision then return false end -- a comparison without it would hold if nobody has the key
	local response, message, code = gateway.call(via, "/kv/txn", {
		compare = created(seat.key, seat.revision),
		success = value and put(key, value, key == seat.key and seat.id or nil)
			or json.list { { request_delete_range = { key = key } } },
	})
	if not response then return nil, message, code end
	if not response.succeeded then forget(seat) end
	return response.succeeded == true
end

return lease
