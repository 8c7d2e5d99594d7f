-- The key "token", in which the coordinator records a digest of its `etcd.token`. It has no lease, because a member's
-- place becomes free at the very moment when the coordinator may be gone too.
-- SPDX-License-Identifier: MIT
local crypto = require "core.crypto"
local etcd = require "core.etcd"
local lease = require "etcd.lease"

local token_record = {}

---Returns the digest of this node's token, or nil if that is unknown.
---@param me {token: string?}
---@return string?
function token_record.digest(me)
	return (me.token or "") ~= "" and crypto.hex(crypto.sha256(me.token)) or nil
end

---(waits) Returns the recorded digest, or false if there is none. A record that came with a restore does not count.
---@param via Via
---@param keep {lease: integer, prefix: string}
---@param cluster_id Id
---@return string|false|nil, string?, Code?, integer? status  the HTTP status of a failure
function token_record.read(via, keep, cluster_id)
	local value, message, code, status = lease.read(via, lease.key(keep, "token"))
	if value == nil then return nil, message, code, status end
	return value and value.cluster_id == etcd.hex(cluster_id) and type(value.sha256) == "string"
		and value.sha256:match "^%x+$" or false
end

---Returns whether a failed `read` may succeed if it is repeated.
---@param code Code?
---@param status integer?
---@return boolean
function token_record.is_transient(code, status)
	return code == "timeout" or code == "unreachable" or code == "refused" or status == 503 or status == 504
end

---(waits) Records a digest unless it is there already. Returns false if this node is not the coordinator.
---@param seat Seat
---@param via Via
---@param keep {lease: integer, prefix: string}
---@param cluster_id Id
---@param digest string
---@return boolean?
function token_record.write(seat, via, keep, cluster_id, digest)
	local recorded = token_record.read(via, keep, cluster_id)
	if recorded == nil then return nil end
	return recorded == digest
		or (lease.write(seat, via, lease.key(keep, "token"), { cluster_id = etcd.hex(cluster_id), sha256 = digest }))
end

return token_record
