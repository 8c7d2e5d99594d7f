-- The guides to the main tasks are short, and end with whole files that work. The group `lifecycle` runs the units
-- and jobs, and the group `systemd` the runbooks.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local proc = require "core.proc"
local scratch = require "spec.support.scratch"
local scripts = require "spec.support.scripts"

describe("the whole example", function()
	for _, guide in ipairs { "eviction-policy", "writing-a-provider", "templates" } do
		it("passes its own commands in the guide " .. guide, function()
			local here = scratch.new()
			finally(function() here:remove() end)
			local section = assert(fs.read(("docs/guides/%s.md"):format(guide))):match "\n## The whole example\n.*"
			for name, source in section:gmatch "```lua\n%-%- (%S+)(.-)```" do here:write(name, source) end
			local commands = section:match "```sh\n(.-)```":gsub("etcd%-bootstrap", '"$0"')
			local result = assert(proc.run { "env", "-C", here.dir, "sh", "-ec", commands, scripts.binary, timeout = 120 })
			assert.equal(0, result.status, result.stdout .. result.stderr)
			assert.matches("2 successes / 0 failures / 0 errors.*policy.lua: ok", result.stdout)
		end)
	end

	it("of a systemd unit is the file that the packages ship", function()
		assert.matches(assert(fs.read "examples/etcd.service"), fs.read "docs/guides/systemd-and-upstart.md", 1, true)
	end)
end)
