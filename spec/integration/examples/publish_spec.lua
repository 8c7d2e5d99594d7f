-- The chart that tools/publish packages, and what it refuses to publish.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local isolated = require "spec.integration.isolated"
local proc = require "core.proc"
local scratch = require "spec.support.scratch"

local HELM = isolated.cache .. "/conda/helm/bin"
local VALUES = "examples/helm/etcd-bootstrap/values.yaml"

describe("tools/publish", function()
	local here
	before_each(function()
		here = scratch.new()
		assert.equal(0, proc.run { "cp", "-r", "--parents", "tools/publish", "tools/release", "examples/helm", here.dir }.status)
		here:write("Makefile", "VERSION  = 1.9.0\n")
		here:write("CHANGELOG.md", "## 1.9.0, 2026-01-01\n")
	end)
	after_each(function() here:remove() end)

	local function publish(command, env)
		local variables = { PATH = HELM .. ":" .. os.getenv "PATH", REGISTRY = "Registry.invalid",
			GITHUB_REPOSITORY = "Some-One/My.Fork" }
		for name, value in pairs(env or {}) do variables[name] = value end
		return assert(proc.run { timeout = 60, env = variables, here:path "tools/publish", command, here:path "out" })
	end

	local function assert_refused(message, ...)
		local result = publish(...)
		assert.equal(1, result.status)
		assert.matches(message, result.stderr, 1, true)
	end

	it("packages a chart with the release's version, whose pods run the published image", function()
		if not fs.stat(HELM) then pending "no helm (tools/conda/install helm)" end
		local result, package = publish "chart", here:path "out/etcd-bootstrap-1.9.0.tgz"
		assert.equal(0, result.status, result.stderr)
		local manifests, count = assert(proc.run { timeout = 60, HELM .. "/helm", "template", package }).stdout, 0
		for image in manifests:gmatch '%simage: "?([^"\n]+)' do
			assert.equal("registry.invalid/some-one/my.fork:1.9.0", image)
			count = count + 1
		end
		assert.is_true(count > 0)
		assert.equal(fs.read(VALUES), fs.read(here:path(VALUES)))
	end)

	it("refuses a chart in which it cannot set the image", function()
		here:write(VALUES, "image:\n  name: etcd-bootstrap\nother:\n  repository: other\n")
		assert_refused("cannot find image.repository", "chart")
	end)

	it("refuses a registry that is not a host name", function()
		for _, registry in ipairs { "", "someone", "https://registry.invalid", "registry.invalid/path" } do
			assert_refused(('REGISTRY is "%s"'):format(registry), "chart", { REGISTRY = registry })
		end
	end)

	it("refuses a development build", function()
		here:write("CHANGELOG.md", "## Unreleased\n")
		assert_refused("the version is 1.9.0+dev", "chart")
	end)

	it("pushes nothing unless the chart and the images of both architectures exist", function()
		assert_refused("etcd-bootstrap-1.9.0.tgz is missing", "push")
		here:write("out/etcd-bootstrap-1.9.0.tgz", "")
		here:write("out/image-amd64.tar", "")
		assert_refused("image-arm64.tar is missing", "push")
	end)
end)
