-- gRPC framing and protobuf fields.
-- SPDX-License-Identifier: MIT
local wire = require "etcd.grpc_wire"

local function messages(...)
	local pieces = { ... }
	return wire.messages(function() return table.remove(pieces, 1) end)
end

describe("the gRPC parser", function()
	it("returns the same messages wherever the body is split", function()
		local body = "\0\0\0\0\3abc" .. "\0\0\0\0\0" .. "\0\0\0\0\1d"
		for at = 0, #body do
			local read = messages(body:sub(1, at), body:sub(at + 1))
			assert.same({ "abc", "", "d" }, { read(), read(), read(), read() })
		end
	end)

	it("refuses truncated, compressed and oversized messages", function()
		for body, expected in pairs {
			["\0\0"] = "is truncated", ["\0\0\0\0\2a"] = "is truncated",
			["\1\0\0\0\1a"] = "compressed", ["\0\0\x40\0\1"] = "limit",
		} do
			local bytes, message, code = messages(body)()
			assert.same({ nil, "parse" }, { bytes, code })
			assert.matches(expected, message)
		end
	end)

	it("skips other fields of every wire type", function()
		local others = "\x0a\1h" .. "\x10\x80\x01" .. "\x2912345678" .. "\x351234"
		assert.equal("blob", wire.bytes_field(others .. "\x1a\4blob" .. others, 3))
		assert.equal("", wire.bytes_field(others, 3))
	end)

	it("refuses malformed fields", function()
		for _, message in ipairs { "\x80", "\x1a", "\x1a\2a", "\x1b", "\x10\x80", "\x1a" .. ("\xff"):rep(9) .. "\1" } do
			assert.equal("parse", select(3, wire.bytes_field(message, 3)))
		end
	end)
end)
