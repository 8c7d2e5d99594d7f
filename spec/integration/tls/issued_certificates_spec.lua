-- etcd.tls.issue on real etcd.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local cluster = require "spec.integration.cluster"
local crypto = require "core.crypto"
local fs = require "core.fs"
local kept = require "spec.integration.kept"
local maintained = require "spec.integration.maintained"
local pki = require "spec.integration.pki"
local proc = require "core.proc"
local tables = require "util.tables"
local world = require "spec.integration.world"

local function state_file(w, name, file)
	return w:machine(name).data .. ".state/" .. file
end

local function page(w, name, path)
	return assert(kept.get(w, name, path)).body
end

local function await_ready(w, name)
	world.wait(function() return kept.ready(w, name) end, 60, name .. " is ready")
end

-- Switches to an issuer command, which fails while the returned file exists.
local function use_command(w)
	local dir = pki.self_issuing(w)
	local script = ("if [ -e %s/sealed ]; then echo CA is sealed >&2; exit 2; fi; %s"):format(dir,
		table.concat(pki.command(dir), " "))
	w.etcd.tls = ("{ issue = { ca_cert = %q, command = { 'sh', '-c', %q } } }"):format(w.tls.ca, script)
	return dir .. "/sealed"
end

describe("etcd.tls.issue", function()
	world.it("renews three times under load, and reissues after an address change", function(w)
		maintained.renew_three_times(w, 9)
		assert.matches("Certificate expires: .*certificate done: ", page(w, "a", "/"))
		assert.matches("certificate_expiry_timestamp_seconds [1-9]", page(w, "a", "/metrics"))
		assert.is_false(cluster.healthy(w:client "a", { ca = w.tls.ca }))
		w:stop "c"
		w.machines.c.address = w.net .. ".99"
		w:list(maintained.NAMES)
		kept.keep(w, "c")
		w:converge "a b c"
		w:await_members("a", function(list) return list.by.c.peer == w:peer "c" end, 60, "c has its new peer URL")
		kept.stop_all(w, "a b c")
	end)

	world.it("holds back an empty node while the issuer fails, but starts intact data", function(w)
		local sealed = use_command(w)
		world.write(sealed, "")
		w:list { "a" }
		kept.keep(w, "a"):says "wait: this node has no certificate"
		assert.is_false(w:claimed "a")
		assert(fs.remove(sealed))
		w:must_put("a", "k", "v")
		w:stop "a"

		world.write(sealed, "")
		assert(fs.remove(state_file(w, "a", "node.key")))
		kept.keep(w, "a"):says "failed to renew the certificate: etcd.tls.issue.command: sh exited with status 2: CA is sealed"
		local unverified = { cert = w.tls.cert, key = w.tls.key, verify = false }
		world.wait(function() return cluster.healthy(w:client "a", unverified) end, 30, "etcd runs")
		assert.matches('operation="certificate",result="failed"} [1-9]', page(w, "a", "/metrics"))
		assert(fs.remove(sealed))
		w:must_get("a", "k", "v")
		assert.equal(0, kept.status(w, "a").supervise.restarts)
		kept.stop_all(w, "a")
	end)

	world.it("waits without a failure until etcd has been restarted with a new CA", function(w)
		local dir, new = pki.self_issuing(w), pki.authority(w.root .. "/new")
		kept.founded(w, "a")
		world.write(w.tls.ca, world.read(w.tls.ca) .. world.read(new .. "/ca.crt"))
		world.write(dir .. "/ca.key", world.read(new .. "/ca.key"))
		local problem = world.wait(function()
			return tables.find(kept.status(w, "a").problems, "subject", "renewal")
		end, 30, "the renewal is listed")
		local diagnose = w:beside("a", "diagnose")
		diagnose:exit()
		assert.not_matches("failed", diagnose:stdout())
		assert.not_matches("check the policy", diagnose:stdout())
		assert.matches("run `etcd-bootstrap restart`", diagnose:stdout(), 1, true)
		assert.equal("job-waiting", problem.cause)
		assert.matches('operation="certificate",result="failed"} 0', page(w, "a", "/metrics"))
		assert.equal(0, w:beside("a", "restart"):exit())
		w.machines.a.run:says "the CA key has changed; obtained a certificate"
		kept.stop_all(w, "a")
	end)

	world.it("joins a cluster that has authentication enabled", function(w)
		use_command(w)
		world.write(w.root .. "/password", "correct horse")
		w.etcd.user, w.etcd.password_file = "'root'", ("%q"):format(w.root .. "/password")
		kept.founded(w, "a")
		for _, step in ipairs {
			{ "user/add", { name = "root", password = "correct horse" } }, { "role/add", { name = "root" } },
			{ "user/grant", { user = "root", role = "root" } }, { "enable", {} },
		} do
			assert(cluster.change(w:client "a", "/v3/auth/" .. step[1], step[2], w.tls))
		end
		w:list { "a", "b" }
		kept.keep(w, "b")
		await_ready(w, "b")
		assert.is_false((w:put("b", "anonymous", "v")))
		kept.stop_all(w, "a b")
	end)

	world.it("serves the roll call with a renewed certificate from an intermediate CA", function(w)
		local dir, root = pki.self_issuing(w, "lifetime = 4"), pki.authority(w.root .. "/root")
		world.write(w.tls.ca, world.succeed("openssl", "req", "-x509", "-key", dir .. "/ca.key", "-subj", "/CN=ca",
			"-CA", root .. "/ca.crt", "-CAkey", root .. "/ca.key"))
		w:list { "a", "b" }
		kept.keep(w, "a"):says "obtained a certificate"
		local first = assert(crypto.certificate(world.read(state_file(w, "a", "node.crt"))))
		world.wait(function() return os.time() > first.not_after end, 20, "the first certificate has expired")
		kept.keep(w, "b")
		w:converge "a b"
		kept.stop_all(w, "a b")
	end)

	world.it("writes nothing in read-only commands, and records no key", function(w)
		local dir = pki.self_issuing(w)
		w:list { "a" }
		for verb, status in pairs { check = 0, render = 0, plan = 0, status = 3 } do
			assert.equal(status, (w:ends("a", { verb = verb })), verb)
			assert.is_false(w:exists("a", "data.state"), verb)
		end
		assert.equal(0, (w:ends("a", { "--no-exec", "--record", w.root .. "/recording" })))
		local recorded = world.succeed("grep", "-rh", "", w.root .. "/recording")
		assert.matches("node.crt", recorded)
		for _, path in ipairs { dir .. "/ca.key", state_file(w, "a", "node.key") } do
			assert.is_nil(recorded:find(world.read(path):match "\n.-\n(.-)\n", 1, true))
		end
	end)

	world.it("restores on a node without a certificate, for the service's user", function(w)
		local sealed, uid = use_command(w), proc.uid() == 0 and 65534 or proc.uid()
		w.policy.backup = ("{ to = directory { path = %q } }"):format(w.root .. "/backups")
		w:founded "a"
		w:must_put("a", "k", "v")
		assert.equal(0, w:beside("a", "backup"):exit())
		w:stop "a"
		w:wipe "a"
		world.write(sealed, "")
		assert.equal(4, (w:ends("a", { "latest", verb = "restore" })))
		assert(fs.remove(sealed))
		assert.equal(0, (w:ends("a", { "latest", "--owner", tostring(uid), verb = "restore" })))
		assert.equal(uid, assert(fs.stat(state_file(w, "a", "node.key"))).uid)
		w:boot "a"
		w:must_get("a", "k", "v")
	end)
end)
