-- Parses gRPC's length-prefixed messages, and the protobuf fields in them.
-- SPDX-License-Identifier: MIT
local wire = {}

local PREFIX = 5 -- bytes: a compression flag and the length
local MAX_MESSAGE = 4 << 20 -- bytes: gRPC's default limit; etcd sends snapshots in messages of 32 KiB
local VARINT, BYTES = 0, 2
local FIXED_SIZES = { [1] = 8, [5] = 4 } -- by wire type
local TRUNCATED = "etcd's response is truncated; check whether etcd restarted or a proxy closed the connection"

---Turns a reader of a response body into a reader of its messages.
---@param read Parts
---@return Parts
function wire.messages(read)
	local buffer, position = "", 1

	-- Returns fewer bytes only at the end of the body.
	local function take(count)
		local taken = ""
		while true do
			local piece = buffer:sub(position, position + count - #taken - 1)
			taken, position = taken .. piece, position + #piece
			if #taken == count then return taken end
			local bytes, message, code = read()
			if message then return nil, message, code end
			if not bytes then return taken end
			buffer, position = bytes, 1
		end
	end

	return function()
		local bytes, message, code = take(PREFIX)
		if not bytes or bytes == "" then return nil, message, code end
		if #bytes < PREFIX then return nil, TRUNCATED, "parse" end
		local flag, length = string.unpack(">BI4", bytes)
		if flag ~= 0 then
			return nil, "etcd's response is compressed, which is not supported; disable gRPC compression in any proxy in "
				.. "front of etcd", "parse"
		end
		if length > MAX_MESSAGE then
			return nil, ("etcd's response has a gRPC message of %d bytes, above the limit of %d; check whether a proxy in "
				.. "front of etcd corrupts the response")
				:format(length, MAX_MESSAGE), "parse"
		end
		bytes, message, code = take(length)
		if bytes and #bytes < length then return nil, TRUNCATED, "parse" end
		return bytes, message, code
	end
end

---@return integer? value, integer after
local function varint(text, position)
	local value = 0
	for i = 0, math.min(9, #text - position) do
		local byte = text:byte(position + i)
		value = value | (byte & 0x7f) << 7 * i
		if byte < 0x80 then return value, position + i + 1 end
	end
	return nil, position
end

---@return integer? size, integer start
local function locate_value(text, position, wire_type)
	if wire_type == BYTES then return varint(text, position) end
	if wire_type ~= VARINT then return FIXED_SIZES[wire_type], position end
	local value, after = varint(text, position)
	return value and after - position, position
end

---Returns a `bytes` field of a protobuf message, or "" if it is absent. Other fields are skipped.
---@param message string
---@param number integer
---@return string?, string?, Code?
function wire.bytes_field(message, number)
	local found, position = "", 1
	while position <= #message do
		local tag, start = varint(message, position)
		local size
		if tag then size, start = locate_value(message, start, tag & 7) end
		if not size or size < 0 or size > #message - start + 1 then
			return nil, "etcd's response is malformed protobuf; check whether a proxy in front of etcd corrupts it", "parse"
		end
		position = start + size
		if tag == number << 3 | BYTES then found = message:sub(start, position - 1) end
	end
	return found
end

return wire
