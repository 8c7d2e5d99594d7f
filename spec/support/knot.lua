-- A real Knot DNS server for a spec. Unlike BIND, it responds to an ANY query with a single record set (RFC 8482).
-- SPDX-License-Identifier: MIT
local bind = require "spec.support.bind"
local fs = require "core.fs"
local proc = require "core.proc"
local world = require "spec.integration.world"

local knot = {}

local CONFIG = [[
server:
  listen: HOST@PORT
  rundir: DIR
  udp-workers: 1
  tcp-workers: 1
  background-workers: 1
database:
  storage: DIR
key:
  - id: k256
    algorithm: hmac-sha256
    secret: SECRET
acl:
  - id: update
    key: k256
    action: update
zone:
  - domain: example.com
    file: DIR/zone
    acl: update
]]

---Serves example.com with these records, and writes its TSIG key to DIR/key. The result is to be closed.
---@param dir string
---@param records string
---@param host? {address: string, wrap: string[]}  another network namespace to run in
function knot.start(dir, records, host)
	host = host or { address = "127.0.0.1", wrap = {} }
	local port, key = 20000 + proc.pid() % 10000, bind.keys["hmac-sha256"]
	assert(fs.write(dir .. "/key", key))
	assert(fs.write(dir .. "/zone", "$TTL 1\n@ SOA ns hostmaster 1 3600 600 86400 1\n@ NS ns\nns A 127.0.0.1\n" .. records))
	local values = { HOST = host.address, PORT = port, DIR = dir, SECRET = key:match 'secret "(.-)"' }
	assert(fs.write(dir .. "/knot.conf", (CONFIG:gsub("%u+", values))))
	local argv = table.move(host.wrap, 1, #host.wrap, 1, { stdout = "null", stderr = dir .. "/log" })
	local child = assert(proc.spawn(table.move({ "knotd", "-c", dir .. "/knot.conf" }, 1, 3, #argv + 1, argv)))
	local server = { address = host.address .. ":" .. port, host = host.address, port = port, dig = bind.dig }
	setmetatable(server, { __close = function()
		child:kill "KILL"
		child:wait()
	end })
	world.wait(function() return (server:dig("SOA", "example.com") or ""):find "hostmaster", fs.read(dir .. "/log") end,
		15, "knotd responds")
	return server
end

return knot
