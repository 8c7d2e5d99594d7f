-- The Ansible role and the place of a node's data. Each test has one host, so no peer can bring the data back.
-- Invariant: neither a play nor a reboot creates an empty cluster because the data was moved or is not mounted.
-- SPDX-License-Identifier: MIT
local ansible = require "spec.integration.lifecycle.ansible"
local manual = require "spec.integration.lifecycle.manual"
local world = require "spec.integration.world"

local HOSTS = { "etcd1" }
local STOP = "systemctl stop etcd-bootstrap\n"

local function create(control)
	control:launch "etcd1"
	control:inventory(HOSTS)
	control:play()
	control:verify(HOSTS)
	return control.node.etcd1
end

local function reboot(control)
	control.node.etcd1:shut_down()
	control:power_on "etcd1"
end

describe("the Ansible role", function()
	ansible.it("keeps moved data through a reboot, a forgotten variable and a wrong one, in any order", function(control)
		local node = create(control)
		node:run(manual.block("guides/ansible.md", "mv -T /var/lib/etcd"))
		local events = {
			function() reboot(control) end,
			function() control:play() end,
			function()
				control:refused("-e etcd_bootstrap_data_dir=/srv/ectd", "from /srv/etcd to /srv/ectd")
				node:run "systemctl start etcd-bootstrap"
			end,
		}
		while events[1] do
			node:run(STOP)
			table.remove(events, math.random(#events))()
			node:run "etcd-bootstrap finish"
			control:verify(HOSTS)
		end
		control:play "-e etcd_bootstrap_data_dir=/srv/etcd"
		assert.matches("ETCD_DATA_DIR=/srv/etcd\0", node:run "cat /proc/$(pidof etcd)/environ", 1, true)
		node:run "ln -sfT /gone/etcd /var/lib/etcd; ln -sfT /gone/etcd.state /var/lib/etcd.state" -- as after a second move
		reboot(control)
		node:run "etcd-bootstrap finish"
		control:verify(HOSTS)
	end)

	ansible.it("waits for a volume that holds both directories, and is not in /etc/fstab", function(control)
		control.vars.etcd_bootstrap_data_dir = "/srv/volume/etcd"
		local node = create(control)
		node:run(STOP .. "mv /srv/volume /srv/unmounted; mkdir /srv/volume")
		reboot(control)
		world.wait(function()
			world.invariant(assert.not_matches, "ready to serve client requests", node:journal())
			return node:journal():find "/srv/volume/etcd%.state: Permission denied"
		end, 30, "the wait for the state directory")
		world.succeed("rm", control.dir .. "/pki/production.created") -- as on a colleague's machine
		control:refused("", "No host has data in /srv/volume/etcd,")
		node:run "mount --bind /srv/unmounted /srv/volume"
		control:play()
		control:verify(HOSTS)

		node:run(STOP .. "rm -r /srv/volume/* /var/lib/etcd-bootstrap/verified.sha256")
		control:play()
	end)

	ansible.it("creates a new cluster once both default directories are deleted, as in 0.7.0", function(control)
		local node = create(control)
		node:run(STOP .. "rm -r /var/lib/etcd /var/lib/etcd.state")
		control:play()
		node:run "test -d /var/lib/etcd/member/wal"
	end)
end)
