-- connections_spec.lua - an idle supervisor reuses its connections to etcd, but not at the price of a missed failure.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local kept = require "spec.integration.kept"
local pki = require "spec.integration.pki"
local proc = require "core.proc"
local world = require "spec.integration.world"

local function await_passes(w, count)
	local function passes() return tonumber(assert(kept.get(w, "a", "/metrics")).body:match "\n%S+_turns_total (%d+)") end
	local before = passes()
	world.wait(function() return passes() >= before + count end, 20, "further passes")
end

-- Returns the inodes of the supervisor's connections to the peer port.
local function sockets(w)
	local pid, found = w.machines.a.run.pid, {}
	local open = assert(proc.run { "ls", "-l", ("/proc/%d/fd"):format(pid), timeout = 20 }).stdout
	for inode in world.read("/proc/net/tcp"):gmatch(" %x+:094C 01" .. (" +%S+"):rep(5) .. " (%d+)") do
		found[#found + 1] = open:find("socket:[" .. inode .. "]", 1, true) and inode or nil
	end
	return table.concat(found, " ")
end

describe("a supervisor", function()
	world.it("keeps its TLS connections between passes, and notices a bad certificate in the next one", function(w)
		local dir = pki.authority(w.root .. "/ca")
		pki.issue(dir, "node", { w:address "a", "127.0.0.1" })
		w.scheme, w.tls = "https", { ca = dir .. "/ca.crt", cert = dir .. "/node.crt", key = dir .. "/node.key" }
		local files = ("@ca = %q, @cert = %q, @key = %q, @client_auth = true, "):format(w.tls.ca, w.tls.cert, w.tls.key)
		w.etcd = { scheme = '"https"', peer_scheme = '"https"',
			tls = "{ " .. files:gsub("@", "") .. files:gsub("@", "peer_") .. "}" }
		kept.founded(w, "a")
		await_passes(w, 2)
		local before = sockets(w)
		assert.not_equal("", before)
		await_passes(w, 3)
		assert.equal(before, sockets(w))

		pki.issue(dir, "node", { "other.invalid" })
		await_passes(w, 2)
		assert.is_false((kept.ready(w, "a")))
		kept.stop_all(w, "a")
	end)
end)
