-- The image of the Dockerfile, under Docker.
-- SPDX-License-Identifier: MIT
local engine = require "spec.integration.containers.engine"
local etcd_version = require "etcd.version"
local manual = require "spec.integration.lifecycle.manual"
local world = require "spec.integration.world"

local POLICY = 'return { discover = static { "127.0.0.1", self = "127.0.0.1" } }\n'

describe("the container image", function()
	engine.it("checks an installed example, and supervises its etcd as process 1", { "etcd-bootstrap" }, function(node)
		assert.matches("examples/static%.lua: ok",
			node:run "docker run --rm etcd-bootstrap check /usr/local/share/doc/etcd-bootstrap/examples/static.lua")
		local versions = node:run "docker run --rm --entrypoint sh etcd-bootstrap -ec 'etcd --version; etcdctl version; etcdutl version'"
		assert.matches("etcd Version: 3%.%d+", versions)
		assert.matches("etcdctl version: 3%.%d+", versions)
		assert.is_true(etcd_version.at_least(versions:match "etcdutl version: (%S+)", "3.6"), versions)

		node:run(manual.save("/etc/etcd-bootstrap.lua", POLICY)
			.. "docker run --detach --name etcd -v /etc/etcd-bootstrap.lua:/etc/etcd-bootstrap.lua etcd-bootstrap")
		world.await_match("is healthy", function() return node:run "docker exec etcd etcdctl endpoint health 2>&1 || true" end)
		assert.equal("etcd-bootstrap supervise /etc/etcd-bootstrap.lua ", node:run "docker exec etcd cat /proc/1/cmdline | tr '\\0' ' '")
		assert.equal("0\n", node:run "docker stop etcd >&2; docker wait etcd")
	end)
end)
