-- Applies `backup.compress` and `backup.encrypt`, and reverses them.
-- SPDX-License-Identifier: MIT
local filter = require "backup.filter"
local stream = require "util.stream"

local encoding = {}

local PART = 1 << 20 -- bytes

local function collect(from, limit)
	local parts, size = {}, 0
	while size <= limit do
		local bytes, message, code = from:read(PART)
		if message then return nil, message, code end
		if not bytes then return table.concat(parts) end
		parts[#parts + 1], size = bytes, size + #bytes
	end
	return nil, ("the decoded data is larger than %d bytes"):format(limit), "parse"
end

---Returns the encoded stream, which takes over `input`. Without `backup.encrypt`, they are the same object.
---@param settings {compress: "zstd"?, encrypt: string[]?}
---@param input Stream
---@return Stream?, string?, Code?
function encoding.apply(settings, input)
	if settings.compress then input:add "compress" end
	if not settings.encrypt then return input end
	return filter.open("backup.encrypt", settings.encrypt, input)
end

---(waits)
---@param settings {compress: "zstd"?, encrypt: string[]?}
---@param text string  not empty
---@return string?, string?, Code?
function encoding.encode(settings, text)
	local encoded <close>, message, code = encoding.apply(settings, stream.from(stream.of(text)))
	if not encoded then return nil, message, code end
	return collect(encoded, math.huge)
end

local function decrypt(settings, input)
	if not settings.decrypt then return input end
	return filter.open("backup.decrypt", settings.decrypt, input, "decrypt")
end

---(waits)
---@param settings {compress: "zstd"?, decrypt: string[]?}
---@param bytes string
---@param limit integer  of the result's size
---@return string?, string?, Code?
function encoding.decode(settings, bytes, limit)
	local plain <close>, message, code = decrypt(settings, stream.from(stream.of(bytes)))
	if not plain then return nil, message, code end
	if settings.compress then plain:add "decompress" end
	return collect(plain, limit)
end

return encoding
