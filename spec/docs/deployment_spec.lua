-- Commands and settings for deployments that only the manual and the examples' comments have.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"

describe("the documentation", function()
	it("never asks for MinHealthyPercentage=100 alone, with which AWS terminates an instance first", function()
		for _, path in ipairs { "examples/terraform/main.tf", "docs/runbooks/replacing-nodes.md" } do
			local text = assert(fs.read(path))
			assert.matches("MinHealthyPercentage=100", text)
			assert.not_matches("MinHealthyPercentage=100", (text:gsub("MinHealthyPercentage=100,MaxHealthyPercentage=100", "")))
		end
	end)

	it("has the container of etcd-aws-cluster write the file that the old one did", function()
		assert.matches("etcd-aws-cluster.lua -- -o /etc/sysconfig/etcd-peers`", assert(fs.read "docs/guides/docker.md"), 1, true)
	end)
end)
