-- When a supervisor's kept connections are closed.
-- SPDX-License-Identifier: MIT
local fresh = require "spec.support.fresh"
local scratch = require "spec.support.scratch"
local x509 = require "core.x509"

local START, LIFETIME = 2000000000, 100

describe("kept connections", function()
	local here, run, now, closed, connections

	local function closes_at(seconds)
		now, closed = seconds, false
		connections.refresh(run)
		return closed
	end

	before_each(function()
		here = scratch.new()
		local key = assert(x509.key())
		local pem = assert(x509.sign(assert(x509.request(key, { "a" })), key, nil, START - 10, START + LIFETIME))
		run = {
			policy = { etcd = { tls = { peer_cert = here:write("crt", pem), peer_key = here:write("key", key) } } },
			memory = { probes = { a = { verdict = "quorum" }, spare = { verdict = "waiting" } } },
		}
		connections = fresh("reconcile.observe.connections", {
			["core.http"] = { hold = function() return "hold" end, disconnect = function() closed = true end },
			["core.task"] = { now = function() return now end, time = function() return START + now end },
		})
		closes_at(0)
	end)
	after_each(function() here:remove() end)

	it("stay open while every member is healthy", function()
		assert.same({ false, false, "hold" }, { closes_at(10), closes_at(90), run.connections })
	end)

	it("are closed once when a certificate expires, and then every five minutes", function()
		assert.same({ true, false, false, true, false },
			{ closes_at(110), closes_at(120), closes_at(409), closes_at(410), closes_at(420) })
	end)

	it("are closed when a TLS file changes", function()
		here:write("key", "another key")
		assert.same({ true, false }, { closes_at(10), closes_at(20) })
	end)

	it("stay open while the local etcd accepts no new ones", function()
		closes_at(110)
		run.memory.probes = { a = { verdict = "quorum", blocked = {} }, b = { verdict = "no-quorum" } }
		assert.is_false(closes_at(1000))
	end)

	it("are closed after every pass in which a member was not healthy", function()
		for _, verdict in ipairs { "no-quorum", "unknown", "refused" } do
			run.memory.probes.b = { verdict = verdict }
			assert.is_true(closes_at(10), verdict)
		end
	end)
end)
