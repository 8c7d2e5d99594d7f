-- election.lua - the coordinator's keys. The leased key "keeper" names the coordinator and the last backup. The key
-- "change" records the membership change that a coordinator is about to make, and outlives its lease. A node that
-- could replace a coordinator that has lost the backup store or the instance list holds the leased key "keeper-offer".
-- SPDX-License-Identifier: MIT
local task = require "core.task"
local gateway = require "etcd.gateway"
local lease = require "etcd.lease"

local election = { held = lease.held, renew = lease.renew, leave = lease.leave }

local CLOCK_SKEW = 300 -- seconds tolerated between nodes

---Returns this node's view of the election. Makes no request.
---@param keep {lease: integer, prefix: string}
---@return Seat
function election.new(keep)
	local seat = lease.new(keep, "keeper") --[[@as Seat]]
	seat.offer = lease.new(keep, "keeper-offer")
	seat.intent = lease.key(keep, "change")
	return seat
end

-- Any etcd client can write the key, and its numbers reach the status page.
local function count(value)
	return math.type(value) == "integer" and value >= 0 and value < 1 << 48 and value or nil
end

---Notes a backup unless a newer one is known. One dated in the future is ignored, or it would hide that backups have
---stopped.
---@param seat Seat
---@param last any  a LastBackup, not yet validated
function election.learn(seat, last)
	if type(last) ~= "table" or not count(last.taken) or last.taken > task.time() + CLOCK_SKEW then return end
	local known, size = seat.backup, count(last.size)
	if known and known.taken == last.taken and (known.size or not size) then return end
	if known and known.taken > last.taken and known.taken < task.time() + CLOCK_SKEW then return end
	local name = type(last.name) == "string" and last.name:match "^[%w.-]+$" or nil
	seat.backup = { taken = last.taken, size = size, name = name }
end

---Reads the coordinator's key. Returns true and the coordinator's name, if there is one. (waits)
---@param seat Seat
---@param via Via
---@return true?, string?, Code?
function election.look(seat, via)
	local value, message, code = lease.read(via, seat.key)
	if value == nil then return nil, message, code end
	seat.holder = value and (type(value.name) == "string" and value.name or "unknown") or nil
	seat.lost = value and (value.store_lost == true and "store" or value.list_lost == true and "list") or nil
	seat.backs_up = value and value.backs_up == true
	election.learn(seat, value and value.backup)
	return true, seat.holder
end

---Makes this node the coordinator. Returns false if another node is. (waits)
---@param seat Seat
---@param via Via
---@return boolean?, string?, Code?
function election.take(seat, via)
	local won, message, code = lease.take(seat, via, { name = seat.name, backup = seat.backup })
	if won then seat.holder, seat.lost = seat.name, nil end
	return won, message, code
end

---Revokes the lease that a killed supervisor left in this name. (waits)
---@param seat {key: string, name: string?}
---@param via Via
function election.resign(seat, via)
	local value, id = lease.read(via, seat.key)
	if value and value.name == seat.name then gateway.call(via, "/lease/revoke", { ID = id }) end
end

local function value_of(seat)
	return { name = seat.name, backup = seat.backup, store_lost = seat.lost == "store" or nil,
		list_lost = seat.lost == "list" or nil, backs_up = seat.lost == "list" and seat.backs_up or nil }
end

---Publishes the last backup. Returns false if this node is not the coordinator. (waits)
---@param seat Seat
---@param via Via
---@param last LastBackup
---@return boolean?, string?, Code?
function election.tell(seat, via, last)
	seat.backup = last
	local ok, message, code = lease.write(seat, via, seat.key, value_of(seat))
	if ok then seat.published = last end
	return ok, message, code
end

---Asks the other nodes for an offer, or withdraws that. Returns false if this node is not the coordinator. (waits)
---@param seat Seat
---@param via Via
---@param lost "store"|"list"|nil  what a replacement must have
---@param backs_up boolean  it must also take over the backups
---@return boolean?, string?, Code?
function election.invite(seat, via, lost, backs_up)
	if lost == seat.lost and (not lost or backs_up == seat.backs_up) then return true end
	local was_lost, backed_up = seat.lost, seat.backs_up
	seat.lost, seat.backs_up = lost, backs_up
	local ok, message, code = lease.write(seat, via, seat.key, value_of(seat))
	if not ok then seat.lost, seat.backs_up = was_lost, backed_up end
	return ok, message, code
end

---Offers to become the coordinator, until the offer's lease expires. Returns false if there is an offer. (waits)
---@param seat Seat
---@param via Via
---@return boolean?, string?, Code?
function election.offer(seat, via)
	return lease.take(seat.offer, via, { name = seat.name })
end

---Returns the name of the node that offers to become the coordinator, if that can be read. (waits)
---@param seat Seat
---@param via Via
---@return string?
function election.offered(seat, via)
	local value = lease.read(via, seat.offer.key)
	return value and type(value.name) == "string" and value.name or nil
end

---Records a change that is about to be made. Returns false if this node is not the coordinator. (waits)
---@param seat Seat
---@param via Via
---@param intent {action: string, member: Id}?  nil once the change is done
---@return boolean?, string?, Code?
function election.intend(seat, via, intent)
	local record = intent and { action = intent.action, member = intent.member, by = seat.name }
	return lease.write(seat, via, seat.intent, record)
end

---Returns the Raft term, and whether any node holds the coordinator's key, both from one linearizable read. (waits)
---@param seat Seat
---@param via Via
---@return {term: string, taken: boolean}?, string?, Code?
function election.standing(seat, via)
	local range, message, code = gateway.call(via, "/kv/range", { key = seat.key })
	if not range then return nil, message, code end
	return { term = range.header.raft_term, taken = range.kvs ~= nil and range.kvs[1] ~= nil }
end

---Returns whether the coordinator's key was created by this revision. (waits)
---@param seat Seat
---@param via Via
---@param revision integer
---@return boolean
function election.predates(seat, via, revision)
	local range = gateway.call(via, "/kv/range", { key = seat.key })
	local created = range and range.kvs and range.kvs[1] and tonumber(range.kvs[1].create_revision)
	return created ~= nil and created <= revision
end

---Returns the change that a coordinator recorded and has not finished, or false. (waits)
---@param seat Seat
---@param via Via
---@return table|false|nil, string?, Code?
function election.begun(seat, via)
	local value, message, code = lease.read(via, seat.intent)
	if value == nil then return nil, message, code end
	return value
end

return election
