-- lease.lua - the keeper's seat: one key in the kept cluster, under a lease, which one machine has at a time.  Its
-- value says who the keeper is and when the last backup was taken, so every machine that looks at the seat knows both.
--
-- The seat keeps two keepers from getting into each other's way.  It is no proof: a machine that was suspended may act
-- after it has lost it, and a change of the membership cannot be tied to the key.  So what is safe is still for the
-- gate to say.  What this machine believes of its seat it believes by its own clock, read before each question.
-- SPDX-License-Identifier: MIT
local crypto = require "core.crypto"
local json = require "core.json"
local task = require "core.task"
local format = require "util.format"
local gateway = require "etcd.gateway"

local lease = {}

local CLOCK_SKEW = 300 -- seconds tolerated between nodes
local MARGIN = 0.2 -- of a lease's time, by which it is taken for lost earlier than etcd does

-- etcd before 3.6 refuses a word that it does not know here, later ones drop it, and a comparison that lacks its target
-- holds always.  So these words stand in this one place.
local function created(key, revision)
	return json.list { { key = key, target = "CREATE", result = "EQUAL", create_revision = revision } }
end

local function put(key, value, id)
	return json.list { { request_put = { key = key, value = crypto.base64(json.encode(value)), lease = id } } }
end

-- A seat that nobody was asked about yet.
---@param keep table  the policy's
---@param name string?  of the seat: "keeper" unless given
---@return Seat
function lease.new(keep, name)
	return {
		name = "", seconds = keep.lease, key = crypto.base64(keep.prefix .. (name or "keeper")),
		intent = crypto.base64(keep.prefix .. "change"),
	}
end

-- Whether this machine has the seat, as far as it can know without asking.
---@param seat Seat
---@return boolean
function lease.held(seat)
	return seat.till ~= nil and task.now() < seat.till
end

local function forget(seat)
	seat.id, seat.revision, seat.till = nil, nil, nil
end

local function believe(seat, asked, seconds)
	seat.till = asked + seconds * (1 - MARGIN)
end

-- The value of a key that a range gave -> table | nil where there is no such key
local function value_of(range)
	local pair = range and range.kvs and range.kvs[1]
	local text = pair and type(pair.value) == "string" and crypto.unbase64(pair.value)
	local value = text and json.decode(text)
	return pair and (type(value) == "table" and value or {})
end

-- A whole number as it may stand on a page, whoever has written it into etcd.
local function count(value)
	return math.type(value) == "integer" and value >= 0 and value < 1 << 48 and value or nil
end

-- Notes a backup unless a newer one is known. One dated in the future is ignored, or it would hide that
-- backups have stopped.
---@param seat Seat
---@param last any  a LastBackup, not yet validated
function lease.learn(seat, last)
	if type(last) ~= "table" or not count(last.taken) or last.taken > task.time() + CLOCK_SKEW then return end
	local known, size = seat.backup, count(last.size)
	if known and known.taken == last.taken and (known.size or not size) then return end
	if known and known.taken > last.taken and known.taken < task.time() + CLOCK_SKEW then return end
	local name = type(last.name) == "string" and last.name:match "^[%w.-]+$" or nil
	seat.backup = { taken = last.taken, size = size, name = name }
end

-- (waits) Reads one of our keys. Returns its value, or false if it does not exist, and its lease ID.
function lease.read(via, key)
	local range, why, code = gateway.call(via, "/kv/range", { key = key })
	if not range then return nil, why, code end
	local value = value_of(range)
	if not value then return false end
	local ok
	ok, why, code = format.check(value, "etcd key " .. crypto.unbase64(key))
	if not ok then return nil, why, code end
	return value, range.kvs[1].lease
end

-- (waits) Who has the seat -> true, name; nobody: true | nil, message, code
---@param seat Seat
---@param via Via
function lease.look(seat, via)
	local value, why, code = lease.read(via, seat.key)
	if value == nil then return nil, why, code end
	seat.holder = value and (type(value.name) == "string" and value.name or "unknown") or nil
	lease.learn(seat, value and value.backup)
	return true, seat.holder
end

-- (waits) Takes the seat, if nobody has it -> whether | nil, message, code
---@param seat Seat
---@param via Via
---@param value table?  of the key; default: this node's name and the last backup
function lease.take(seat, via, value)
	local asked = task.now()
	local granted, why, code = gateway.call(via, "/lease/grant", { TTL = seat.seconds })
	if not granted then return nil, why, code end
	local won
	won, why, code = gateway.call(via, "/kv/txn", {
		compare = created(seat.key, 0),
		success = put(seat.key, value or { name = seat.name, backup = seat.backup }, granted.ID),
	})
	if won and won.succeeded then
		seat.id, seat.revision, seat.holder = granted.ID, won.header.revision, seat.name
		believe(seat, asked, tonumber(granted.TTL) or seat.seconds)
		return true
	end
	gateway.call(via, "/lease/revoke", { ID = granted.ID })
	if not won then return nil, why, code end
	return false
end

-- (waits) Keeps the seat -> whether | nil, message, code: not known, and it is held for as long as it was before
---@param seat Seat
---@param via Via
function lease.renew(seat, via)
	local asked = task.now()
	local answer, why, code = gateway.call(via, "/lease/keepalive", { ID = seat.id })
	if not answer then return nil, why, code end
	local seconds = type(answer.result) == "table" and tonumber(answer.result.TTL) or 0
	if seconds > 0 then believe(seat, asked, seconds) else forget(seat) end
	return seconds > 0
end

-- (waits) Gives the seat up, so that the next keeper need not wait for its end.
---@param seat Seat
---@param via Via
function lease.leave(seat, via)
	local id = seat.id
	forget(seat)
	if id then gateway.call(via, "/lease/revoke", { ID = id }) end
end

-- (waits) Gives up what this machine had when its supervisor was killed, and nobody else can have before its end.
---@param seat {key: string, name: string?}
---@param via Via
function lease.resign(seat, via)
	local value, id = lease.read(via, seat.key)
	if value and value.name == seat.name then gateway.call(via, "/lease/revoke", { ID = id }) end
end

-- (waits) A change of keys that etcd allows only to the machine that has the seat -> whether | nil, message, code
local function fenced(seat, via, change)
	if not seat.revision then return false end -- a comparison without it would hold where nobody has the seat
	local compare = created(seat.key, seat.revision)
	local answer, why, code = gateway.call(via, "/kv/txn", { compare = compare, success = change })
	if not answer then return nil, why, code end
	if not answer.succeeded then forget(seat) end
	return answer.succeeded == true
end

-- (waits) Writes down when the last backup was taken -> whether | nil, message, code
---@param seat Seat
---@param via Via
---@param last LastBackup
function lease.tell(seat, via, last)
	seat.backup = last
	local ok, why, code = fenced(seat, via, put(seat.key, { name = seat.name, backup = last }, seat.id))
	if ok then seat.published = last end
	return ok, why, code
end

-- (waits) Writes down what is about to be done; nil: it is done -> whether | nil, message, code
---@param seat Seat
---@param via Via
---@param intent {action: string, member: Id}?
function lease.intend(seat, via, intent)
	local change = intent and put(seat.intent, { action = intent.action, member = intent.member, by = seat.name })
		or json.list { { request_delete_range = { key = seat.intent } } }
	return fenced(seat, via, change)
end

-- (waits) What a keeper had begun to do and has not said to be done -> table | false: nothing | nil, message, code
---@param seat Seat
---@param via Via
function lease.begun(seat, via)
	local value, why, code = lease.read(via, seat.intent)
	if value == nil then return nil, why, code end
	return value
end

return lease
