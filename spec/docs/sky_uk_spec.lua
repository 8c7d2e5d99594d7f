-- Every flag of sky-uk/etcd-bootstrap, of 1.x (one dash) and of 2.x: what it did there, and what it does here.
-- SPDX-License-Identifier: MIT
local policy = require "config.load"

-- What the policy file gives to the makers of providers and registrars, by their names.
local given
local FAKES = { "providers.aws", "providers.gcp", "providers.srv", "providers.vsphere", "registrars.route53", "registrars.target_group" }

local function maker(name)
	return function(o)
		given[name] = o or {}
		return function() return given.list end
	end
end

-- A line that is enough for each cloud; a flag is tried behind it.
local AWS1, AWS2 <const> = "-cloud aws", "aws"
local VM1 <const> = "-cloud vmware -vmware-username u -vmware-password p -vmware-host vc -vmware-environment prod -vmware-role etcd"
local VM2 <const> = "vmware --vsphere-username u --vsphere-host vc --vm-name me --environment prod --role etcd"
local GCP1 <const> = "-cloud gcp -gcp-project-id p -gcp-environment prod -gcp-role etcd"
local GCP2 <const> = "gcp --project-id p --environment prod --role etcd"
local SRV <const> = "aws --instance-lookup-method srv --srv-domain-name example.com"
local TLS <const> = "aws --enable-tls --tls-ca a --tls-cert b --tls-key c --tls-peer-ca d --tls-peer-cert e --tls-peer-key f"

-- The line, what its last flags did there, where to look here, what stands there.
local FLAGS = {
	{ AWS1, "the cloud; without it, an error", "asg", {} },
	{ AWS2, "the sub-command", "asg", {} },
	{ AWS1 .. " -o /f", "the file", "output.1.path", "/f" },
	{ AWS2 .. " --output-file /f", "the file", "output.1.path", "/f" },
	{ AWS2 .. " -X", "more was logged; --log-level debug does it", "warned", "--debug is ignored; use etcd-bootstrap --log-level debug" },
	{ AWS1 .. " -route53-zone-id Z -domain-name d", "A records of all machines", "route53.zone", "Z" },
	{ AWS1 .. " -route53-zone-id Z -domain-name d", "their name", "route53.name", "d" },
	{ AWS1 .. " -route53-zone-id Z -route53-domain-name d", "their name, until 0.1", "route53.name", "d" },
	{ AWS2 .. " -r route53 --r53-zone-id Z --dns-hostname d", "the same", "route53.zone", "Z" },
	{ AWS2 .. " -r route53 --r53-zone-id Z --dns-hostname d", "the same", "route53.name", "d" },
	{ AWS2 .. " -r lb --lb-target-group-name g", "targets, all machines", "target_group.name", "g" },
	{ AWS2 .. " --registration-provider noop", "registration skipped", "register", nil },
	{ AWS2 .. " --instance-lookup-method asg", "the machine's own group", "asg", {} },
	{ SRV, "SRV records, their targets' TXT records", "srv.txt", true },
	{ SRV, "of this domain", "srv.domain", "example.com" },
	{ SRV, "of this service unless given", "srv.service", "etcd-bootstrap" },
	{ SRV .. " --srv-service s", "of this service", "srv.service", "s" },
	{ SRV, "URLs have the targets' names", "etcd.address", "hostname" },
	{ TLS, "https everywhere", "etcd.scheme", "https" },
	{ TLS, "https everywhere", "etcd.peer_scheme", "https" },
	{ TLS, "ETCD_TRUSTED_CA_FILE", "etcd.tls.ca", "a" }, { TLS, "ETCD_CERT_FILE", "etcd.tls.cert", "b" },
	{ TLS, "ETCD_KEY_FILE", "etcd.tls.key", "c" }, { TLS, "ETCD_PEER_TRUSTED_CA_FILE", "etcd.tls.peer_ca", "d" },
	{ TLS, "ETCD_PEER_CERT_FILE", "etcd.tls.peer_cert", "e" }, { TLS, "ETCD_PEER_KEY_FILE", "etcd.tls.peer_key", "f" },
	{ VM1, "the login", "vsphere.user", "u" }, { VM1, "in every list of processes", "vsphere.password", "p" },
	{ VM1, "the vCenter", "vsphere.server", "vc:443" }, { VM1 .. " -vmware-port 8443", "its port", "vsphere.server", "vc:8443" },
	{ VM1, "certificates were not verified", "vsphere.insecure", true },
	{ VM1 .. " -vmware-insecure=false", "they were", "vsphere.insecure", false },
	{ VM1 .. " -vmware-attempts 5", "tries of a call, without a pause; here until the deadline", "vsphere.timeout", nil },
	{ VM1 .. " -vmware-vm-name me", "this machine: any whose name is a part of that", "vsphere.self", "me" },
	{ VM1, "here its uuid tells", "vsphere.self", nil },
	{ VM1, "tags_environment of the machines", "vsphere.environment", "prod" }, { VM1, "tags_role", "vsphere.role", "etcd" },
	{ VM2, "the login", "vsphere.user", "u" }, { VM2, "VSPHERE_PASSWORD", "vsphere.password", "secret" },
	{ VM2, "the vCenter", "vsphere.server", "vc:443" }, { VM2 .. " --vsphere-port 8443", "its port", "vsphere.server", "vc:8443" },
	{ VM2, "certificates were verified", "vsphere.insecure", false },
	{ VM2 .. " --insecure-skip-verify", "they were not", "vsphere.insecure", true },
	{ VM2 .. " --max-api-attempts 5", "tries of a call", "vsphere.timeout", nil },
	{ VM2, "this machine", "vsphere.self", "me" }, { VM2, "the machines", "vsphere.environment", "prod" },
	{ VM2, "the machines", "vsphere.role", "etcd" },
	{ GCP1, "the project", "labels.project", "p" }, { GCP1, "a label of the machines", "labels.environment", "prod" },
	{ GCP1, "another", "labels.role", "etcd" },
	{ GCP2, "the project", "labels.project", "p" }, { GCP2, "a label of the machines", "labels.environment", "prod" },
	{ GCP2, "another", "labels.role", "etcd" },
}

describe("sky-uk.lua", function()
	local getenv, log, before = os.getenv, require "core.log", {}
	local warn = log.warn

	setup(function()
		for _, name in ipairs(FAKES) do
			before[name] = package.loaded[name] or false
			package.loaded[name] = maker(name:match "[^.]+$")
		end
		package.loaded["providers.aws"] = { asg = maker "asg" }
		package.loaded["providers.gcp"] = { labels = maker "labels" }
		os.getenv = function(name) return name == "VSPHERE_PASSWORD" and "secret" or nil end -- luacheck: ignore 122
		log.warn = function(text) given.warned = text end
	end)
	teardown(function()
		for name, module in pairs(before) do package.loaded[name] = module or nil end
		os.getenv, log.warn = getenv, warn -- luacheck: ignore 122
	end)

	local function load(line, set)
		given = {}
		local words = set or {}
		for word in line:gmatch "%S+" do words[#words + 1] = word end
		return policy.load("examples/sky-uk.lua", { args = words })
	end

	local function at(t, path)
		for key in path:gmatch "[^.]+" do
			if type(t) ~= "table" then return nil end
			t = t[math.tointeger(tonumber(key)) or key]
		end
		return t
	end

	for _, row in ipairs(FLAGS) do
		local line, there, where, value = table.unpack(row, 1, 4)
		it(("%s: there %s; here %s = %s"):format(line, there, where, tostring(value)), function()
			local p = assert(load(line))
			local found = at(given, where)
			if found == nil then found = at(p, where) end
			assert.same(value, found)
		end)
	end

	it("wants three machines, or as many as match", function()
		for _, case in ipairs { { 0, 3 }, { 2, 3 }, { 5, 5 } } do
			local p = assert(load(VM2))
			given.list = { instances = { { state = "dead" }, { state = "leaving" } } }
			for i = 1, case[1] do given.list.instances[i + 2] = { state = i == 1 and "unknown" or "live" } end
			assert.equal(case[2], p.discover({}).desired)
		end
		assert.equal(5, assert(load(VM2, { size = "5" })).size)
	end)

	it("verifies the certificate where --set ca or thumbprint makes it possible", function()
		assert(load(VM1, { thumbprint = "AA:BB" }))
		assert.same({ "AA:BB", false }, { given.vsphere.thumbprint, given.vsphere.insecure })
		assert(load(VM1, { ca = "/ca" }))
		assert.same({ "/ca", false }, { given.vsphere.ca, given.vsphere.insecure })
	end)

	for line, words in pairs {
		["vmware --vsphere-host x"] = "vmware needs --vsphere-username", ["gcp --project-id p"] = "gcp needs --environment",
		["aws --instance-lookup-method srv"] = "srv needs --srv-domain-name", ["-cloud azure"] = "-cloud: expected aws or gcp or vmware",
	} do
		it("refuses " .. line, function()
			local p, why = load(line)
			assert.is_nil(p)
			assert.truthy(why:find(words, 1, true), why)
		end)
	end
end)
