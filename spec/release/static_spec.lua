-- static_spec.lua - the static binaries pass the core specs, and bootstrap and repair a real cluster.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local listener = dofile "spec/core/listener.lua"
local release = require "spec.release.release"

local STATIC = release.binaries[release.host_arch]

-- The core specs listen on fixed addresses, so they get their own network. It has no name server, and musl would wait
-- for one until its timeout.
local OWN_NETWORK = [[
	ip link set lo up
	resolver=$(mktemp)
	printf 'nameserver 127.0.0.1\noptions timeout:0\n' >"$resolver"
	mount --bind "$resolver" /etc/resolv.conf
	trap 'rm "$resolver"' EXIT
	env -u TALLY "$@"
]]

---Runs a spec file under `interpreter`, testing `binary`. Requires a pass and no skips.
---@param interpreter string
---@param binary string
---@param ... string the file, and options of busted
local function assert_passes(interpreter, binary, ...)
	release.require_root()
	local output = release.run {
		env = { ETCD_BOOTSTRAP = binary }, "unshare", "--net", "--mount", "sh", "-ec", OWN_NETWORK, "sh",
		interpreter, "lua", "/usr/bin/busted", "--ignore-lua", "-o", "spec/support/handler.lua", ...
	}
	assert.matches("\n[1-9]%d* passed, 0 failed, 0 skipped\n", output)
end

describe("the static binary", function()
	for _, file in ipairs(assert(fs.list "spec/core")) do
		if file:find "_spec%.lua$" and file ~= "starved_spec.lua" then -- that one links a binary of its own
			it("passes spec/core/" .. file, function()
				assert_passes(STATIC, STATIC, "spec/core/" .. file, "--exclude-tags=dynamic")
			end)
		end
	end

	it("links the release of mimalloc that sources.txt lists", function()
		local version = assert(fs.read((STATIC:gsub("[^/]+$", "sources.txt")))):match "\nmimalloc ([%d.]+)"
		assert.matches(('"mimalloc":"%s"'):format(version), release.run { STATIC, "version", "--json" }, 1, true)
	end)

	it("reports a DNS timeout if the resolver hangs", function()
		assert_passes(listener.binary(), STATIC, "spec/integration/reconcile/names_spec.lua", "--filter=a resolver that hangs")
	end)

	it("bootstraps a cluster and replaces two dead members", function()
		assert_passes(listener.binary(), STATIC, "spec/integration/reconcile/evicting_spec.lua", "--filter=E1 two dead of five")
	end)

	it("bootstraps a cluster with mutual TLS and rejoins after a disk loss", function()
		assert_passes(listener.binary(), STATIC, "spec/integration/tls/tls_spec.lua", "--filter=P4 separate")
	end)
end)

describe("the arm64 binary under qemu", function()
	it("bootstraps a cluster with mutual TLS and rejoins after a disk loss", function()
		local directory = listener.directory()
		finally(function() listener.forget(directory) end)
		local wrapper = directory .. "/etcd-bootstrap"
		local script = ('#!/bin/sh\nexec qemu-aarch64-static %q "$@"\n'):format(release.binaries.aarch64)
		assert(fs.write(wrapper, script, { mode = "0755" }))
		assert_passes(listener.binary(), wrapper, "spec/integration/tls/tls_spec.lua", "--filter=P4 separate")
	end)
end)
