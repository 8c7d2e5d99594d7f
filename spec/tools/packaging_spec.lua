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
		assert.equal(read "docs/keeping.md":match "```ini\n(.-)```", read "examples/etcd-supervised.service")
	end)
end)

-- Only where this system is one that is made for tests and thrown away.
if os.getenv "DISPOSABLE" then
	describe("the Debian package", function()
		it("is installed, runs an example, has its pages, and leaves nothing when it is removed", function()
			local package = run { "make", "--no-print-directory", "deb", timeout = 500 }:match "[^\n]+%.deb"
			run { "lintian", "--fail-on", "error", package }
			run { "dpkg", "-i", package }
			local files = run { "dpkg", "-L", "etcd-bootstrap" }
			run { "/usr/bin/etcd-bootstrap", "check", "/usr/share/doc/etcd-bootstrap/examples/static.lua" }
			for _, page in ipairs { "man/man1/etcd-bootstrap.1.gz", "etcd-bootstrap/types.lua", "doc/etcd-bootstrap/docs/manual.md",
				"bash-completion/completions/etcd-bootstrap", "doc/etcd-bootstrap/examples/etcd.service" } do
				assert.truthy(files:find("/usr/share/" .. page .. "\n", 1, true), page)
			end
			run { "dpkg", "--purge", "etcd-bootstrap" }
			for path in files:gmatch "[^\n]+etcd%-bootstrap[^\n]*" do assert.falsy(io.open(path), path) end
		end)
	end)
end
