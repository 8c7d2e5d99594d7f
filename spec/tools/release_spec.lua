-- The version number, and tools/release, which changes it.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local proc = require "core.proc"
local scratch = require "spec.support.scratch"

local MAN_PAGE, CHART = "tools/packaging/etcd-bootstrap.1", "examples/helm/etcd-bootstrap/Chart.yaml"

-- Returns the versions that the Makefile, the man page, the changelog and the chart below a directory name.
local function versions(dir)
	return {
		assert(fs.read(dir .. "/Makefile")):match "\nVERSION  = (%S+)\n",
		assert(fs.read(dir .. "/" .. MAN_PAGE)):match "\n%.Os etcd%-bootstrap (%S+)\n",
		assert(fs.read(dir .. "/CHANGELOG.md")):match "\n## ([%d.]+), %d+%-%d+%-%d+\n",
		assert(fs.read(dir .. "/" .. CHART)):match "\nversion: (%S+)\n",
		assert(fs.read(dir .. "/" .. CHART)):match '\nappVersion: "(%S+)"\n',
	}
end

describe("the version", function()
	it("is the same in the binary, the Makefile, the man page, the changelog and the chart", function()
		local version = proc.version():gsub("%+dev$", "")
		assert.same({ version, version, version, version, version }, versions ".")
		assert.equal(proc.version() .. "\n", assert(proc.run { timeout = 60, "tools/release", "--version" }).stdout)
	end)
end)

describe("tools/release", function()
	local here
	before_each(function()
		here = scratch.new()
		assert(proc.run { "cp", "--parents", "tools/release", MAN_PAGE, CHART, here.dir })
		here:write("Makefile", "\nVERSION  = 1.9.0\n")
		here:write("tools/static/fetch", '#!/bin/sh\necho "$@" >tools/static/arguments', "0755")
		here:write("CHANGELOG.md", "# Changelog\n\n## Unreleased\n\n### Added\n\n- New.\n\n## 1.9.0, 2026-01-01\n\n- Old.\n")
	end)
	after_each(function() here:remove() end)

	local function release(...)
		return assert(proc.run { timeout = 60, here:path "tools/release", ... })
	end

	local function assert_refused(message, ...)
		local before, result = versions(here.dir), release(...)
		assert.not_equal(0, result.status)
		assert.matches(message, result.stderr, 1, true)
		assert.same({ before, "" }, { versions(here.dir), result.stdout })
	end

	it("sets the version everywhere, and prints that version's notes", function()
		assert.equal(0, release "1.10.0".status)
		assert.same({ "1.10.0", "1.10.0", "1.10.0", "1.10.0", "1.10.0" }, versions(here.dir))
		assert.equal("\n### Added\n\n- New.\n\n", release("--notes", "v1.10.0").stdout)
	end)

	it("gives the release workflow notes whose relative links lead to the files of the tag", function()
		local notes = [[
- [A guide](@docs/a.md#b), [`trust`](@SECURITY.md#c), [examples](@examples/README.md) and [a definition][d].
- [A site](https://example.com/docs/), [mail](mailto:a@example.com), `hooks[1](node)` and [a section](%#e).

[d]: @LICENSE
]]
		local function with(file, anchor) return (notes:gsub("([( ])@", "%1" .. file):gsub("%%", anchor)) end
		here:write("CHANGELOG.md", "## 1.9.0, 2026-01-01\n" .. with("", ""))
		local env = { GITHUB_REF_NAME = "v1.9.0", GITHUB_SERVER_URL = "https://example.com", GITHUB_REPOSITORY = "o/r" }
		local step = assert(fs.read ".github/workflows/release.yml"):match "run: ([^\n]*%-%-notes [^\n]*)"
		assert.equal(0, assert(proc.run { env = env, timeout = 60, "env", "-C", here.dir, "sh", "-ec", step }).status)
		local base = "https://example.com/o/r/blob/v1.9.0/"
		assert.equal(with(base, base .. "CHANGELOG.md"), fs.read(here:path "build/notes.md"))
	end)

	it("updates the pinned libraries", function()
		assert.equal(0, release "1.10.0".status)
		assert.equal("--update\n", fs.read(here:path "tools/static/arguments"))
	end)

	it("refuses a release if it cannot update the pinned libraries", function()
		here:write("tools/static/fetch", "#!/bin/sh\nexit 1", "0755")
		assert_refused("cannot update the pinned libraries", "1.10.0")
	end)

	it("calls a tree with unreleased changes a development build", function()
		assert.equal("1.9.0+dev\n", release "--version".stdout)
		release "2.0.0"
		assert.equal("2.0.0\n", release "--version".stdout)
	end)

	it("calls a tree that differs from its tag a development build, also without a line in the changelog", function()
		local function git(...)
			local result = proc.run { timeout = 60, "git", "-C", here.dir, "-c", "user.name=spec", "-c", "user.email=spec@example.com", ... }
			assert.equal(0, assert(result).status, result.stderr)
		end
		release "2.0.0"
		git "init"
		git("add", ".")
		git("commit", "-m", "release")
		git("tag", "v2.0.0")
		assert.equal("2.0.0\n", release "--version".stdout)
		here:write("Makefile", "\nVERSION  = 2.0.0\nchanged:\n")
		assert.equal("2.0.0+dev\n", release "--version".stdout)
		git("commit", "-am", "change")
		assert.equal("2.0.0+dev\n", release "--version".stdout)
	end)

	it("refuses a version that is malformed or not newer", function()
		assert_refused("usage", "v2.0.0")
		assert_refused("1.9.0 is not newer than 1.9.0", "1.9.0")
		assert_refused("1.8.10 is not newer than 1.9.0", "1.8.10")
	end)

	it("refuses a release without changes", function()
		release "2.0.0"
		assert_refused('no section "Unreleased"', "2.0.1")
	end)

	it("refuses a tag of another version, or of unreleased changes", function()
		assert_refused("the tag is v2.0.0, but the version is 1.9.0", "--notes", "v2.0.0")
		assert_refused("the first section of CHANGELOG.md is not 1.9.0", "--notes", "v1.9.0")
		assert_refused("the tag is v2.0.0", "--notes", "v2.0.0", "https://example.com/o/r")
	end)
end)
