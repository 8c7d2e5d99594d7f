-- The packaged unit, and the example units and drop-in, installed as the manual says.
-- SPDX-License-Identifier: MIT
local lifecycle = require "spec.integration.lifecycle.lifecycle"
local manual = require "spec.integration.lifecycle.manual"

local POLICY = manual.block("guides/supervisor.md", "discover")
local RUN_GUIDE = "guides/systemd-and-upstart.md"
local WITH_FINISH = manual.block(RUN_GUIDE, "discover")
local START_PACKAGED = manual.block("guides/supervisor.md", "systemctl enable")

local function example(command, page)
	return "cd /mnt/source/examples\n" .. manual.block(page or RUN_GUIDE, command)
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
		setup = manual.file(RUN_GUIDE, "/etc/systemd/system/etcd.service.d/run.conf")
			.. example "cp etcd-bootstrap-finish.conf",
	})

	lifecycle.it("the guide's upstart job", {
		image = manual.UPSTART, policy = WITH_FINISH,
		setup = manual.file(RUN_GUIDE, "/etc/init/etcd.conf") .. manual.block(RUN_GUIDE, "initctl start"),
		events = { "reboot_one", "reboot_all", "lost_disk", "leave", "replacement" },
		own_events = {
			-- The job stops instead of calling `run` again, unless etcd has crashed on its way out.
			leave = function(life)
				local node = life.nodes[2]
				life.ids[node.name] = nil
				node:run [[until etcd-bootstrap leave; do sleep 1; done
					until initctl status etcd | grep stop/ || journalctl -b | grep panic:; do sleep 0.2; done
					initctl start etcd || true]]
			end,
		},
	})
end)
