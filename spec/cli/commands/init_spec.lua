-- init_spec.lua - every starter policy is valid and secure as printed.
-- SPDX-License-Identifier: MIT
local policies = require "config.load"
local proc = require "core.proc"
local scratch = require "spec.support.scratch"
local starters = require "cli.starter_policies"

local BINARY = os.getenv "ETCD_BOOTSTRAP" or "build/etcd-bootstrap"

local function call(...) return assert(proc.run { BINARY, timeout = 20, ... }) end

describe("init", function()
	for _, provider in ipairs(starters.providers()) do
		it(("prints a policy for %s that passes check without warnings"):format(provider), function()
			local here = scratch.new()
			finally(function() here:remove() end)
			local path = here:write("p.lua", call("init", provider).stdout)
			here:write("bin/etcdutl", "#!/bin/sh\necho 'etcdutl version: 3.7.0'\n", "0755") -- check warns without one
			local result = assert(proc.run { BINARY, "check", path, timeout = 20, env = { PATH = here:path "bin" } })
			assert.same({ 0, "" }, { result.status, result.stderr })
			local policy = assert(policies.load(path))
			local etcd = policy.etcd
			assert.same({ "https", "https", true, true, 3600 },
				{ etcd.scheme, etcd.peer_scheme, etcd.tls.client_auth, etcd.tls.peer_client_auth, policy.backup.every })
		end)
	end

	it("lists the providers if the name is missing or unknown", function()
		for _, result in ipairs { call "init", (call("init", "asw")) } do
			assert.same({ 2, "" }, { result.status, result.stdout })
			assert.matches("aws.*azure.*gcp.*kubernetes.*static.*vsphere", result.stderr)
		end
	end)
end)
