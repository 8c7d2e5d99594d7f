-- message.lua - messages of DNS (RFC 1035), read from bytes and written as bytes.  Pure.
--
-- A record is { name, type, class, ttl, value, data }: the name in lower case without the dot at its end; the
-- type "A", or a number where it has no name here; the value as zone files write it, nil where the type is
-- not known; data as it stands in the message, names written out.
-- SPDX-License-Identifier: MIT
local net = require "core.net"

local message = {}

message.types = { A = 1, NS = 2, CNAME = 5, SOA = 6, TXT = 16, AAAA = 28, SRV = 33, TSIG = 250, ANY = 255 }
message.classes = { IN = 1, NONE = 254, ANY = 255 }

local TYPES = {} -- by number
for name, number in pairs(message.types) do TYPES[number] = name end

local REASONS = {
	"the name server rejected the request as malformed (FORMERR)",
	"the name server reported a server failure (SERVFAIL)",
	"the name server does not know the DNS name (NXDOMAIN)",
	"the name server does not support this type of request (NOTIMP)",
	"the name server refused the request (REFUSED)",
	"the name server reported that the DNS name already exists (YXDOMAIN)",
	"the name server reported that the record already exists (YXRRSET)",
	"the name server reported that a required record does not exist (NXRRSET)",
	"the name server is not authoritative for the zone, or rejected the TSIG key (NOTAUTH)",
	"a record name is outside the zone being updated (NOTZONE)",
}

-- What a response code means, in words.
---@param code integer
---@return string
function message.reason(code)
	return REASONS[code] or ("the name server returned an unknown error (RCODE %d)"):format(code)
end

-- Names -----------------------------------------------------------------------------------------

-- Bytes of a label that zone files write as \DDD.
local function escape(label)
	return (label:lower():gsub("[^%w_*/-]", function(byte) return ("\\%03d"):format(byte:byte()) end))
end

local function unescape(label)
	return (label:gsub("\\(%d%d%d)", function(digits) return string.char(tonumber(digits)) end))
end

-- "a.example.com" or "a.example.com." -> its bytes
---@param name string
---@return string
function message.name(name)
	local labels = {}
	for label in name:gmatch "[^.]+" do table.insert(labels, (">s1"):pack(unescape(label))) end
	return table.concat(labels) .. "\0"
end

-- The name that begins at byte `at` -> name, the byte after it.  A pointer leads back, or it would lead in circles.
function message.read_name(bytes, at)
	local labels, size, start, after = {}, 1, at, nil
	while true do
		local length = (">B"):unpack(bytes, at)
		if length >= 0xC0 then
			local to = ((">I2"):unpack(bytes, at) & 0x3FFF) + 1
			if to >= start then error "invalid compression pointer" end
			after = after or at + 2
			at, start = to, to
		elseif length > 63 then
			error "a label is too long"
		elseif length == 0 then
			return table.concat(labels, "."), after or at + 1
		else
			size = size + length + 1
			if size > 255 then error "a name is too long" end
			table.insert(labels, escape((">s1"):unpack(bytes, at)))
			at = at + length + 1
		end
	end
end

-- Values ----------------------------------------------------------------------------------------

-- The strings of a TXT record, put together.
local function read_text(bytes, at, after)
	local strings = {}
	while at < after do
		local one
		one, at = (">s1"):unpack(bytes, at)
		table.insert(strings, one)
	end
	if at ~= after then error "a TXT string is longer than its record" end
	return table.concat(strings)
end

local function quote(text)
	local plain = text:gsub('[\\"]', "\\%0"):gsub("[^ -~]", function(byte) return ("\\%03d"):format(byte:byte()) end)
	return '"' .. plain .. '"'
end

-- The text of a TXT record's value, without quotes.
---@param value string
---@return string
function message.text(value)
	return (value:match '^"(.*)"$':gsub("\\(.)(%d?%d?)", function(first, rest)
		return first:find "%d" and string.char(tonumber(first .. rest)) or first .. rest
	end))
end

local function read_address(size, form, word)
	return function(bytes, at, after)
		if after - at ~= size then error(("an address record has %d bytes instead of %d"):format(after - at, size)) end
		return (net.address(form:format((word):unpack(bytes, at))))
	end
end

local READ = {
	A = read_address(4, "%d.%d.%d.%d", ">BBBB"),
	AAAA = read_address(16, "%x:%x:%x:%x:%x:%x:%x:%x", ">I2I2I2I2I2I2I2I2"),
	CNAME = function(bytes, at) return (message.read_name(bytes, at)) .. "." end,
	SRV = function(bytes, at)
		local priority, weight, port, next_one = (">I2I2I2"):unpack(bytes, at)
		return ("%d %d %d %s."):format(priority, weight, port, (message.read_name(bytes, next_one)))
	end,
	SOA = function(bytes, at) return (message.read_name(bytes, at)) .. "." end, -- of its fields, the primary server alone
	TXT = function(bytes, at, after) return quote(read_text(bytes, at, after)) end,
}
READ.NS = READ.CNAME

local function pack_v4(value)
	return (value:gsub("(%d+)%.?", function(byte) return string.char(tonumber(byte)) end))
end

-- IPv4 in IPv6 is written as IPv4 everywhere, and is sixteen bytes here all the same.
local function pack_v6(value)
	if not value:find ":" then return ("\0"):rep(10) .. "\xff\xff" .. pack_v4(value) end
	local head, tail = value:match "^(.-)::(.*)$"
	local words, bytes = select(2, value:gsub("%x+", "")), {}
	local whole = head and head .. (":0"):rep(8 - words) .. ":" .. tail or value
	for word in whole:gmatch "%x+" do table.insert(bytes, (">I2"):pack(tonumber(word, 16))) end
	return table.concat(bytes)
end

local WRITE = {
	A = pack_v4, AAAA = pack_v6,
	SRV = function(value)
		local priority, weight, port, target = value:match "^(%d+) (%d+) (%d+) (%S+)$"
		return (">I2I2I2"):pack(tonumber(priority), tonumber(weight), tonumber(port)) .. message.name(target)
	end,
	TXT = function(value)
		local text, strings = message.text(value), {}
		for i = 1, math.max(1, #text), 255 do table.insert(strings, (">s1"):pack(text:sub(i, i + 254))) end
		return table.concat(strings)
	end,
}
WRITE.CNAME = message.name

-- A value as a record holds it, of A, AAAA, CNAME, SRV and TXT.
---@param kind string
---@param value string
---@return string
function message.data(kind, value)
	return WRITE[kind](value)
end

-- Whole messages --------------------------------------------------------------------------------

local function read_record(bytes, at)
	local record = { at = at }
	record.name, at = message.read_name(bytes, at)
	local kind, length
	kind, record.class, record.ttl, length, at = (">I2I2I4I2"):unpack(bytes, at)
	local after = at + length
	if after > #bytes + 1 then error(("the record of %s is truncated"):format(record.name)) end
	record.type = TYPES[kind] or kind
	record.data = bytes:sub(at, after - 1)
	local read = READ[record.type]
	if read and length > 0 then
		record.value = read(bytes, at, after)
	elseif read and record.class == message.classes.IN then -- an answer repeats an update's empty ones, of other classes
		error(("the %s record of %s is empty"):format(record.type, record.name))
	end
	if record.type == "SRV" and record.value then record.data = WRITE.SRV(record.value) end
	return record, after
end

local function read(bytes)
	local id, flags, questions, answers, authority, additional, at = (">I2I2I2I2I2I2"):unpack(bytes)
	local m = { id = id, code = flags & 15, authoritative = flags & 0x0400 ~= 0, answers = answers, authority = authority,
		additional = additional }
	for _ = 1, questions do
		at = select(2, message.read_name(bytes, at)) + 4
	end
	for _, section in ipairs { "answers", "authority", "additional" } do
		local records = {}
		for i = 1, m[section] do records[i], at = read_record(bytes, at) end
		m[section] = records
	end
	return m
end

-- A message from bytes, whatever they are: {id, code, authoritative, answers, authority, additional}
---@param bytes string
---@return table|nil, string?, Code?
function message.read(bytes)
	local fine, m = pcall(read, bytes)
	if fine then return m end
	local cause = tostring(m):gsub("^.-:%d+: ", "")
	-- external text: Lua
	if cause:find "^bad argument" then cause = "the response is truncated" end -- string.unpack ran out of bytes
	return nil, ("malformed DNS response (%s); check the name server and any DNS proxy"):format(cause), "parse"
end

local function write_record(record)
	local kind, class = message.types[record.type] or record.type, record.class or message.classes.IN
	return message.name(record.name) .. (">I2I2I4s2"):pack(kind, class, record.ttl or 0, record.data or "")
end

-- A message with one question (of an update: the zone) and lists of records.
---@param m {id: integer, flags: integer, name: string, type: string, answers: table[]?, authority: table[]?}
---@return string
function message.write(m)
	local parts = { (">I2I2I2I2I2I2"):pack(m.id, m.flags, 1, #(m.answers or {}), #(m.authority or {}), 0),
		message.name(m.name), (">I2I2"):pack(message.types[m.type], message.classes.IN) }
	for _, section in ipairs { m.answers or {}, m.authority or {} } do
		for _, record in ipairs(section) do table.insert(parts, write_record(record)) end
	end
	return table.concat(parts)
end

return message
