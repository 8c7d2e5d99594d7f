-- A client leaks connections until etcd accepts no more.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local kept = require "spec.integration.kept"
local world = require "spec.integration.world"

local LEAK = [[
import signal, socket, sys
held = [socket.create_connection((host, 2379)) for host in sys.argv[1:] for _ in range(120)]
for connection in held: connection.send(b"GET /version HTTP/1.1\r\nHost: etcd\r\n\r\n")
signal.pause()
]]
local BLOCKED = "accepts no new client connections"

local POLICY = {
	exec = ("{ 'prlimit', '--nofile=250', %q, '--logger=zap' }"):format(world.etcd),
	keep = function(node)
		return ("{ interval = 0.5, restart_hung = 1, repair = true, listen = '%s:2382' }"):format(node.address)
	end,
}

local function children(w) return { kept.child(w, "a"), kept.child(w, "b"), kept.child(w, "c") } end

describe("leaked connections on every node", function()
	world.it("are reported with their evidence, restart nothing, and are forgotten once closed", function(w)
		kept.founded(w, "a b c", POLICY)
		local before = children(w)
		local client = w:process("client", { "python3", "-c", LEAK, w:address "a", w:address "b", w:address "c" })
		for _, name in ipairs { "a", "b", "c" } do
			world.wait(function() return select(2, kept.ready(w, name)):find(BLOCKED) end, 30, name .. " is not ready")
		end
		for _, command in ipairs { "diagnose", "status" } do
			local run = w:beside("a", command, { policy = POLICY })
			run:exit(60)
			assert.matches(BLOCKED .. ".*100 are open, all that its open%-file limit of 250 allows", run:stdout())
			assert.not_matches("firewall", run:stdout())
			assert.not_matches("recover", run:stdout())
		end
		local gate = w:beside("a", "finish", { "--gate", "--timeout=1s", policy = POLICY })
		assert.equal(3, gate:exit(60))
		assert.matches(BLOCKED, gate:log())

		client:kill "TERM"
		kept.settle(w, "a b c")
		assert.same(before, children(w))
		kept.stop_all(w, "a b c")
	end)
end)
