-- Runs the safety guide's steps for an override of the packaged service, on three nodes with a real systemd.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local production = require "spec.integration.production"
local world = require "spec.integration.world"

local GUIDE = "docs/guides/safety.md"
local POLICY = 'return { discover = static { "NET.11", "NET.12", "NET.13" } }'

local function lose_data_and_await_refusal(nodes)
	for _, node in ipairs(nodes) do node.sh "systemctl stop etcd-bootstrap; find /var/lib/etcd -mindepth 1 -delete" end
	for _, node in ipairs(nodes) do node.sh "systemctl start --no-block etcd-bootstrap" end
	for _, node in ipairs(nodes) do
		world.await_match("%[previous%-cluster%]", function()
			return node.sh "systemctl show --property StatusText etcd-bootstrap"
		end)
	end
end

local function command_line(node)
	return node.sh "xargs -0 </proc/$(systemctl show --property MainPID --value etcd-bootstrap)/cmdline"
end

describe("the safety guide", function()
	world.it("gives the packaged service an override, and takes it away again", function(w)
		local nodes <close> = production.boot(w, 3)
		local add, await_health, remove = table.unpack((production.read(w, GUIDE, "Overriding a rule")))
		for _, node in ipairs(nodes) do
			production.install_policy(node, (POLICY:gsub("NET", w.net)))
			node.sh "systemctl start --no-block etcd-bootstrap"
		end
		await_health(nodes[1])
		local packaged = command_line(nodes[1])
		lose_data_and_await_refusal(nodes)

		for _, node in ipairs(nodes) do add(node) end
		await_health(nodes[1])
		assert.equal((packaged:gsub("\n", " --override previous-cluster\n")), command_line(nodes[1]))
		w:must_put("infra1", "cluster", "second")

		for _, node in ipairs(nodes) do
			remove(node)
			assert.equal(packaged, command_line(node))
		end
		w:must_get("infra3", "cluster", "second")
		lose_data_and_await_refusal(nodes)
	end)
end)
