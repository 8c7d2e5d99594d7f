-- The units of the containers guide, on the model of Docker in docker.sh.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local lifecycle = require "spec.integration.lifecycle.lifecycle"
local manual = require "spec.integration.lifecycle.manual"
local world = require "spec.integration.world"

local GUIDE, UNIT = "guides/docker.md", "/etc/systemd/system/etcd-bootstrap.service"

local DAEMON = [[
[Service]
Type=notify
NotifyAccess=all
ExecStart=docker daemon
KillMode=mixed
Restart=always
RestartSec=2
[Install]
WantedBy=multi-user.target
]]

local IMAGE = manual.TARBALL .. "cp /mnt/source/spec/integration/lifecycle/docker.sh /usr/bin/docker\n"
	.. "cp /mnt/source/tools/packaging/entrypoint /usr/local/bin\n"
	.. manual.save("/etc/systemd/system/docker.service", DAEMON) .. "systemctl enable docker\n"
local START = manual.file(GUIDE, UNIT) .. manual.block(GUIDE, "systemctl enable")

-- Returns an event in which etcd must start again after a script.
local function restart_after(script)
	return function(life)
		local node = life.nodes[1]
		local offset = #node:journal()
		node:run(script)
		world.await_match("starting an etcd server", function() return node:journal():sub(offset) end)
	end
end

local function state(node)
	return node:run "systemctl show -P ActiveState etcd-bootstrap"
end

local events = {
	unit_restart = restart_after "systemctl restart etcd-bootstrap",
	docker_restart = restart_after "systemctl restart docker",
	docker_crash = restart_after "systemctl kill --signal KILL --kill-whom main docker",
	client_crash = restart_after "systemctl kill --signal KILL --kill-whom main etcd-bootstrap",
	supervisor_crash = restart_after "pkill --signal KILL --parent $(cat /run/docker/etcd-bootstrap)",
	-- A Go program then exits with status 2, as after a panic.
	etcd_crash = restart_after "pkill --signal QUIT --parent $(cat /run/docker/etcd-bootstrap)",
}

function events.clean_reboot(life)
	local node = life.nodes[1]
	node:shut_down()
	assert.matches("closed etcd server.*Stopped etcd%-bootstrap%.service.*Stopping docker%.service", node:journal())
	node:power_on()
end

function events.leave(life)
	local node = table.remove(life.nodes)
	life.ids[node.name] = nil
	node:run(manual.block(GUIDE, "leave"))
	world.await_match("^inactive", function() return state(node) end) -- a unit that will restart is "activating"
	node:run "systemctl restart docker"
	assert.equal("inactive\n", state(node))
	node:shut_down()
	node:power_on()
	node:await "Startup finished"
	assert.equal("inactive\n", state(node))
end

describe("a cluster keeps its data under", function()
	lifecycle.it("the guide's unit for Docker", {
		image = IMAGE, policy = manual.block("guides/supervisor.md", "discover"), setup = START, own_events = events,
		events = { "clean_reboot", "reboot_all", "lost_disk", "unit_restart", "docker_restart", "docker_crash",
			"client_crash", "supervisor_crash", "replacement", "leave" },
	})

	lifecycle.it("the guide's drop-in for a separate container", {
		image = IMAGE, policy = manual.block("guides/systemd-and-upstart.md", "discover"), own_events = events,
		setup = manual.file(GUIDE, UNIT .. ".d/separate.conf") .. START,
		events = { "clean_reboot", "reboot_all", "lost_disk", "docker_restart", "etcd_crash", "replacement" },
	})
end)
