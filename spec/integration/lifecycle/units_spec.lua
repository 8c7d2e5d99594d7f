-- The packaged unit, and the example units and drop-in, installed as the manual says.
-- SPDX-License-Identifier: MIT
local lifecycle = require "spec.integration.lifecycle.lifecycle"
local manual = require "spec.integration.lifecycle.manual"

local POLICY = manual.block("guides/supervisor.md", "discover")
local WITH_FINISH = POLICY:gsub("return {", "%0 finish = true,")
local START_PACKAGED = manual.block("guides/supervisor.md", "systemctl enable")

local function example(command, page)
	return "cd /mnt/source/examples\n" .. manual.block(page or "guides/systemd-and-upstart.md", command)
end

describe("a cluster keeps its data under", function()
	lifecycle.it("the deb's unit", { policy = POLICY, setup = START_PACKAGED })

	lifecycle.it("the tarball's unit", { image = manual.TARBALL, policy = POLICY, setup = START_PACKAGED, events = lifecycle.REBOOT })

	lifecycle.it("examples/etcd-supervised.service", {
		policy = POLICY, setup = example("cp etcd-supervised.service", "reference/supervisor.md"),
	})

	lifecycle.it("examples/etcd.service", { policy = WITH_FINISH, setup = example "cp etcd.service" })

	lifecycle.it("Debian's unit with examples/etcd-bootstrap-finish.conf", {
		policy = WITH_FINISH,
		setup = manual.save("/etc/systemd/system/etcd.service.d/run.conf",
			manual.block("guides/systemd-and-upstart.md", "run.conf"))
			.. example "cp etcd-bootstrap-finish.conf",
	})
end)
