-- Gives each node of a world a network namespace, so that a test can filter its packets.
-- SPDX-License-Identifier: MIT
local busted = require "busted"
local net = require "core.net"
local network = require "tools.chaos.network"
local proc = require "core.proc"
local tables = require "util.tables"
local world = require "spec.integration.world"

local private_network = { BRIDGE = "10.77.255.254" } -- the test's own address, which no cut affects

---(waits) Sets `w.network`, and returns a value to close. Skips the test unless its namespace has only loopback, as the
---test runner's has.
function private_network.attach(w)
	local isolated = not tables.any(net.interfaces(), function(address)
		return address ~= "::1" and not net.inside(address, "127.0.0.0/8")
	end)
	if proc.uid() ~= 0 or not isolated then busted.pending "needs the namespaces that tools/test makes for root" end
	w.network = network.new(w.root, w.net, { private = true })
	return setmetatable({}, { __close = function()
		-- A namespace with unacknowledged packets outlives its processes, and the next test needs its link's name.
		for i = 1, w.network.last do world.succeed("ip", "link", "delete", "v" .. i) end
		w.network:close()
		world.succeed("ip", "link", "delete", "br0")
	end })
end

return private_network
