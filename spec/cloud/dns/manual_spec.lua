-- docs/reference/registration.md: what it tells the owner of a name server to type makes a zone that takes the updates of the policy there.
-- SPDX-License-Identifier: MIT
local bind = require "spec.support.bind"
local fs = require "core.fs"
local proc = require "core.proc"
local scratch = require "spec.support.scratch"
local task = require "core.task"

describe("docs/reference/registration.md", function()
	local text = assert(fs.read "docs/reference/registration.md")

	it("sets up a zone that the registrar can write", function()
		local missing = bind.missing()
		if missing then return pending(missing) end
		local s = scratch.new()
		local script = text:match "```sh\n(tsig%-keygen.-)```":gsub("/etc/bind", s.dir):gsub("/var/lib/bind", s.dir)
			:gsub("\nchown[^\n]*", ""):gsub("\nrndc[^\n]*", "")
		local typed = assert(proc.run { "sh", "-euc", script, timeout = 20 })
		assert.equal(0, typed.status, typed.stderr)
		local server = bind.start(s.dir, { ["example.com"] = "" }, assert(fs.read(s:path "named.conf.local")))
		local policy = text:match "register = { (rfc2136 {.-}) }":gsub('"10.0.0.53"', ("%q"):format(server.address))
			:gsub("/etc/etcd.key", s:path "etcd.key"):gsub(" }$", ", srv = true, members = true }")
		local register = load("return " .. policy, "=policy", "t", { rfc2136 = require "registrars.rfc2136" })()
		local done, why = register { cluster_id = "1", name = "prod", deadline = task.now() + 60, client_port = 2379, peer_port = 2380,
			client_scheme = "http", peer_scheme = "http", members = { { id = "1", name = "a", address = "10.0.0.1", addresses = {},
				client_urls = {} } } }
		local seen = server:dig("A", "etcd.cluster.example.com")
		server:stop()
		s:remove()
		assert.is_truthy(done, why)
		assert.equal("10.0.0.1", seen)
	end)

	it("has an example that is right", function()
		local checked = assert(proc.run { os.getenv "ETCD_BOOTSTRAP" or "build/etcd-bootstrap", "check", "examples/dns.lua", timeout = 20 })
		assert.same({ 0, "examples/dns.lua: ok\n" }, { checked.status, checked.stdout }, checked.stderr)
	end)
end)
