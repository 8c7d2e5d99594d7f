-- image_spec.lua - the container image is built on a Debian that is made here, and keeps its etcd.
-- SPDX-License-Identifier: MIT
local proc = require "core.proc"
local etcd_version = require "etcd.version"

describe("the container image", function()
	it("is built, checks an installed example, and supervises its etcd as process 1", function()
		local result = assert(proc.run { "tools/image", timeout = 850 })
		if result.status == 125 then pending(result.stderr:match "[^\n]+") end
		assert.equal(0, result.status, result.stderr)
		assert.truthy(result.stdout:find("examples/static.lua: ok", 1, true), result.stdout)
		assert.matches("etcd Version: 3%.%d+", result.stdout)
		assert.matches("etcdctl version: 3%.%d+", result.stdout)
		assert.is_true(etcd_version.at_least(result.stdout:match "etcdutl version: (%S+)", "3.6"), result.stdout)
		assert.matches("\nprocess 1: etcd%-bootstrap supervise /etc/etcd%-bootstrap%.lua", result.stdout)
	end)
end)
