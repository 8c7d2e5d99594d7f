-- Zstandard compression of a stream, for `backup.compress`.
-- SPDX-License-Identifier: MIT
local zstd = require "core.zstd"

local compression = { MAGIC = "\x28\xb5\x2f\xfd" }

local function reader(codec, read)
	local input, offset, complete = "", 0, false
	return function()
		while true do
			while input and offset == #input do
				local bytes, message, code = read()
				if not bytes and message then return nil, message, code end
				input, offset = bytes, 0
			end
			if not input and complete then return nil end
			local output, second, third = codec:step(input, offset)
			if not output then return nil, second, third end
			offset, complete = second, third
			if output ~= "" then return output end
			if not input and not complete then return nil, "the zstd-compressed snapshot is truncated", "parse" end
		end
	end
end

---(waits) Calls `consume` with a reader of the compressed stream, and returns its results.
---@param read Parts
---@param consume StreamConsumer
---@return any, string?, Code?
function compression.compress(read, consume)
	local codec <close> = zstd.compressor()
	return consume(reader(codec, read))
end

---(waits) Calls `consume` with a reader of the decompressed stream, and returns its results.
---@param read Parts
---@param consume StreamConsumer
---@return any, string?, Code?
function compression.decompress(read, consume)
	local codec <close> = zstd.decompressor()
	return consume(reader(codec, read))
end

return compression
