-- Runs the commands of docs/runbooks/expired-certificates.md against a real etcd.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local kept = require "spec.integration.kept"
local pki = require "spec.integration.pki"
local proc = require "core.proc"
local world = require "spec.integration.world"

local PAGE = assert(world.read "docs/runbooks/expired-certificates.md")

-- Runs the shell blocks under a heading in the CA's directory.
local function follow(w, heading)
	local script, dir = "", w.root .. "/ca"
	for block in (PAGE .. "\n## "):match("# " .. heading .. "\n(.-)\n## "):gmatch "```sh\n(.-)```" do
		script = script .. block:gsub("/etc/etcd%-bootstrap.lua", w.machines.a.dir .. "/policy.lua")
			:gsub("/etc/etcd/pki", dir):gsub("^etcd%-bootstrap", '"$0"')
	end
	local binary = world.succeed("realpath", world.binary):match "[^\n]+"
	return assert(proc.run { "sh", "-ec", script, binary, dir = dir, timeout = 60 })
end

local function await_status(w, status, pattern)
	world.wait(function()
		local result = follow(w, "Certificates have expired")
		return result.status == status and (result.stdout .. result.stderr):find(pattern), result.stderr
	end, 30, "status prints " .. pattern, 0.5)
end

local function expire(path, ...)
	world.write(path, world.succeed("openssl", "x509", "-in", path, "-days", "0", ...))
end

describe("the runbook for expired certificates", function()
	world.it("renews the operator's own certificates and CA", function(w)
		local dir = pki.self_issuing(w)
		for _, use in ipairs { "server", "peer" } do pki.issue(dir, use, { w:address "a" }) end
		w.etcd.scheme, w.etcd.peer_scheme = "'https'", "'https'"
		w.etcd.tls = ([[{ ca = "@/ca.crt", cert = "@/server.crt", key = "@/server.key", client_auth = true,
			peer_ca = "@/ca.crt", peer_cert = "@/peer.crt", peer_key = "@/peer.key" }]]):gsub("@", dir)
		w:founded "a"
		for _, base in ipairs { dir .. "/server", dir .. "/peer" } do
			world.write(base .. ".crt", world.succeed("openssl", "x509", "-x509toreq", "-in", base .. ".crt",
				"-key", base .. ".key", "-copy_extensions", "copy"))
			expire(base .. ".crt", "-req", "-copy_extensions", "copy", "-CA", w.tls.ca, "-CAkey", dir .. "/ca.key")
		end
		await_status(w, 3, "etcd.tls.cert: the certificate in .- expired on")
		assert.equal(PAGE:match "```text\n(.-)```", follow(w, "Your own certificates").stdout)
		await_status(w, 0, " healthy")

		expire(w.tls.ca, "-key", dir .. "/ca.key")
		await_status(w, 3, "etcd.tls.ca: the certificate in .- expired on")
		assert.equal(0, follow(w, "The CA certificate").status)
		w:stop "a"
		w:boot "a"
		await_status(w, 0, " healthy")
	end)

	world.it("reports a certificate that expires soon or is refused, until its file is replaced", function(w)
		local dir, addresses = pki.self_issuing(w), { w:address "a", "127.0.0.1" }
		local function cert(name, ...) world.succeed(world.binary, "cert", "node", name, dir, ...) end
		local base = dir .. "/" .. addresses[1]
		cert(addresses[1], "--lifetime", "2d")
		w.etcd.scheme, w.etcd.peer_scheme = "'https'", "'https'"
		w.etcd.tls = ([[{ ca = %q, cert = "@.crt", key = "@.key", peer_ca = %q, peer_cert = "@.crt", peer_key = "@.key" }]])
			:format(w.tls.ca, w.tls.ca):gsub("@", base)
		kept.founded(w, "a")
		local function await(cause)
			world.wait(function() return (kept.status(w, "a").problems[1] or {}).cause == cause end, 30, tostring(cause))
			assert.matches("_certificate_problem " .. (cause and 1 or 0) .. "\n", kept.get(w, "a", "/metrics").body)
		end
		await "certificate-expiring"
		await_status(w, 0, "expires on")
		assert.equal(1, select(2, w.machines.a.run:log():gsub("expires on", "")))
		cert(addresses[1], "--renew")
		await(nil)

		pki.issue(pki.authority(w.root .. "/foreign"), addresses[1], addresses)
		for _, suffix in ipairs { ".crt", ".key" } do
			assert(os.rename(w.root .. "/foreign/" .. addresses[1] .. suffix, base .. suffix))
		end
		await "certificate-invalid"
		local diagnose = w:beside("a", "diagnose")
		diagnose:exit(30)
		assert.matches("certificate is refused", diagnose:stdout())
		for _, wrong in ipairs { "another process", "bootstrap recover", "lost quorum" } do
			assert.not_matches(wrong, diagnose:stdout())
		end
		kept.stop_all(w, "a")
	end)

	for extensions, reason in pairs {
		["basicConstraints=CA:TRUE\nkeyUsage=digitalSignature"] = "lacks the key usage keyCertSign",
		["basicConstraints=CA:TRUE\nextendedKeyUsage=serverAuth"] = "lacks the extended key usage clientAuth",
	} do
		world.it("reissues an intermediate CA certificate that " .. reason, function(w)
			local dir, below = pki.self_issuing(w), pki.authority(w.root .. "/intermediate")
			world.succeed("sh", "-ec", [[cd "$0"; cp ca.crt parent.crt; cp ca.key parent.key; cp "$1/ca.key" old.key
				printf '%s\n' "$2" subjectKeyIdentifier=01:02:03 authorityKeyIdentifier=keyid >wrong
				openssl x509 -in "$1/ca.crt" -CA ca.crt -CAkey ca.key -extfile wrong -days 365 -out old.crt
				cp old.crt "$1/ca.crt"]], dir, below, extensions)
			pki.issue(below, "node", { w:address "a", "127.0.0.1" })
			local function install(name)
				world.write(dir .. "/node.crt", world.read(below .. "/node.crt") .. world.read(dir .. "/" .. name))
			end
			install "old.crt"
			w.etcd.scheme, w.etcd.peer_scheme = "'https'", "'https'"
			w.etcd.tls = ([[{ ca = "@/ca.crt", cert = "@/node.crt", key = %q, peer_ca = "@/ca.crt", peer_cert = "@/node.crt",
				peer_key = %q }]]):format(below .. "/node.key", below .. "/node.key"):gsub("@", dir)
			w:list { "a" }
			w:boot("a"):says "serving client traffic securely"
			await_status(w, 3, "the intermediate CA certificate in %S+/node.crt %(CN = intermediate%) " .. reason)
			assert.equal(0, follow(w, "A CA certificate that may not sign").status)
			install "new.crt"
			await_status(w, 0, " healthy")
		end)
	end

	world.it("renews an issued certificate that expired during a pause", function(w)
		pki.self_issuing(w, "lifetime = 5")
		kept.founded(w, "a")
		assert.equal(0, w:beside("a", "pause"):exit())
		w.machines.a.run:says "waiting to renew the certificate: this node is paused"
		await_status(w, 3, "node.crt expired at")
		assert.equal(0, follow(w, "Issued certificates").status)
		await_status(w, 0, " healthy")
		kept.stop_all(w, "a")
	end)
end)
