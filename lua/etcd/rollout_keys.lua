-- rollout_keys.lua - the keys "rollout/MEMBER", through which a node tells the others that it is waiting to
-- restart, that its restart has yet to succeed, or that a change has failed on it. They have no lease: a failure must
-- outlast the supervisor that saw it. Earlier releases read "restarting" as "pending".
-- SPDX-License-Identifier: MIT
local crypto = require "core.crypto"
local etcd = require "core.etcd"
local json = require "core.json"
local gateway = require "etcd.gateway"
local lease = require "etcd.lease"

---@class RolloutStatus
---@field state "pending"|"restarting"|"failed"
---@field reason string?

local rollout_keys = {}

local function key_of(keep, member)
	return lease.key(keep, "rollout/" .. etcd.hex(member))
end

---(waits) Returns a member's status, or false if it has none.
---@param via Via
---@param keep {prefix: string}
---@param member Id
---@return RolloutStatus|false|nil, string?, Code?
function rollout_keys.read(via, keep, member)
	local value, message, code = lease.read(via, key_of(keep, member))
	if value == nil then return nil, message, code end
	return value and { state = value.state, reason = type(value.reason) == "string" and value.reason or nil }
end

---(waits) Sets or removes a member's status. Writes only if it differs.
---@param via Via
---@param keep {prefix: string}
---@param member Id
---@param status RolloutStatus|false
---@return true?, string?, Code?
function rollout_keys.write(via, keep, member, status)
	local current, message, code = rollout_keys.read(via, keep, member)
	if current == nil then return nil, message, code end
	if json.encode(current) == json.encode(status) then return true end
	local response
	response, message, code = gateway.call(via, status and "/kv/put" or "/kv/deleterange",
		{ key = key_of(keep, member), value = status and crypto.base64(json.encode(status)) or nil })
	return response and true, message, code
end

return rollout_keys
