-- packaging_spec.lua - the installed files, the units, and installing, using and removing the package.
-- SPDX-License-Identifier: MIT
local proc = require "core.proc"
local scratch = require "spec.support.scratch"

local BINARY = os.getenv "ETCD_BOOTSTRAP" or "build/etcd-bootstrap"

local function read(path)
	local file <close> = assert(io.open(path))
	return file:read "a"
end

local function run(argv)
	argv.timeout = argv.timeout or 60
	local result = assert(proc.run(argv))
	assert.equal(0, result.status, result.stderr)
	return result.stdout
end

describe("modules --luarc", function()
	it("names the types that were installed beside the program, wherever that is", function()
		local here = scratch.new()
		run { "install", "-D", BINARY, here.dir .. "/opt/bin/etcd-bootstrap" }
		local printed = run { here.dir .. "/opt/bin/etcd-bootstrap", "modules", "--luarc" }
		run { "rm", "-r", here.dir .. "/opt" }
		here:remove()
		assert.truthy(printed:find(("%q"):format(here.dir .. "/opt/share/etcd-bootstrap"), 1, true), printed)
	end)
end)

describe("the unit that is installed", function()
	it("is the one of the manual", function()
		assert.equal(read "docs/manual.md":match "```ini\n(.-)```", read "examples/etcd.service")
	end)
end)
