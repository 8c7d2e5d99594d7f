-- Settings that have no effect are reported, and ignored TLS settings forbid a bootstrap.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local scratch = require "spec.support.scratch"
local workdir = require "spec.support.workdir"

describe("a setting without effect", function()
	local here
	before_each(function() here = scratch.new() end)
	after_each(function() here:remove() end)

	local function run(etcd, keys, status, ...)
		here:write("p.lua", ('return { discover = static { "127.0.9.11", self = "127.0.9.11" }, '
			.. 'etcd = { data_dir = "data", version = "3.5.0", %s }, %s }'):format(etcd, keys or ""))
		return workdir.run(here.dir, status, ..., "p.lua", select(2, ...))
	end

	local CERT = 'cert = "c", key = "k", ca = "ca"'
	for _, case in ipairs {
		{ "etcd.tls.client_auth .* etcd.scheme ", "tls = { client_auth = true, " .. CERT .. " }" },
		{ "etcd.tls.peer_cert .* etcd.peer_scheme ", 'tls = { peer_cert = "c", peer_key = "k" }' },
		{ "etcd.tls.ca .* etcd.scheme ", 'tls = { ca = "ca" }' },
		{ "client_auth .* etcd.tls.auto", 'scheme = "https", tls = { auto = true, ca = "ca", client_auth = true }' },
		{ "client_auth = false", 'scheme = "https", tls = { client_auth = false, ' .. CERT .. " }" },
		{ "etcd.listen.client", 'scheme = "https", tls = { auto = true }, listen = { client = { "http://127.0.0.1:1" } }' },
		{ "ETCD_PEER_CERT_ALLOWED_CN", 'extra = { ETCD_PEER_CERT_ALLOWED_CN = "etcd" }' },
		{ "ETCD_TLS_MIN_VERSION", 'extra = { ETCD_TLS_MIN_VERSION = "TLS1.3" }' },
		{ "etcd.image", 'image = "etcd"' },
		{ "upgrade .* backup", "", 'upgrade = { from = "/old/etcd" }' },
		{ "keep.house", "", 'keep = { house = false }, backup = { to = directory { path = "/backups" } }' },
		{ "backup.decrypt", "", 'backup = { to = directory { path = "/backups" }, restore = "auto", encrypt = { "cat" } }' },
		{ "reload", "", 'output = { ["-"] = { reload = { "true" } } }' },
		{ "%./e.yml and e.yml are the same file", "", 'output = { ["./e.yml"] = "yaml", ["e.yml"] = "json" }' },
		{ "etcd.data_dir .* relative", "", 'output = { e = "env" }' },
	} do
		it("is reported by check: " .. case[1], function()
			assert.matches("warn: .*" .. case[1], run(case[2], case[3], 0, "check"))
		end)
	end

	for scheme, tls in pairs { scheme = "tls = { auto = true }", peer_scheme = "tls = { peer_auto = true }" } do
		it("forbids a bootstrap until etcd." .. scheme .. " is set", function()
			local refusal = "refusing to bootstrap .* etcd%." .. scheme
			assert.matches(refusal, run(tls, nil, 2, "run"))
			assert.matches(refusal, run(tls, nil, 2, "plan"))
			assert.matches(refusal, run(tls, 'exec = { "true" }, keep = { listen = false }', 2, "supervise"))
			assert.matches(refusal, run(tls, "size = 3", 2, "run", "--timeout", "0"))
			assert.matches(refusal, run(tls, nil, 3, "diagnose"))
			assert.is_nil((fs.stat(here:path "data/member")))
			local explicit = ('%s, %s = "http"'):format(tls, scheme)
			assert.equal("p.lua: ok\n", run(explicit, nil, 0, "check"))
			assert.matches("ETCD_INITIAL_CLUSTER_STATE=new", run(explicit, nil, 0, "run"))
		end)
	end
end)
