-- Streaming zstd.
-- SPDX-License-Identifier: MIT
local compression = require "backup.compression"
local crypto = require "core.crypto"
local filter = require "backup.filter"
local stored = require "spec.support.stored"
local stream = require "backup.stream"

describe("compression", function()
	local function decompress(bytes) return compression.decompress(stream.of(bytes), stored.read_all) end

	it("agrees with the zstd command in both directions", function()
		for _, text in ipairs { "x", ("\0"):rep(1 << 20), crypto.random(1 << 20), crypto.random(1000):rep(777) } do
			local ours = compression.compress(stream.of(text), stored.read_all)
			assert.is_true(text == assert(filter.run("test", { "zstd", "-d" }, stream.of(ours), stored.read_all)))
			local theirs = assert(filter.run("test", { "zstd", "--no-check" }, stream.of(text), stored.read_all))
			assert.is_true(text .. text == decompress(ours .. theirs))
		end
	end)

	it("rejects every truncation of a frame", function()
		local frame = compression.compress(stream.of(("abc"):rep(100000)), stored.read_all)
		for size = 0, #frame - 1 do assert.equal("parse", select(3, decompress(frame:sub(1, size))), size) end
	end)

	it("passes on the error of its input", function()
		assert.same({ nil, "reset", "http" }, { compression.compress(function() return nil, "reset", "http" end, stored.read_all) })
	end)
end)
