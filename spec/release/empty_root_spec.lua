-- empty_root_spec.lua - the release tarball works in a root file system that holds nothing else, not even /dev.
-- SPDX-License-Identifier: MIT
local bind = require "spec.support.bind"
local fs = require "core.fs"
local listener = dofile "spec/core/listener.lua"
local proc = require "core.proc"
local release = require "spec.release.release"

local ADDRESS = "127.44.23.1"
local EXAMPLES = "/share/doc/etcd-bootstrap/examples"

describe("in an empty root, the tarball's binary", function()
	local directory, root, close

	setup(function()
		directory = listener.directory()
		root = directory .. "/root"
		listener.certificates(directory, "ca", { server = "IP:" .. ADDRESS .. ",DNS:api.test" })
		listener.certificates(directory, "unrelated", {})
		close = listener.open(directory, { {
			address = ADDRESS, port = 8443, kind = "pages", pages = { ["/"] = { 200, "verified" } },
			tls = { cert = directory .. "/server.crt", key = directory .. "/server.key" },
		} })
	end)
	teardown(function()
		close()
		listener.forget(directory)
	end)
	before_each(function()
		release.run { "rm", "-rf", root }
		release.run { "mkdir", root }
		release.run { "tar", "-xzf", release.tarball(release.host_arch), "--strip-components=1", "-C", root }
	end)

	local function write(path, text)
		release.run { "mkdir", "-p", root .. path:match ".*/" }
		assert(fs.write(root .. path, text))
	end

	local function command(...)
		release.require_root()
		return { "env", "-i", "/usr/sbin/chroot", root, "/bin/etcd-bootstrap", ... }
	end

	local function evaluate(expression, ...)
		write("/script.lua", ("print(%s)"):format(expression:format(...)))
		return release.run(command("lua", "/script.lua")):match "[^\n]*"
	end

	local function get(host)
		return evaluate([[(function(response, _, code) return response and response.body or code end)(
			require "core.http".request { url = "https://%s:8443/" })]], host)
	end

	it("checks a policy that requires cjson", function()
		write("/policy.lua", [[return { discover = static(require "cjson".decode '["127.0.0.1"]') }]])
		assert.equal(0, proc.run(command("check", "/policy.lua")).status)
	end)

	it("decodes XML and YAML", function()
		assert.equal("é&", evaluate [[require "core.xml".decode("<a>é&amp;</a>", { a = true }).a]])
		assert.equal("c", evaluate [[require "core.yaml".decode("a: [b, c]").a[2] ]])
	end)

	it("queries a name server", function()
		if bind.missing() then pending(bind.missing()) end
		local server = bind.start(directory, { ["example.com"] = "one A 10.0.0.1\n" })
		finally(function() server:stop() end)
		assert.equal("10.0.0.1", evaluate([[require "cloud.dns.message".read(assert(
			require "core.dns".query { name = "one.example.com", type = 1, server = %q })).answers[1].value]], server.address))
	end)

	it("sets owners by name", function()
		write("/etc/passwd", "etcd:x:123:124::/:/bin/false\n")
		write("/etc/group", "backup:x:125:\n")
		assert.equal("true", evaluate [[require "core.fs".write("/owned", "", { owner = "etcd:backup" })]])
		assert.equal("123:125\n", release.run { "stat", "-c", "%u:%g", root .. "/owned" })
	end)

	it("trusts no server without a CA store", function()
		assert.equal("tls", get(ADDRESS))
	end)

	for _, path in ipairs {
		"/etc/ssl/certs/HASH.0", "/etc/ssl/certs/ca-certificates.crt", -- Debian
		"/etc/pki/tls/certs/ca-bundle.crt", "/etc/pki/ca-trust/extracted/pem/directory-hash/HASH.0", -- RHEL
		"/etc/ssl/cert.pem", -- Alpine
	} do
		it("verifies servers against " .. path, function()
			local hash = release.run { "openssl", "x509", "-noout", "-hash", "-in", directory .. "/ca.crt" }:match "%x+"
			local store = path:gsub("HASH", hash)
			write("/etc/hosts", ADDRESS .. " api.test\n")
			write(store, fs.read(directory .. "/ca.crt"))
			assert.equal("verified", get "api.test")
			write(store, fs.read(directory .. "/unrelated.crt"))
			assert.equal("tls", get "api.test")
		end)
	end

	it("runs the specs of examples with `test`", function()
		local output = release.run(command("test", EXAMPLES .. "/static_spec.lua", EXAMPLES .. "/asg_spec.lua"))
		assert.matches("[1-9]%d* successes / 0 failures / 0 errors", output)
	end)

	it("reports a failing spec with its line and exits with status 1", function()
		write("/bad_spec.lua", 'it("fails", function()\n\tassert.same({ 1 }, { 2 })\nend)\n')
		local result = assert(proc.run(command("test", "/bad_spec.lua")))
		assert.equal(1, result.status)
		assert.matches("bad_spec.lua:2: Expected objects to be the same", result.stdout, 1, true)
	end)
end)
