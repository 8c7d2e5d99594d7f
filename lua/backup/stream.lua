-- Adapters for readers: functions that return the next bytes, nil at the end, or nil, message, code.
-- SPDX-License-Identifier: MIT
local crypto = require "core.crypto"

local stream = {}

local PART = 1 << 20 -- bytes

---@alias StreamConsumer fun(read: Parts): any, string?, Code?

---@class StreamTotals
---@field size integer  bytes read so far
---@field sha256 string?  hex; set once the end is reached
---@field failure string?  the reader's error

---Returns a reader of one string.
---@param text string?
---@return Parts
function stream.of(text)
	return function()
		local part = text
		text = nil
		return part
	end
end

---Joins small reads into parts of the size that the caller requests, or 1 MiB.
---@param read Parts
---@return Parts
function stream.buffered(read)
	local ended = false
	return function(least)
		collectgarbage() -- otherwise several earlier parts stay in memory
		local pieces, size, wanted = {}, 0, math.max(least or 0, PART)
		while not ended and size < wanted do
			local bytes, message, code = read()
			if not bytes and message then return nil, message, code end
			ended = not bytes
			pieces[#pieces + 1], size = bytes, size + #(bytes or "")
		end
		if size == 0 then return nil end
		return pieces[2] and table.concat(pieces) or pieces[1]
	end
end

---Counts and hashes what passes through a reader.
---@param read Parts
---@return Parts, StreamTotals
function stream.measured(read)
	local digest, totals = crypto.digest(), { size = 0 }
	return function(least)
		local bytes, message, code = read(least)
		if bytes then
			digest:add(bytes)
			totals.size = totals.size + #bytes
		elseif message then
			totals.failure = message
		elseif not totals.failure then
			totals.sha256 = crypto.hex(digest:value())
		end
		return bytes, message, code
	end, totals
end

---(waits) Reads to the end, passing each part to `write`.
---@param read Parts
---@param write? fun(bytes: string): any, string?, Code?
---@return true?, string?, Code?
function stream.drain(read, write)
	while true do
		local bytes, message, code = read()
		if not bytes and not message then return true end
		local ok = bytes
		if bytes and write then ok, message, code = write(bytes) end
		if not ok then return nil, message, code end
	end
end

return stream
