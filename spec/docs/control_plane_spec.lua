-- spec/integration/examples/control_plane_spec.lua runs the guide's commands; this counts them.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local proc = require "core.proc"
local yaml = require "core.yaml"

it("the control plane guide reaches kubeadm init in ten commands", function()
	local section = assert(fs.read "docs/guides/control-plane.md"):match "## Set up in ten commands\n(.-)\n## "
	local commands = {}
	for block in section:gmatch "```sh\n(.-)```" do
		for line in block:gsub("<<END.-\nEND", ""):gmatch "[^\n]+" do
			assert.not_matches("[;|&]", line)
			commands[#commands + 1] = line
		end
	end
	assert.same({ 10, "kubeadm init --config kubeadm.yaml" }, { #commands, commands[#commands] })
end)

it("the control plane guide writes a file that kubeadm rejects if `endpoints` fails", function()
	local script = assert(fs.read "docs/guides/control-plane.md"):match "cat >kubeadm.yaml (<<END.-\nEND\n)"
	local result = assert(proc.run { "sh", "-c", "cat " .. script:gsub("etcd%-bootstrap endpoints", "false"), timeout = 60 })
	assert.is_string(assert(yaml.decode(result.stdout)).etcd) -- without the key, kubeadm would set up a stacked etcd
end)
