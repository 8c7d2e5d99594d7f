-- Runs the examples of docs/guides/issued-certificates.md.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local fs = require "core.fs"
local proc = require "core.proc"
local scratch = require "spec.support.scratch"

describe("the TLS reference", function()
	it("has a policy that passes its spec with each issuer", function()
		local here = scratch.new()
		finally(function() here:remove() end)
		local policy, vault, step, spec = assert(fs.read "docs/guides/issued-certificates.md")
			:match(("```lua\n(.-)```.-"):rep(4))
		local binary = os.getenv "ETCD_BOOTSTRAP" or "build/etcd-bootstrap"
		for _, issuer in ipairs { "%0", vault, step } do
			here:write(policy:match "^%-%- (%S+)", (policy:gsub('ca_key = ".-"', issuer)))
			local result = assert(proc.run { binary, "test", here:write("issuing_spec.lua", spec), timeout = 60 })
			assert.equal(0, result.status, result.stdout .. result.stderr)
		end
	end)
end)
