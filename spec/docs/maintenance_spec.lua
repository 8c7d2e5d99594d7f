-- Runs the example of docs/guides/maintenance.md.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local proc = require "core.proc"
local scratch = require "spec.support.scratch"

describe("the maintenance guide", function()
	it("has a maintenance policy that passes its spec", function()
		local here = scratch.new()
		finally(function() here:remove() end)
		local policy, spec = assert(fs.read "docs/guides/maintenance.md"):match "```lua\n(.-)```.-```lua\n(.-)```"
		here:write("maintained.lua", policy)
		local binary = os.getenv "ETCD_BOOTSTRAP" or "build/etcd-bootstrap"
		local result = assert(proc.run { binary, "test", here:write("maintained_spec.lua", spec), timeout = 60 })
		assert.equal(0, result.status, result.stdout .. result.stderr)
		assert.matches("2 successes", result.stdout, 1, true)
	end)
end)
