-- The guides to the main tasks are short, and end with whole files that work. The group `lifecycle` runs the units
-- and jobs, and the group `systemd` the runbooks.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local proc = require "core.proc"
local scratch = require "spec.support.scratch"
local scripts = require "spec.support.scripts"

local function words(path)
	return select(2, assert(fs.read(path)):gsub("%S+", ""))
end

-- Asserts that the README links to the first page and that one to the second, and that the three are short together.
local function assert_short_path(directory, first, second)
	assert.matches("(" .. directory .. first, fs.read "README.md", 1, true)
	if second then assert.matches("(" .. second, fs.read(directory .. first), 1, true) end
	local total = words "README.md" + words(directory .. first) + (second and words(directory .. second) or 0)
	assert(total <= 3000, ("the path to %s has %d words"):format(second or first, total))
end

describe("the README leads in at most 3,000 words to", function()
	it("a replaced tool", function() assert_short_path("docs/guides/", "migration.md", "install.md") end)
	it("an eviction policy", function() assert_short_path("docs/guides/", "eviction-policy.md", "testing.md") end)
	it("a provider", function() assert_short_path("docs/guides/", "writing-a-provider.md") end)
	it("a template", function() assert_short_path("docs/guides/", "templates.md", "systemd-and-upstart.md") end)

	it("the remedy of each symptom", function()
		local rows = 0
		for page in assert(fs.read "docs/runbooks/README.md"):gmatch "%(([%l-]+%.md)%) |" do
			assert_short_path("docs/runbooks/", "README.md", page)
			rows = rows + 1
		end
		assert.is_true(rows >= 10)
	end)
end)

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
