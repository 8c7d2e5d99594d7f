-- The `endpoints` command without a cluster. spec/integration/report/endpoints_spec.lua has the cases with one.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local proc = require "core.proc"
local scratch = require "spec.support.scratch"
local yaml = require "core.yaml"

local BINARY = os.getenv "ETCD_BOOTSTRAP" or "build/etcd-bootstrap"
local NODES = 'discover = static { "127.0.9.2", "127.0.9.1", { address = "127.0.9.3", state = "dead" } }, '
local ISSUE = 'etcd = { tls = { issue = { ca_cert = "/pki/ca.crt", ca_key = "/pki/ca.key" } } }, '
local NAME = 'register = { hosts { name = "etcd.example.com" } }, '

describe("endpoints", function()
	local here
	before_each(function() here = scratch.new() end)
	after_each(function() here:remove() end)

	local function run(fields, ...)
		local result = assert(proc.run { BINARY, "endpoints", here:write("p.lua", "return { " .. fields .. " }"), timeout = 30, ... })
		return result.stdout, result.stderr, result.status
	end

	it("prints the live instances and one warning on a host that is not one of them", function()
		local stdout, stderr, status = run(NODES .. ISSUE)
		assert.same({ "https://127.0.9.1:2379,https://127.0.9.2:2379\n", 0 }, { stdout, status })
		assert.matches("^[^\n]*printing the provider's instances, which may differ from the members[^\n]*\n$", stderr)
	end)

	it("prints HOST:PORT pairs, also of a registered name", function()
		assert.equal("127.0.9.1:2379,127.0.9.2:2379\n", (run(NODES .. ISSUE, "--format", "hosts")))
		assert.same({ "etcd.example.com:2379\n", "", 0 }, { run(NODES .. ISSUE .. NAME, "--format", "hosts") })
		assert.equal("127.0.9.1:443\n",
			(run('discover = static { "127.0.9.1" }, etcd = { scheme = "https", client_port = 443, tls = { auto = true } }', "--format=hosts")))
	end)

	for name, provider in pairs {
		["a file that lacks the given self"] = 'static { file = %q, self = "workstation" }',
		["several providers"] = 'all_of { static { file = %q }, static { { address = "127.0.9.3", state = "dead" } } }',
		["a function that returns this host's own ID"] = [[function()
			return %q and inventory { self = "workstation", instances = { { address = "127.0.9.1" } } } end]],
	} do
		it("lists the instances of " .. name .. " on a host without a state directory", function()
			local stdout, _, status = run(("discover = %s, state_dir = %q")
				:format(provider:format(here:write("nodes", "127.0.9.1\n")), here:path "state"))
			assert.same({ "http://127.0.9.1:2379\n", 0 }, { stdout, status })
		end)
	end

	it("gives the provider's own reason for an empty list, as status does", function()
		local policy = ([[state_dir = %q, discover = function(ask)
			if ask.part then return { self = false, instances = {} } end
			return nil, "the service is not registered"
		end]]):format(here:path "state")
		local stdout, stderr, status = run(policy)
		assert.same({ "", 1 }, { stdout, status })
		assert.matches("the service is not registered", stderr)
		assert.matches('"cause":"discovery%-failed"',
			assert(proc.run { BINARY, "status", here:path "p.lua", "--json", timeout = 30 }).stdout)
	end)

	it("calls the provider once, whether or not it lists this host", function()
		for _, self in ipairs { "false", '"127.0.9.1"' } do
			local _, stderr = run(([[state_dir = %q, discover = function()
				log.warn "called"
				return { self = %s, instances = { { address = "127.0.9.1" } } }
			end]]):format(here:path "state", self))
			assert.equal(1, select(2, stderr:gsub("called", "")), stderr)
		end
	end)

	it("prints IPv6 addresses in brackets, with the client port", function()
		local policy = 'discover = static { "::1" }, etcd = { address = "private_v6", client_port = 4001 }'
		assert.equal("ETCDCTL_ENDPOINTS=http://[::1]:4001\n", (run(policy, "--format", "env")))
		assert.equal("[::1]:4001\n", (run(policy, "--format", "hosts")))
		assert.same({ etcd = { external = { endpoints = { "http://[::1]:4001" } } } },
			yaml.decode((run(policy, "--format", "kubeadm"))))
	end)

	for registrar, name in pairs {
		['hosts { name = "ETCD.example.com." }'] = "etcd.example.com",
		['rfc2136 { server = "127.0.0.1", zone = "example.com", name = "etcd" }'] = "etcd.example.com",
		['route53 { zone = "Z1", name = "etcd.example.com" }'] = "etcd.example.com",
		['route53 { zone = "example.com", name = "etcd.prod", relative = true }'] = "etcd.prod.example.com",
		['cloud_dns { zone = "z", name = "etcd.example.com" }'] = "etcd.example.com",
		['function() end, require "sdk.dns".publishes(function() end, "own.example"), hosts { name = "b" }'] = "own.example",
	} do
		it("prints the name of " .. registrar .. " without asking the provider", function()
			assert.same({ ("http://%s:2379\n"):format(name), "", 0 },
				{ run(('discover = function() error "asked" end, register = { %s }'):format(registrar)) })
		end)
	end

	for _, registrar in ipairs { 'route53 { zone = "Z1", name = "etcd" }', 'cloud_dns { zone = "z", name = "etcd" }' } do
		it("warns that the name of " .. registrar .. " is unknown", function()
			local fields = NODES .. ISSUE .. "register = { " .. registrar .. " }"
			local stdout, stderr = run(fields)
			assert.matches("^https://127.0.9.1:2379,", stdout)
			assert.matches("register%[1%] is relative to its zone", stderr)
			assert.matches("issued certificates do not cover the name of register%[1%]",
				assert(proc.run { BINARY, "check", here:path "p.lua", timeout = 30 }).stderr)
		end)
	end

	it("prints this node's certificate for etcdctl, and kubeadm's paths for kubeadm", function()
		assert.equal("ETCDCTL_ENDPOINTS=https://etcd.example.com:2379\nETCDCTL_CACERT=/pki/ca.crt\n"
			.. "ETCDCTL_CERT=/var/lib/etcd.state/node.crt\nETCDCTL_KEY=/var/lib/etcd.state/node.key\n",
			(run(NODES .. ISSUE .. NAME, "--format=env")))
		assert.same({ endpoints = { "https://etcd.example.com:2379" }, caFile = "/etc/kubernetes/pki/etcd/ca.crt",
			certFile = "/etc/kubernetes/pki/apiserver-etcd-client.crt", keyFile = "/etc/kubernetes/pki/apiserver-etcd-client.key",
		}, yaml.decode((run(NODES .. ISSUE .. NAME, "--format=kubeadm"))).etcd.external)
	end)

	it("quotes paths for the shell, prefers the probe certificate, and never prints the password", function()
		local text = run(NODES .. NAME .. ([[etcd = { scheme = "https", user = "root", password_file = %q,
			tls = { auto = true, probe_cert = "/it's $(id).crt", probe_key = "/k" } }]]):format(here:write("pw", "secret")), "--format=env")
		assert.not_matches("secret", text)
		assert.equal("/it's $(id).crt true\n", assert(proc.run { "sh", "-c",
			text .. 'echo "$ETCDCTL_CERT $ETCDCTL_INSECURE_SKIP_TLS_VERIFY"', timeout = 20 }).stdout)
	end)

	it("warns if this node's certificate lacks the name", function()
		assert(proc.run { "sh", "-ec", '"$0" cert ca "$1"; "$0" cert node n "$1"', BINARY, here.dir, timeout = 30 })
		local _, stderr = run(NODES .. NAME .. ('etcd = { scheme = "https", tls = { cert = %q, key = %q } }')
			:format(here:path "n.crt", here:path "n.key"))
		assert.matches("n.crt does not cover etcd.example.com", stderr)
	end)

	it("prints nothing if discovery fails or the format is unknown", function()
		local stdout, stderr, status = run(('discover = function() return nil, "the API is down" end, etcd = { data_dir = %q }')
			:format(here:path "data"))
		assert.same({ "", 1 }, { stdout, status })
		assert.matches("the API is down", stderr)
		stdout, stderr, status = run(NODES, "--format", "json")
		assert.same({ "", 2 }, { stdout, status })
		assert.matches("urls, hosts, env or kubeadm", stderr)
	end)
end)
