-- core.zstd: one bounded step at a time.
-- SPDX-License-Identifier: MIT
local zstd = require "core.zstd"

describe("core.zstd", function()
	it("expands a small frame one block at a time", function()
		local compressor <close> = zstd.compressor()
		local decompressor <close> = zstd.decompressor()
		local frame = compressor:step(("\0"):rep(1 << 20), 0) .. compressor:step(nil, 0)
		local size, offset = 0, 0
		repeat
			local block, complete
			block, offset, complete = assert(decompressor:step(frame, offset))
			assert.is_true(#block <= 128 << 10)
			size = size + #block
		until complete
		assert.same({ 1 << 20, #frame }, { size, offset })
	end)

	it("rejects other data, a bad offset and a closed codec", function()
		local codec = zstd.decompressor()
		assert.equal("parse", select(3, codec:step("not a zstd frame", 0)))
		assert.error_matches(function() codec:step("x", 2) end, "out of range")
		do local _ <close> = codec end
		assert.error_matches(function() codec:step("x", 0) end, "closed")
	end)
end)
