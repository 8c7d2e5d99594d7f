-- The kernel's table of TCP sockets.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local sockets = require "util.sockets"

local function sample(name) return sockets.parse(assert(fs.read("tools/fuzz/corpus/sockets/" .. name))) end

describe("sockets.parse", function()
	it("reads a listener's queue", function()
		assert.same({ host = "10.1.0.11", port = 2379, remote = "0.0.0.0", listens = true, queued = 34, inode = 16584274 },
			sample "listener")
	end)

	it("reads IPv6 addresses, and mapped ones as IPv4", function()
		assert.same({ host = "fd00::1", port = 2379, remote = "10.1.0.1", listens = false, queued = 0, inode = 7, retransmits = 0 },
			sample "ipv6")
	end)

	it("reads the retransmissions of an established connection", function()
		local row = "0: 0B00010A:094C 0C00010A:C000 %s 00000040:00000000 01:00000010 0000000B 0 0 7"
		assert.same({ 11 }, { sockets.parse(row:format "01").retransmits, sockets.parse(row:format "04").retransmits })
	end)

	it("skips the heading", function()
		assert.is_nil(sockets.parse "  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt")
	end)
end)

describe("sockets.clients", function()
	it("counts a socket once, although the kernel can repeat its row", function()
		local open = io.open
		local replaced = stub(io, "open", function() return open "tools/fuzz/corpus/sockets/ipv6" end)
		local found = sockets.clients { host = "::", port = 2379 }
		replaced:revert()
		assert.same({ open = 1, top_client = "10.1.0.1", top_count = 1 }, found)
	end)
end)
