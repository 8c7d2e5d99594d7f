-- A user's copy of any one released file of the AWS provider works beside the built-in versions of the others.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local proc = require "core.proc"
local scratch = require "spec.support.scratch"
local scripts = require "spec.support.scripts"

describe("an edited copy of the released", function()
	for _, file in ipairs { "providers/aws.lua", "providers/aws/discovery.lua", "providers/aws/roster.lua" } do
		it(file .. " passes the provider's specs", function()
			local copies = scratch.new()
			finally(function() copies:remove() end)
			copies:write(file, "require 'log'.info 'loaded the copy' " .. assert(fs.read("spec/fixtures/releases/0c50a0bd/" .. file)))
			local result = assert(proc.run {
				scripts.binary, "lua", arg[0], "--ignore-lua", "spec/providers/aws/discovery_spec.lua",
				env = { ETCD_BOOTSTRAP_PATH = copies.dir }, timeout = 120,
			})
			assert.equal(0, result.status, result.stdout .. result.stderr)
			assert.matches("loaded the copy", result.stderr, 1, true)
		end)
	end
end)
