-- update.lua - talking to the server that keeps a zone: signed questions, and dynamic updates (RFC 2136).
--
-- Both go over TCP and bear the signature of a key that the server knows (TSIG, RFC 8945), where there is
-- one.  An update says what it was made from; where that is no longer so the server changes nothing.
-- SPDX-License-Identifier: MIT
local crypto = require "core.crypto"
local dns = require "core.dns"
local key_file = require "cloud.dns.key_file"
local message = require "cloud.dns.message"
local task = require "core.task"

local update = {}

local OPCODE_UPDATE = 5 << 11
local FUDGE = 300 -- seconds that both clocks may differ
local NXDOMAIN, BADTIME = 3, 18
-- Each is queried by itself, because the response to ANY may hold just one record set (RFC 8482). CNAME comes first:
-- an alias has no other records, and a query for another type would follow it.
local RECORD_TYPES = { "CNAME", "A", "AAAA", "SRV", "TXT", "NS", "SOA" }
local ALGORITHMS = { ["hmac-sha256"] = "sha256", ["hmac-sha512"] = "sha512" }
local REASONS = {
	[16] = "the name server rejected the TSIG signature (BADSIG); "
		.. "check the secret in the file named by the option `key_file`",
	[17] = "the name server does not know the TSIG key (BADKEY); "
		.. "check the key name and algorithm in the file named by the option `key_file`",
	[BADTIME] = "too much clock skew between this node and the name server (BADTIME); synchronize their clocks",
}

update.key = key_file.read

-- Signatures ------------------------------------------------------------------------------------

local function digest(key, before, bytes, stamp)
	local variables = message.name(key.name) .. (">I2I4"):pack(message.classes.ANY, 0) .. message.name(key.algorithm)
		.. (">I6I2I2s2"):pack(stamp.time, stamp.fudge, stamp.error, stamp.other)
	local all = (before and (">s2"):pack(before) or "") .. bytes .. variables
	return crypto.hmac(key.secret, all, ALGORITHMS[key.algorithm])
end

-- The message with its signature as last record -> bytes, signature
local function sign(bytes, key, now)
	local stamp = { time = now, fudge = FUDGE, error = 0, other = "" }
	local mac, id, count = digest(key, nil, bytes, stamp), bytes:sub(1, 2), (">I2"):unpack(bytes, 11)
	local data = message.name(key.algorithm) .. (">I6I2s2"):pack(now, FUDGE, mac) .. id .. (">I2s2"):pack(0, "")
	local record = message.name(key.name) .. (">I2I2I4s2"):pack(message.types.TSIG, message.classes.ANY, 0, data)
	return bytes:sub(1, 10) .. (">I2"):pack(count + 1) .. bytes:sub(13) .. record, mac
end

-- The fields of a signature, which stands at the end of a message.
local function read_stamp(bytes, record)
	local stamp, at = {}, select(2, message.read_name(bytes, #bytes - #record.data + 1))
	stamp.time, stamp.fudge, stamp.mac, stamp.id, stamp.error, stamp.other = (">I6I2s2I2I2s2"):unpack(bytes, at)
	return stamp
end

-- Whether the answer is from somebody who knows the key -> true | nil, message, code, the server's time
local function verify(bytes, m, key, mac)
	local record = m.additional[#m.additional]
	local fine, stamp = pcall(read_stamp, bytes, record or {})
	if not fine or record.type ~= "TSIG" then
		return nil, "the DNS response is not signed; check that the name server has the TSIG key from the file "
			.. "named by the option `key_file`", "auth"
	end
	local unsigned = (">I2"):pack(stamp.id) .. bytes:sub(3, 10) .. (">I2"):pack(#m.additional - 1)
		.. bytes:sub(13, record.at - 1)
	local right = stamp.mac == digest(key, mac, unsigned, stamp)
	local theirs = right and stamp.error == BADTIME and #stamp.other == 6 and (">I6"):unpack(stamp.other) or nil
	if stamp.error ~= 0 then
		return nil, REASONS[stamp.error]
			or ("the name server rejected the request with an unknown TSIG error (%d); check the name server's log")
				:format(stamp.error),
			"auth", theirs
	end
	if not right then
		return nil, "the DNS response has an invalid TSIG signature; "
			.. "check the secret in the file named by the option `key_file`", "auth"
	end
	return true
end

-- Asking ----------------------------------------------------------------------------------------

local function once(server, bytes, now)
	local key, mac = server.key, nil
	if key then bytes, mac = sign(bytes, key, now) end
	local answer, why, code = dns.exchange { address = server.address, port = server.port, message = bytes,
		timeout = math.max(0.1, server.deadline - task.now()) }
	if not answer then return nil, why, code end
	local m
	m, why, code = message.read(answer)
	if not m then return nil, why, code end
	if m.id ~= (">I2"):unpack(bytes) then
		return nil, "invalid DNS response: the response ID does not match the request; "
			.. "check for a DNS proxy in front of the name server", "parse"
	end
	if not key then return m end
	local fine, theirs
	fine, why, code, theirs = verify(answer, m, key, mac)
	if not fine and not m.additional[1] and m.code ~= 0 then -- refused before it was read
		why = ("TSIG-signed DNS request failed: %s; check the name server's log"):format(message.reason(m.code))
	end
	return fine and m, why, code, theirs
end

-- A machine that has just booted may not have set its clock yet: then the server's own counts.
local function exchange(server, m)
	m.id = (">I2"):unpack(crypto.random(2))
	local bytes = message.write(m)
	local answer, why, code, theirs = once(server, bytes, math.floor(task.time()))
	if theirs then answer, why, code = once(server, bytes, theirs) end
	if not answer then return nil, why, code end
	return answer
end

---@class ZoneServer
---@field address string
---@field port integer
---@field key table?        of update.key
---@field deadline number   clock

-- Whether the answer refers to the servers of a zone below this one.
local function is_referral(m, zone)
	local first = m.authority[1]
	return not m.authoritative and first ~= nil and first.type == "NS" and first.name:sub(-#zone - 1) == "." .. zone
end

-- (waits) Returns the response to one query: a referral, or an authoritative answer.
local function query(server, zone, name, record_type)
	local m, why, code = exchange(server, { flags = 0, name = name, type = record_type })
	if not m then return nil, why, code end
	if m.code ~= 0 and m.code ~= NXDOMAIN then
		return nil, ("cannot read the DNS records of %s: %s; check the name server's log")
			:format(name, message.reason(m.code)), "dns"
	end
	if not m.authoritative and not is_referral(m, zone) then
		return nil, ("the name server is not authoritative for the zone %s; "
			.. "set the option `server` to the zone's primary name server"):format(zone), "dns"
	end
	return m
end

---(waits) Returns a name's records of the types in RECORD_TYPES. For a delegated name, returns the delegation's NS
---records.
---@param server ZoneServer
---@param zone string
---@param name string
---@return table[]|nil, string?, Code?
function update.read(server, zone, name)
	local records = {}
	for _, record_type in ipairs(RECORD_TYPES) do
		local m, why, code = query(server, zone, name, record_type)
		if not m then return nil, why, code end
		if is_referral(m, zone) then return m.authority end
		table.move(m.answers, 1, #m.answers, #records + 1, records)
		if m.code == NXDOMAIN or record_type == "CNAME" and m.answers[1] then break end
	end
	return records
end

-- The records of one name and type, as they must still be for an update to be done.
local function still(set)
	if not set.records then
		return { { name = set.name, type = set.type, class = message.classes.NONE } }
	end
	local list = {}
	for i, record in ipairs(set.records) do list[i] = { name = set.name, type = set.type, data = record.data } end
	return list
end

-- (waits) Replace sets of records, all or none -> true | nil, message, code, whether the zone was another one
---@param server ZoneServer
---@param zone string
---@param before {name: string, type: string, records: table[]?}[]  what the sets were when they were read
---@param after {name: string, type: string, ttl: integer, values: string[]}[]  what they become; no value: they go
---@return true|nil, string?, Code?, boolean?
function update.write(server, zone, before, after)
	local m = { flags = OPCODE_UPDATE, name = zone, type = "SOA", answers = {}, authority = {} }
	for _, set in ipairs(before) do
		for _, record in ipairs(still(set)) do table.insert(m.answers, record) end
	end
	for _, set in ipairs(after) do
		table.insert(m.authority, { name = set.name, type = set.type, class = message.classes.ANY })
		for _, value in ipairs(set.values) do
			table.insert(m.authority, { name = set.name, type = set.type, ttl = set.ttl, data = message.data(set.type, value) })
		end
	end
	local answer, why, code = exchange(server, m)
	if not answer then return nil, why, code end
	if answer.code == 0 then return true end
	local changed = answer.code == 7 or answer.code == 8
	if changed then
		return nil, ("DNS update not applied: the records were modified concurrently; if this persists, "
			.. "check what else updates the zone %s"):format(zone), "conflict", true
	end
	local denied = answer.code == 5 or answer.code == 9
	return nil, ("DNS update failed: %s; check the name server's log"):format(message.reason(answer.code)),
		denied and "denied" or "dns"
end

return update
