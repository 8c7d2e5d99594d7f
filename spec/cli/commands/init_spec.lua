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
			assert.equal("1h", etcd.extra.ETCD_AUTO_COMPACTION_RETENTION)
		end)
	end

	it("keeps the default token until its line is uncommented", function()
		local here, text = scratch.new(), call("init", "static").stdout
		finally(function() here:remove() end)
		assert.equal("etcd-cluster", assert(policies.load(here:write("a.lua", text))).etcd.token)
		assert.equal("production", assert(policies.load(here:write("b.lua", (text:gsub("%-%- token", "token"))))).etcd.token)
	end)

	local function for_kubernetes(provider, version)
		local here = scratch.new()
		finally(function() here:remove() end)
		here:write("bin/etcdutl", "#!/bin/sh\necho 'etcdutl version: 3.7.0'\n", "0755")
		if version then here:write("bin/etcd", "#!/bin/sh\necho 'etcd Version: " .. version .. "'\n", "0755") end
		local function run(...) return assert(proc.run { BINARY, timeout = 20, env = { PATH = here:path "bin" }, ... }) end
		local path = here:write("p.lua", run("init", provider, "--for", "kubernetes").stdout)
		local result = run("check", path)
		assert.same({ 0, "" }, { result.status, result.stderr })
		return assert(policies.load(path))
	end

	for _, provider in ipairs(starters.providers()) do
		it(("prints a policy for Kubernetes on %s, with kubeadm's settings and no compaction"):format(provider), function()
			local etcd = for_kubernetes(provider).etcd
			assert.same({ ETCD_SNAPSHOT_COUNT = "10000", ETCD_LISTEN_METRICS_URLS = "http://127.0.0.1:2381",
				ETCD_WATCH_PROGRESS_NOTIFY_INTERVAL = "5s", ETCD_FEATURE_GATES = "InitialCorruptCheck=true" }, etcd.extra)
			local fixed = provider == "static" or provider == "srv" or provider == "kubernetes"
			assert.same(fixed and {} or { "etcd.example.com" }, etcd.tls.issue.registered)
		end)
	end

	for _, options in ipairs { "", "--for kubernetes" } do
		it(("names the Service in the pod's namespace in the certificates of init kubernetes %s"):format(options), function()
			if not os.execute "unshare --mount true 2>/dev/null" then pending "needs a mount namespace" end
			local here = scratch.new()
			finally(function() here:remove() end)
			here:write("names.lua", 'print(table.concat(require "config.load".load "p.lua".etcd.tls.issue.names, " "))')
			local result = assert(proc.run { timeout = 20, "unshare", "--mount", "sh", "-ec", [[
				binary=$(realpath "$0"); cd "$1"; "$binary" init kubernetes $2 >p.lua
				mount -t tmpfs none /var/run; mkdir -p /var/run/secrets/kubernetes.io/serviceaccount
				printf shop >/var/run/secrets/kubernetes.io/serviceaccount/namespace
				"$binary" lua names.lua]], BINARY, here.dir, options })
			assert.equal("etcd etcd.shop etcd.shop.svc etcd.shop.svc.cluster.local\n", result.stdout, result.stderr)
		end)
	end

	it("uses the names of the installed etcd for kubeadm's settings", function()
		local extra = for_kubernetes("static", "3.5.21").etcd.extra
		assert.same({ "5s", "true" }, { extra.ETCD_EXPERIMENTAL_WATCH_PROGRESS_NOTIFY_INTERVAL,
			extra.ETCD_EXPERIMENTAL_INITIAL_CORRUPT_CHECK, extra.ETCD_WATCH_PROGRESS_NOTIFY_INTERVAL, extra.ETCD_FEATURE_GATES })
	end)

	it("lists the providers if the name is missing or unknown", function()
		for _, result in ipairs { call "init", (call("init", "asw")) } do
			assert.same({ 2, "" }, { result.status, result.stdout })
			assert.matches("aws.*azure.*gcp.*kubernetes.*static.*vsphere", result.stderr)
		end
	end)
end)
