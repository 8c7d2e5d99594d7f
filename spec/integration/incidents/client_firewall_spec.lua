-- `status` on a client's host, whose firewall closes the peer port.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local json = require "core.json"
local pki = require "spec.integration.pki"
local private_network = require "spec.integration.private_network"
local world = require "spec.integration.world"

-- Returns the exit status and the output of `status --json` on the host `client`, whose policy lists these nodes.
local function query(w, names)
	local entries = names:gsub("%S+", function(name) return ("{ name = %q, address = %q },"):format(name, w:address(name)) end)
	local run = w:beside("client", "status", { "--json", policy = { discover = ("static { %s }"):format(entries) } })
	return run:exit(), json.decode(run:stdout())
end

-- Returns the exit status, the verdict on a, and the problems without their advice.
local function status(w)
	local code, object = query(w, "a")
	local problems = {}
	for i, problem in ipairs(object.problems) do
		assert.matches("this host may connect to their TCP port 2379$", problem.advice)
		problems[i] = problem.cause .. ": " .. problem.detail
	end
	return { code, object.instances[1].probe, problems }
end

describe("a host that is not listed", function()
	world.it("reports the same, whether its firewall allows, drops or rejects the peer port", function(w)
		local _ <close> = private_network.attach(w)
		local function cut(port, reject)
			return w.network:cut { w:address "client", ports = { port }, reject = reject }
		end
		local function assert_status(expected)
			assert.same(expected, status(w))
			for _, reject in ipairs { false, true } do
				local rule = cut(2380, reject)
				assert.same(expected, status(w))
				w.network:mend(rule)
			end
		end
		w:founded "a"
		assert_status { 0, "quorum", {} }
		w:kill "a"
		assert_status { 3, "refused", { "port-closed: connections to port 2379 of a are refused" } }
		cut(2379, false)
		assert_status { 3, "unknown", { "port-filtered: connections to port 2379 of a do not get through" } }
	end)

	world.it("does not blame the peer port's TLS if its firewall drops the client port", function(w)
		local _ <close> = private_network.attach(w)
		local ca = pki.self_issuing(w)
		w:founded "a"
		pki.issue(ca, "app", { "app" }, "clientAuth")
		w.etcd.scheme, w.etcd.peer_scheme = '"https"', '"https"'
		w.etcd.tls = ([[{ ca = %q, cert = "/none/s.crt", key = "/none/s.key", probe_cert = %q, probe_key = %q,
			peer_ca = %q, peer_cert = %q, peer_key = %q }]]):format(w.tls.ca, ca .. "/app.crt", ca .. "/app.key",
			pki.authority(w.root .. "/other") .. "/ca.crt", ca .. "/app.crt", ca .. "/app.key")
		assert.same({ 0, "quorum", {} }, status(w))
		w.network:cut { w:address "client", ports = { 2379 } }
		assert.same({ 3, "unknown", { "port-filtered: connections to port 2379 of a do not get through" } }, status(w))
	end)

	world.it("names the firewall as a cause if it cannot connect to one member of a healthy cluster", function(w)
		local _ <close> = private_network.attach(w)
		w:founded "a b c"
		for _, rejects_peer in ipairs { false, true } do
			for _, rejects_client in ipairs { false, true } do
				w.network:cut { w:address "client", ports = { 2380 }, reject = rejects_peer }
				w.network:cut { w:address "client", to = { w:address "c" }, ports = { 2379 }, reject = rejects_client }
				local code, object = query(w, "a b c")
				assert.same({ 0, 1 }, { code, #object.problems })
				assert.matches("allow this host to connect to TCP port 2379", object.problems[1].advice)
				w.network:heal()
			end
		end
	end)
end)
