-- verify_keys.lua - the keys through which supervisors share a comparison of hashes. The leased key "verify" lets one
-- node hash at a time, and "verified" holds the last comparison in which all voters agreed.
-- SPDX-License-Identifier: MIT
local crypto = require "core.crypto"
local json = require "core.json"
local task = require "core.task"
local cleanup = require "util.cleanup"
local gateway = require "etcd.gateway"
local lease = require "etcd.lease"

---@class Agreement
---@field at_ms integer  Unix time in milliseconds at which the comparison ended
---@field revision integer  the cluster's, before the first member was hashed
---@field digests table<Id, string>

---@class VerifyLock
---@field revision integer  at which it was taken

local verify_keys = {}

local function keep_alive(seat, via)
	while seat.id do
		task.sleep(seat.seconds / 3)
		lease.renew(seat, via)
	end
end

---(waits) Takes the lock, which is renewed until it is closed. Returns false if another node has it.
---@param via Via
---@param keep {prefix: string, lease: integer}
---@param name string  of this node
---@return VerifyLock|false|nil, string?, Code?
function verify_keys.lock(via, keep, name)
	local seat = lease.new(keep, "verify")
	local holder, message, code = lease.read(via, seat.key)
	if holder == nil then return nil, message, code end
	if holder then return false end
	local taken
	taken, message, code = lease.take(seat, via, { name = name })
	if not taken then return taken, message, code end
	local renewal = task.spawn(keep_alive, seat, via)
	local lock = setmetatable({ revision = math.tointeger(tonumber(seat.revision)) }, { __close = function()
		renewal:cancel()
		cleanup.task(function() lease.leave(seat, via) end)
	end })
	return lock
end

---(waits) Returns the last agreement, or nil if there is none or it cannot be read.
---@param via Via
---@param keep {prefix: string}
---@return Agreement?
function verify_keys.read(via, keep)
	local value = lease.read(via, lease.key(keep, "verified"))
	local valid = value and math.type(value.at_ms) and math.type(value.revision) and type(value.digests) == "table"
	return valid and value or nil
end

---(waits) Publishes an agreement. If that fails, the other nodes compare for themselves.
---@param via Via
---@param keep {prefix: string}
---@param agreement Agreement
function verify_keys.write(via, keep, agreement)
	gateway.call(via, "/kv/put", { key = lease.key(keep, "verified"), value = crypto.base64(json.encode(agreement)) })
end

return verify_keys
