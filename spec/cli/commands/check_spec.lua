-- What `check` finds out about a policy without the network.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local pki = require "spec.integration.pki"
local proc = require "core.proc"
local scratch = require "spec.support.scratch"
local workdir = require "spec.support.workdir"

describe("check", function()
	local here
	setup(function()
		here = scratch.new()
		pki.authority(here.dir)
		pki.issue(here.dir, "node", { "10.0.0.1" })
		pki.issue(here.dir, "other", { "10.0.0.2" })
		here:write("junk", "junk\n", "0600")
		here:write("nodes", '[{"name": "a=b", "address": "10.0.0.1"}]')
		here:write("keys", "[default]\naws_access_key_id = A\naws_secret_access_key = hushhush\n")
		assert(fs.mkdir(here:path "backups"))
		here:write("bin/etcdutl", "#!/bin/sh\necho 'etcdutl version: 3.7.0'\n", "0755") -- a missing one is a warning too
	end)
	teardown(function() here:remove() end)

	local function check(status, keys, ...)
		local discover = keys:find "discover =" and "" or 'discover = static { "10.0.0.1" }, '
		here:write("p.lua", ("return { %s%s }"):format(discover, keys))
		return (workdir.run(here.dir, status, "check", "p.lua", ...):gsub("[^\n]*expires on[^\n]*\n", "")) -- they last two days
	end

	it("notes an even size, and still passes with --strict", function()
		local four = 'static { "10.0.0.1", "10.0.0.2", "10.0.0.3", "10.0.0.4"'
		for keys, noted in pairs {
			["discover = " .. four .. " }"] = true, ["discover = aws.asg(), size = 4"] = true,
			["discover = " .. four .. ', "10.0.0.5", desired = 4 }'] = true, ["discover = all_of { aws.asg(), " .. four .. " } }"] = false,
			["discover = " .. four .. ", desired = 3 }"] = false, ["discover = " .. four .. " }, size = 3"] = false,
			["discover = " .. four .. ', "10.0.0.5" }'] = false,
		} do
			assert.equal(noted, check(0, keys, "--strict"):find "4 voters tolerate no more failures than 3" ~= nil, keys)
		end
	end)

	local function backup(keys) return ('backup = { to = directory { path = "/backups" }, %s }'):format(keys) end
	local function s3(keys) return ('marker = s3 { bucket = "etcd", key = "marker", %s }'):format(keys) end
	local function tls(cert, key) return ('etcd = { scheme = "https", tls = { cert = %q, key = %q } }'):format(cert, key) end

	for expected, keys in pairs {
		['invalid member name: .*"a,b"'] = 'discover = static { { name = "a,b", address = "10.0.0.1" } }',
		['invalid member name: .*"a=b"'] = 'discover = all_of { static { file = "nodes" } }',
		['invalid member name: .*"10.0.0.1,"'] = 'etcd = { name = function(instance) return instance.id .. "," end }',
		['etcd.name: .*"etcd,i%-'] = 'discover = aws.asg(), etcd = { name = function(instance) return "etcd," .. instance.id end }',
		['the same name, "x"'] = 'discover = static { "10.0.0.1", "10.0.0.2" }, etcd = { name = function() return "x" end }',
		["`exec` has %-%-name, and ETCD_NAME is set by this policy"] = 'exec = { "etcd", "--name=a" }',
		["would read only its config file"] = 'exec = { "etcd", "--config-file=/etc/etcd.yml" }',
		["etcd.tls.key: other.key: the private key does not match"] = tls("node.crt", "other.key"),
		["etcd.tls.cert: junk: no PEM certificate"] = tls("junk", "node.key"),
		["junk:1: invalid AWS profile"] = s3 'credentials_file = "junk"',
		['AWS profile "x" not found in keys'] = s3 'credentials_file = "keys", profile = "x"',
		["junk.* key"] = 'register = { rfc2136 { server = "10.0.0.53", zone = "example.com", name = "etcd", key_file = "junk" } }',
		["backups: .*directory"] = s3 'ca = "backups"',
	} do
		it("fails with: " .. expected, function()
			local output = check(2, keys)
			assert.matches("error: p.lua: .*" .. expected, output)
			assert.not_matches(": ok\n", output)
		end)
	end

	for expected, keys in pairs {
		["backup.decrypt: the program no%-such%-age was not found"] = backup 'decrypt = { "no-such-age", "-d" }',
		["backup.encrypt: the program ./junk is not an executable file"] = backup 'encrypt = { "./junk" }',
		["for a node that finds no cluster: decide %(p.lua:1%) returned nothing"] = "decide = function() end",
		["for a member that restarts: decide .* returned nothing"] =
			'decide = function(f) if f.data_dir.state == "empty" then return steady.decide(f) end end',
		["decide .* expected a result such as"] = "decide = function() return steady {} end",
		["size: 3 is more than the 1 that `discover` lists"] = "size = 3",
		["size: 3 is more than the 2 "] = 'size = 3, discover = all_of { static { "10.0.0.1" }, static { "b.example.com" } }',
		["ETCD_QUOTA_BACKEND_BYTE is not .* did you mean ETCD_QUOTA_BACKEND_BYTES"] = "etcd = { extra = { ETCD_QUOTA_BACKEND_BYTE = 1 } }",
		["did you mean ETCD_LOG_LEVEL"] = 'etcd = { extra = { ETCD_LOGLEVEL = "warn" } }',
		["backup.to: /var/lib/etcd/backups is inside etcd.data_dir"] = 'backup = { to = directory { path = "/var/lib/etcd/backups" } }',
		["backup.to: /no/./x/../data is inside"] = 'etcd = { data_dir = "/no/data" }, backup = { to = directory { path = "/no/./x/../data/" } }',
		["entry 2 is nil"] = 'exec = { "true", args.flag or nil }',
		["exec: the program /no/etcd was not found"] = 'exec = { "/no/etcd" }',
		["reload: the program no%-such%-ctl was not found"] = 'output = { ["/run/e"] = { reload = { "no-such-ctl" } } }',
		["etcd.tls.issue.command: the program no%-such%-ca"] = 'etcd = { tls = { issue = { ca_cert = "ca.crt", command = { "no-such-ca" } } } }',
		["command: the program no%-such%-list"] = 'discover = command { "no-such-list" }',
		["etcd.tls.cert: .*typo.crt"] = tls("typo.crt", "node.key"),
		["etcd.tls.issue.ca_key: .*typo.key"] = 'etcd = { tls = { issue = { ca_cert = "ca.crt", ca_key = "typo.key" } } }',
		["etcd.password_file: .*typo"] = 'etcd = { user = "root", password_file = "typo" }',
		["credentials_file: .*typo"] = s3 'credentials_file = "typo"',
		["token_file: .*typo"] = 'discover = hetzner.labels { role = "etcd", token_file = "typo" }',
		["etcd.name: .x. is not this node's name"] = 'etcd = { name = "x" }, '
			.. 'discover = static { { name = "a", address = "10.0.0.1" }, { name = "b", address = "10.0.0.2" } }',
		["etcd.name: .y. is not this node's name"] = 'etcd = { name = "y" }, discover = static { "10.0.0.1", "10.0.0.2" }, '
			.. 'found = "refused", marker = file { path = "/m" }',
		["instance 10.0.0.1 has no address of the kind that etcd.address selects"] = 'etcd = { address = "public_v4" }',
	} do
		it("warns: " .. expected, function()
			assert.matches("^p.lua: ok\n[^\n]*warn: [^\n]*" .. expected .. "[^\n]*\n$", check(0, keys))
			local strict = check(2, keys, "--strict")
			assert.matches("error: p.lua: %d warnings?, and %-%-strict allows none", strict)
			assert.not_matches(": ok\n", strict)
		end)
	end

	it("finds a backup directory that a symbolic link places inside the data directory", function()
		assert(proc.run { "ln", "-s", here:path "backups", here:path "link" })
		assert.matches("is inside etcd.data_dir",
			check(0, ('etcd = { data_dir = "backups" }, backup = { to = directory { path = %q } }'):format(here:path "link/b")))
	end)

	it("fails --strict for a warning that the log level hides, or that was logged while the policy loaded", function()
		check(2, "size = 3", "--strict", "--log-level=error")
		check(2, "size = 1", "--strict", "--set", "unused=1")
		check(2, 'size = log.warn "deprecated"', "--strict")
	end)

	for _, keys in ipairs {
		"size = 1", 'size = 3, discover = all_of { static { "10.0.0.1" }, aws.asg() }', "decide = cautious {}",
		"decide = standby {}",
		'etcd = { extra = { ETCD_PEER_CRL_FILE = "/c", ETCD_IMAGE_TAG = "v3" }, peer_scheme = "http" }',
		'backup = { to = directory { path = "/var/lib/etcd-backups" } }',
		'backup = { to = directory { path = "/var/lib/etcd/../backups" } }',
	} do
		it("passes --strict with " .. keys, function() assert.equal("p.lua: ok\n", check(0, keys, "--strict")) end)
	end

	it("renders a whole number without a fraction", function()
		check(0, "etcd = { extra = { ETCD_QUOTA_BACKEND_BYTES = 8 * 2^30, ETCD_X = 0.5, ETCD_Y = '1.0' } }")
		assert.matches("ETCD_QUOTA_BACKEND_BYTES=8589934592\n.*ETCD_X=0.5\nETCD_Y=1.0\n", workdir.run(here.dir, 0, "render", "p.lua"))
	end)

	it("predicts that the WAL archive covers backup.window, even with a short backup.keep", function()
		local output = check(0, backup 'continuous = true, every = "10m", keep = 2, window = "7d"', "--log-level=debug")
		assert.matches("the WAL archive covers the last 7d%d+h to [89]d%d+h\n", output)
	end)

	it("reports every error in one run", function()
		assert.matches("no PEM certificate.*`exec` has", check(2, tls("junk", "node.key") .. ', exec = { "etcd", "--name=a" }'))
	end)

	it("accepts a policy for other hosts, whose directories and tags it cannot see", function()
		assert.equal("p.lua: ok\n", check(0, tls("/no/pki/node.crt", "/no/pki/node.key")))
		assert.equal("p.lua: ok\n", check(0, 'discover = aws.asg(), etcd = { name = function(i) return i.tags.Name:lower() end }'))
		assert.equal("p.lua: ok\n", check(0, tls("node.crt", "node.key") .. ", " .. s3 'credentials_file = "keys"'))
	end)
end)
