-- Runs the examples of docs/reference/maintenance.md.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local proc = require "core.proc"
local scratch = require "spec.support.scratch"

describe("the maintenance reference", function()
	it("has a policy that passes its spec", function()
		local here = scratch.new()
		finally(function() here:remove() end)
		local policy, spec = assert(fs.read "docs/reference/maintenance.md"):match "```lua\n(.-)```.-```lua\n(.-)```"
		here:write("maintained.lua", policy)
		local binary = os.getenv "ETCD_BOOTSTRAP" or "build/etcd-bootstrap"
		local result = assert(proc.run { binary, "test", here:write("maintained_spec.lua", spec), timeout = 60 })
		assert.equal(0, result.status, result.stdout .. result.stderr)
	end)
end)
