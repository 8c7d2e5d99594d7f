-- The problems that report/tls.lua derives from real certificate files and from failed handshakes.
-- SPDX-License-Identifier: MIT
local certificates = require "etcd.certificates"
local clusters = require "facts.clusters"
local keypair = require "tls.keypair"
local permissions = require "report.permissions"
local problems = require "report.problems"
local proc = require "core.proc"
local scratch = require "spec.support.scratch"
local tls = require "report.tls"
local tls_files = require "report.tls_files"
local x509 = require "core.x509"

local DAY, NOW = 86400, os.time()

describe("certificate problems", function()
	local here, ca, key, policy, f, memory

	local function sign(request, by, from, to)
		return assert(x509.sign(request, by.key, by.pem, NOW + math.floor(from * DAY), NOW + math.floor(to * DAY)))
	end

	local function authority(days, parent)
		local new = { key = x509.key() }
		new.pem = sign(x509.request(new.key, {}, "CA " .. days, "ca"), parent or new, -100, days)
		return new
	end

	local function leaf(from, to, by, address, role)
		return sign(x509.request(key, { address or "10.0.0.1" }, nil, role), by or ca, from, to)
	end

	-- Returns a line for each problem, that many days from now.
	local function reported(days)
		local state, lines = { recall = function(_, name) return memory[name] end }, {}
		local files = tls_files.inspect(policy, state, f, NOW + (days or 0) * DAY)
		memory.certificates = files.leaves
		tls.detect({ host = { tls = files }, facts = f }, function(code, detail)
			table.insert(lines, code:match "[^/]*" .. " " .. detail)
			return {}
		end)
		return table.concat(lines, "\n")
	end

	local function fail(name, kind)
		local probe = f.probes[name]
		probe.verdict, probe.code, probe.why, probe.peer_tls = "unknown", "tls", kind, { kind = kind, why = kind }
	end

	before_each(function()
		here, ca, key, memory = scratch.new(), authority(900), x509.key(), {}
		local files = { ca = here:write("ca", ca.pem), cert = here:write("crt", leaf(0, 365)), key = here:write("key", key) }
		files.peer_ca, files.peer_cert, files.peer_key = files.ca, files.cert, files.key
		policy = { etcd = { scheme = "https", peer_scheme = "https", tls = files, extra = {} } }
		local members = {}
		f = { now = NOW + 1, probes = {}, data_dir = { locked = true }, clusters = { { members = members } } }
		for i, name in ipairs { "a", "b", "c" } do
			members[i] = { peer_urls = { ("https://10.0.0.%d:2380"):format(i) } }
			f.probes[name] = { verdict = "quorum", peer_url = members[i].peer_urls[1], members = members }
		end
		f.me = members[1]
	end)
	after_each(function() here:remove() end)

	it("include a damaged file that etcd has generated, while etcd uses it", function()
		policy.etcd.tls, policy.etcd.data_dir = { peer_auto = true }, here.dir
		here:write("fixtures/peer/cert.pem", leaf(0, 365))
		assert.equal("", reported())
		here:write("fixtures/peer/key.pem", key)
		assert.equal("", reported())
		local path = here:write("fixtures/peer/key.pem", "")
		assert.equal(("certificate-invalid etcd's automatic peer key %s is empty"):format(path), reported())
		policy.etcd.tls = {}
		assert.equal("", reported())
		policy.etcd.extra.ETCD_PEER_AUTO_TLS = "true"
		assert.matches("is empty", reported())
	end)

	it("reports a new two-day certificate in one unchanging problem, until it expires or is replaced", function()
		assert.equal("", reported())
		here:write("crt", leaf(0, 2))
		assert.matches("^certificate%-expiring [^;\n]*/crt [^;\n]* expires on [^;\n]*$", reported())
		assert.equal(reported(), reported(1))
		assert.matches("^certificate%-invalid [^\n]* expired on [^\n]*$", reported(3))
		here:write("crt", leaf(0, 365))
		assert.equal("", reported())
	end)

	it("reports a certificate that another tool renews only when that is overdue", function()
		here:write("crt", leaf(-2, 1))
		assert.matches("expires on", reported())
		here:write("crt", leaf(0, 3))
		assert.equal("", reported() .. reported(2.5))
		assert.matches("expires on", reported(2.9))
	end)

	it("reports an issued certificate only when its renewal is overdue, but its CA 30 days ahead", function()
		policy.etcd.tls.issue = { ca_cert = policy.etcd.tls.ca }
		here:write("crt", leaf(0, 30))
		assert.equal("", reported(21))
		assert.matches("expires on", reported(26))
		assert.matches("\ncertificate%-expiring etcd.tls.issue.ca_cert", reported(880))
	end)

	it("reports an old CA in a bundle only while a certificate depends on it", function()
		local old = authority(5)
		here:write("ca", old.pem .. ca.pem)
		assert.equal("", reported() .. reported(6))
		here:write("crt", leaf(0, 365, old))
		assert.matches("CA 5%) expires on", reported())
	end)

	it("reports an intermediate certificate", function()
		local intermediate = authority(7, ca)
		here:write("crt", leaf(0, 365, intermediate) .. intermediate.pem)
		assert.matches("CA 7%) expires on", reported())
	end)

	it("ignores an expired copy of an extended CA behind the leaf, as `check` does", function()
		local intermediate = authority(800, ca)
		local old_root = sign(x509.request(ca.key, {}, "CA 900", "ca"), { key = ca.key }, -100, -1)
		local old_intermediate = sign(x509.request(intermediate.key, {}, "CA 800", "ca"), ca, -100, -1)
		local below = leaf(-9, 365, intermediate) .. old_intermediate
		for _, chain in ipairs { leaf(-9, 365) .. old_root, below .. intermediate.pem .. old_root } do
			here:write("crt", chain)
			assert.same({ "", {} }, { reported(), certificates.check(policy.etcd, NOW) })
		end
		here:write("crt", below)
		assert.matches("CA 800%) expired on", reported())
		assert.matches("CA 800%) expired on", certificates.check(policy.etcd, NOW)[1].text)
	end)

	it("watches the files of etcd.extra, and prefers those that the running etcd was given", function()
		policy.etcd.extra.ETCD_PEER_CLIENT_CERT_FILE = here:write("extra", leaf(0, 2))
		assert.matches("/extra .* expires on", reported())
		local path = here:write("running", leaf(0, 2))
		memory.launch = { argv = { "etcd", "--cert-file", path }, env = {}, programs = {}, ca = {} }
		assert.matches("^certificate%-expiring %-%-cert%-file: [^;]*/running [^;]*$", reported())
		memory.launch.file = { text = ("peer-transport-security:\n  cert-file: %q\n"):format(path) }
		assert.matches("peer%-cert%-file: .*/running ", reported())
	end)

	it("skips a path of etcd's that is relative or empty, or may be in a container's root", function()
		for _, path in ipairs { "c.pem", "pki/c.pem", "./c.pem", "/c.pem", "" } do
			memory.launch = { argv = { "etcd" }, env = { ETCD_CERT_FILE = path }, programs = {}, ca = {} }
			assert.equal("", reported())
		end
	end)

	it("names the working directory if a relative path of the policy is missing", function()
		policy.etcd.tls.cert = "c.pem"
		assert.matches("c.pem: No such file or directory %(relative to the working directory, /", reported())
	end)

	it("reads a path with a space from etcd's configuration file", function()
		local path = here:write("my crt", leaf(0, 2))
		memory.launch = { argv = { "etcd" }, env = {}, programs = {}, ca = {} }
		for _, section in ipairs { "\n  cert-file: %q\n", "\n  cert-file: %s # comment\n", " { cert-file: '%s' }" } do
			memory.launch.file = { text = "peer-transport-security:" .. section:format(path) }
			assert.matches("/my crt .* expires on", reported())
		end
	end)

	it("reports a mismatched or missing key instead of the handshakes that it breaks", function()
		fail("b", "failed")
		here:write("key", x509.key())
		assert.matches("^certificate%-invalid [^\n]* does not match [^;\n]*$", reported())
		os.remove(policy.etcd.tls.key)
		assert.matches("^certificate%-invalid [^\n]*No such file[^;\n]*$", reported())
	end)

	it("leaves an unreadable key to the problem permission-denied", function()
		local paths = { policy.etcd.tls.key }
		local files = { findings = {}, paths = paths, denied = paths }
		local denied = permissions.with_tls(nil, policy, files, "service")
		assert.equal(paths[1], denied[1].path)
		fail("b", "failed")
		local host = { tls = files, denied = denied }
		assert.has_no_error(function() tls.detect({ host = host, facts = f, found = problems.of { host = host } }, error) end)
	end)

	it("blames a certificate's CA, name or key usage only if a handshake fails", function()
		for text, pem in pairs { ["local issuer"] = leaf(0, 365, authority(800)),
			["not valid for 10.0.0.1"] = leaf(0, 365, ca, "10.9.9.9"), serverAuth = leaf(0, 365, ca, nil, "client") } do
			here:write("crt", pem)
			f.probes.b.peer_tls = nil
			assert.equal("", reported())
			fail("b", "refused")
			assert.matches("^certificate%-invalid [^\n]*" .. text .. "[^\n]*$", reported())
		end
	end)

	describe("before any handshake fails", function()
		local function install(pem) policy.etcd.tls.peer_cert = here:write("peer", pem) end

		local function with_usage(usage)
			return assert(proc.run { "openssl", "req", "-x509", "-key", policy.etcd.tls.key, "-subj", "/O=a", "-days", "99",
				"-CA", policy.etcd.tls.ca, "-CAkey", here:write("ca.key", ca.key), "-addext", "subjectAltName=IP:10.0.0.1",
				"-addext", "extendedKeyUsage=" .. usage, timeout = 20 }).stdout
		end

		before_each(function()
			policy.etcd.tls.verify = true
			memory.members = { addresses = { { peer_url = f.probes.a.peer_url }, { peer_url = f.probes.b.peer_url } } }
		end)

		it("include a peer certificate with the wrong CA, name or key usage", function()
			for text, pem in pairs { ["local issuer"] = leaf(0, 365, authority(800)), clientAuth = with_usage "serverAuth",
				["not valid for 10.0.0.1"] = leaf(0, 365, ca, "10.9.9.9"), serverAuth = with_usage "clientAuth" } do
				install(pem)
				assert.matches("^certificate%-invalid [^\n]*" .. text .. "[^;\n]*$", reported(1))
			end
		end)

		it("exclude either CA of a rotation, and an intermediate in either file", function()
			local new = authority(950)
			local intermediate = authority(800, new)
			local below = leaf(0, 365, intermediate)
			for pem, bundle in pairs { [leaf(0, 365)] = new.pem .. ca.pem, [leaf(0, 365, new)] = ca.pem .. new.pem,
				[below .. intermediate.pem] = new.pem, [below] = new.pem .. intermediate.pem } do
				install(pem)
				policy.etcd.tls.peer_ca = here:write("peer_ca", bundle)
				assert.equal("", reported())
			end
		end)

		it("exclude a CA that only clients or peers need to trust", function()
			install(leaf(0, 365))
			here:write("crt", leaf(0, 365, authority(800)))
			assert.equal("", reported())
			install(leaf(0, 365, authority(800)))
			policy.etcd.tls.verify = false
			assert.equal("", reported())
		end)

		it("exclude a key usage that etcd does not need", function()
			install(with_usage "serverAuth,anyExtendedKeyUsage")
			assert.equal("", reported(1))
			install(with_usage "serverAuth")
			policy.etcd.extra.ETCD_PEER_CLIENT_CERT_FILE = here:write("dial", leaf(0, 365, authority(800), "10.9.9.9", "client"))
			assert.equal("", reported(1))
			policy.etcd.extra, policy.etcd.tls.peer_ca = {}, nil
			assert.equal("", reported(1))
		end)

		it("go by the running command if `exec` is a function, which may name another certificate for dialling peers", function()
			install(with_usage "serverAuth")
			policy.exec = function() end
			assert.equal("", reported(1))
			memory.launch = { argv = { "etcd" }, env = {}, programs = {}, ca = {} }
			assert.matches("lacks the extended key usage clientAuth", reported(1))
			memory.launch.argv[2] = "--peer-client-cert-file=dial.crt"
			assert.equal("", reported(1))
		end)

		describe("with a defective CA certificate", function()
			local CA_FLAG = "basicConstraints=critical,CA:TRUE"

			-- Without a parent, it is a root. `renewed` supplies the key.
			local function issuer(name, parent, extensions, renewed)
				local new = { key = renewed and renewed.key or x509.key() }
				local argv = { "openssl", "req", "-x509", "-config", "/dev/null", "-key", here:write("new.key", new.key),
					"-subj", "/CN=" .. name, "-days", "800", "-addext", "subjectKeyIdentifier=hash", timeout = 20 }
				local function append(...) table.move({ ... }, 1, select("#", ...), #argv + 1, argv) end
				if parent then append("-CA", here:write("by.crt", parent.pem), "-CAkey", here:write("by.key", parent.key)) end
				for extension in extensions:gmatch "%S+" do append("-addext", extension) end
				new.pem = assert(proc.run(argv)).stdout
				return new
			end

			local function trust(pem) policy.etcd.tls.peer_ca = here:write("peer_ca", pem) end

			for _, case in ipairs {
				{ "basicConstraints=CA:FALSE", "lacks the basic constraint CA:TRUE" },
				{ "keyUsage=keyCertSign", "lacks the basic constraint CA:TRUE" },
				{ CA_FLAG .. " keyUsage=digitalSignature", "lacks the key usage keyCertSign" },
				{ CA_FLAG .. " extendedKeyUsage=serverAuth", "lacks the extended key usage clientAuth" },
				{ CA_FLAG .. " extendedKeyUsage=clientAuth", "lacks the extended key usage serverAuth" },
				{ CA_FLAG .. " extendedKeyUsage=codeSigning", "lacks the extended key usage serverAuth and clientAuth" },
			} do
				it("name the CA certificate, its file and the reason for " .. case[1], function()
					local function check(subject)
						assert.matches(("^certificate%%-invalid [^;\n]*: %s %s$"):format(subject, case[2]), reported(1))
					end
					local bad = issuer("bad", ca, case[1])
					install(leaf(0, 365, bad) .. bad.pem)
					check "the intermediate CA certificate in %S+/peer %(CN = bad%)"
					install(leaf(0, 365, bad))
					trust(ca.pem .. bad.pem)
					check "the intermediate CA certificate in %S+/peer_ca %(CN = bad%)"
					local root = issuer("root", nil, case[1])
					install(leaf(0, 365, root))
					trust(root.pem)
					check "the root CA certificate in %S+/peer_ca %(CN = root%)"
				end)
			end

			it("name the CA certificate whose path length is exceeded, unless it is above the trusted one", function()
				local upper = issuer("upper", ca, CA_FLAG .. ",pathlen:0")
				local lower = issuer("lower", upper, CA_FLAG)
				install(leaf(0, 365, upper) .. upper.pem)
				assert.equal("", reported(1))
				install(leaf(0, 365, lower) .. lower.pem .. upper.pem)
				assert.matches("%(CN = upper%) has the path length constraint 0, but 1 intermediate CA below it$", reported(1))
				trust(ca.pem .. lower.pem)
				assert.equal("", reported(1))
			end)

			it("exclude a CA certificate that is not in the chain, or that allows what is needed", function()
				local good = issuer("good", ca, CA_FLAG .. " keyUsage=keyCertSign extendedKeyUsage=serverAuth,clientAuth")
				local other = issuer("other", ca, "basicConstraints=CA:FALSE")
				install(leaf(0, 365, good) .. other.pem .. good.pem)
				trust(other.pem .. ca.pem)
				fail("b", "refused")
				f.now = NOW + 2 * DAY
				assert.matches("^probe%-failed", reported(1))
			end)

			it("exclude client authentication if etcd connects to its peers with another certificate", function()
				local server = issuer("server", ca, CA_FLAG .. " extendedKeyUsage=serverAuth")
				policy.etcd.extra.ETCD_PEER_CLIENT_CERT_FILE = here:write("dial", leaf(0, 365))
				install(leaf(0, 365, server) .. server.pem)
				assert.equal("", reported(1))
			end)

			it("blame what only OpenSSL rejects once a probe that verifies has failed", function()
				local any = issuer("bad", ca, CA_FLAG .. " extendedKeyUsage=anyExtendedKeyUsage")
				local unsigning = issuer("bad", ca, CA_FLAG .. " keyUsage=cRLSign", any)
				for _, chain in ipairs { any.pem, unsigning.pem .. issuer("bad", ca, CA_FLAG, any).pem } do
					install(leaf(0, 365, any) .. chain)
					f.probes.a.peer_tls, policy.etcd.tls.verify = nil, true
					assert.equal("", reported(1))
					fail("a", "invalid")
					assert.matches("%(CN = bad%) lacks .*etcd accepts", reported(1))
					policy.etcd.tls.verify = false
					assert.not_matches("CN = bad", reported(1))
				end
			end)

			it("are the reason for refusing an issued certificate", function()
				local bad = issuer("bad", ca, CA_FLAG .. " extendedKeyUsage=serverAuth")
				local _, message = keypair.verify(leaf(0, 365, bad) .. bad.pem, key, ca.pem, NOW + DAY, "it", "/ca")
				assert.matches("the intermediate CA certificate (CN = bad) lacks the extended key usage clientAuth", message, 1, true)
			end)
		end)

		it("exclude an address that the member list does not have", function()
			install(leaf(0, 365, ca, "a.example.com"))
			memory.members.addresses[1].peer_url = "https://a.example.com:2380"
			assert.equal("", reported())
		end)
	end)

	it("blames one node that disagrees, but this node if all do", function()
		f.probes.a.verdict = "no-quorum"
		fail("b", "untrusted")
		assert.matches("^probe%-failed .*to b fail", reported())
		assert.is_nil(clusters.obstacle(f))
		fail("c", "untrusted")
		assert.matches("^certificate%-invalid .*to b, c fail", reported())
		assert.equal("untrusted", clusters.obstacle(f))
		assert.is_true(tls.hides_quorum(f))
	end)

	it("ignores handshakes that failed before a file was replaced", function()
		fail("b", "refused")
		assert.matches("to b fail", reported())
		here:write("crt", leaf(0, 300))
		assert.equal("", reported(1))
	end)

	it("reports healthy peers that close this node's connections, unless etcd connects from another address", function()
		for _, probe in pairs(f.probes) do probe.peer_tls = { kind = "closed", why = "closed" } end
		assert.matches("^certificate%-invalid", reported())
		policy.etcd.extra.ETCD_EXPERIMENTAL_SET_MEMBER_LOCALADDR = "true"
		assert.equal("", reported())
	end)

	it("does not hide that a majority has stopped", function()
		fail("a", "invalid")
		f.probes.b.verdict, f.probes.c.verdict = "refused", "refused"
		assert.is_false(tls.hides_quorum(f))
	end)
end)
