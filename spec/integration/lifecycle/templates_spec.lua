-- The built-in templates for systemd and upstart, and examples/custom-templates installed as its guide says.
-- SPDX-License-Identifier: MIT
local lifecycle = require "spec.integration.lifecycle.lifecycle"
local manual = require "spec.integration.lifecycle.manual"
local world = require "spec.integration.world"

local RUN, FINISH = "etcd-bootstrap run --no-exec /etc/etcd-bootstrap.lua\n", "\netcd-bootstrap finish /etc/etcd-bootstrap.lua"
local WITH_LATE_MOUNT = { "reboot_one", "reboot_all", "lost_disk", "replacement", "late_mount" }

local function whole_job(path, template)
	return ('return { discover = static {}, exec = { "etcd" }, finish = true, output = { [%q] = %q } }\n'):format(path, template)
end

describe("with `run` called only once, a cluster keeps its data under", function()
	lifecycle.it("the systemd-unit output", {
		policy = whole_job("/etc/systemd/system/etcd.service", "systemd-unit"), events = WITH_LATE_MOUNT,
		setup = "systemctl unmask etcd\n" .. RUN .. "systemctl enable --now etcd" .. FINISH,
		rejoin = RUN .. "systemctl daemon-reload; systemctl restart etcd" .. FINISH,
	})

	local start = manual.block("guides/templates.md", "systemctl restart etcd")
	lifecycle.it("the guide's whole unit", {
		policy = whole_job("/etc/systemd/system/etcd.service", "unit"), events = { "reboot_all", "lost_disk", "late_mount" },
		setup = "mkdir -p /etc/etcd-bootstrap/templates\nmv /etc/etcd-bootstrap.lua /etc/etcd-bootstrap/policy.lua\n"
			.. manual.save("/etc/etcd-bootstrap/templates/unit.lua", manual.block("guides/templates.md", "guard.service")) .. start,
		rejoin = start,
	})

	lifecycle.it("the upstart output", {
		image = manual.UPSTART, policy = whole_job("/etc/init/etcd.conf", "upstart"), events = WITH_LATE_MOUNT,
		setup = RUN .. "initctl start etcd" .. FINISH,
		rejoin = RUN .. FINISH, -- the waiting job loads its new definition
	})
end)

local POLICY = world.read "examples/custom-templates/policy.lua"

local function guide(service)
	return "cp -r /mnt/source/examples/custom-templates /root\ncd /root/custom-templates\nmv /etc/etcd-bootstrap.lua policy.lua\n"
		.. manual.block("guides/templates.md", "cp -r policy.lua") .. manual.block("guides/templates.md", "services/" .. service)
end

describe("with `run` called at each boot, a cluster keeps its data under", function()
	lifecycle.it("the custom env file", { policy = POLICY, setup = guide "env.service" })

	lifecycle.it("the custom Lua template", { policy = POLICY, setup = guide "lua.service" })

	lifecycle.it("the custom drop-in", { policy = POLICY, setup = guide "drop-in.conf" })

	lifecycle.it("the built-in drop-in", { policy = POLICY:gsub('"drop%-in%.conf"', '"systemd"'), setup = guide "drop-in.conf" })

	lifecycle.it("the custom upstart job", { image = manual.UPSTART, policy = POLICY, setup = guide "upstart.conf" })
end)
